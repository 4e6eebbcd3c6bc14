# The lessons in their order.
chapters:
  Pods and Deployments: [first-pod, three-pods, never-starts, new-version, take-it-back, no-gap, two-colours]
  Services:
    - one-name
    - quiet-shop
    - refused
    - mixed-answers
    - from-outside
    - each-by-name
    - host-name
    - lost-names
    - old-certificate
  Settings: [settings, silent-crash, password, waiting-mailer, old-greeting, two-kitchens, package]
  Health:
    - not-before-ready
    - killed-for-nothing
    - slow-start
    - half-rollout
    - companion
    - read-the-log
    - look-inside
  Resources: [fair-share, never-further, third-pod, as-many-as-needed, who-is-busy, no-node]
  Storage: [ask-for-a-disk, no-such-class, journal, database, second-hand]
  Jobs, and work on each node: [five-times, never-on-time, on-each-node]
  Who may do what: [read-only, forbidden, new-colleague, no-root, only-friends, no-answer]
  The cluster:
    - reserved
    - right-place
    - empty-a-node
    - new-kind
    - gate-keeper
    - never-gone
    - old-manifest
    - own-image
    - save-the-cluster
    - lost-node
# These change all nodes, or add one that is lost: no other lesson can run beside them.
alone: [reserved, lost-node]
# The topics of the curricula that CNCF publishes for version 1.35, in short, and what shows them: lessons, or pages of docs/.
curricula:
  CKAD:
    container images: [own-image]
    the right kind of workload: [three-pods, database, five-times, never-on-time, on-each-node]
    several containers in a pod: [companion, look-inside]
    volumes that stay, and others: [ask-for-a-disk, journal, companion]
    blue-green and canary deployments: [two-colours, mixed-answers]
    rolling updates: [new-version, no-gap, take-it-back]
    Helm: [package]
    Kustomize: [two-kitchens]
    old versions of the API: [old-manifest]
    probes: [not-before-ready, killed-for-nothing, slow-start, half-rollout]
    tools that show how applications do: [who-is-busy, never-starts]
    container logs: [read-the-log, silent-crash]
    debugging: [look-inside, silent-crash, waiting-mailer, never-further]
    custom resources and operators: [new-kind]
    authentication, authorization and admission: [new-colleague, read-only, gate-keeper]
    requests, limits and quotas: [fair-share, third-pod, never-further]
    what a container needs: [fair-share, no-node]
    ConfigMaps: [settings, waiting-mailer, old-greeting]
    Secrets: [password, old-certificate]
    ServiceAccounts: [read-only, forbidden]
    security contexts: [no-root]
    NetworkPolicies: [only-friends, no-answer]
    access through Services: [one-name, quiet-shop, refused]
    Ingress rules: [host-name, old-certificate]
  CKA:
    storage classes and dynamic volumes: [no-such-class, ask-for-a-disk]
    volume types, access modes, reclaim policies: [second-hand, no-such-class]
    volumes and claims: [ask-for-a-disk, database, second-hand]
    troubles of clusters and nodes: [lost-node, reserved, empty-a-node]
    troubles of the cluster's components: [gate-keeper, never-gone, troubleshooting.md]
    what nodes and applications use: [who-is-busy, as-many-as-needed]
    output of containers: [read-the-log, silent-crash]
    troubles of Services and networks: [quiet-shop, refused, no-answer, lost-names]
    rolling updates and the way back: [new-version, take-it-back]
    ConfigMaps and Secrets: [settings, password, old-greeting]
    autoscaling: [as-many-as-needed]
    applications that heal themselves: [three-pods, killed-for-nothing, lost-node]
    "admission and scheduling: limits, affinity": [right-place, reserved, no-node, third-pod]
    role based access control: [read-only, forbidden, new-colleague]
    machines for a cluster: [installation.md]
    making a cluster, and adding nodes: [introduction.md, nodes.md]
    upgrades, backups and certificates: [save-the-cluster, upgrade.md, certificates.md]
    several masters: [high-availability.md]
    Helm and Kustomize: [package, two-kitchens]
    "interfaces for networks, storage and runtimes": [storage.md, docker.md]
    custom resources and operators: [new-kind]
    how pods reach each other: [each-by-name, only-friends, introduction.md]
    NetworkPolicies: [only-friends, no-answer]
    types of Services, and endpoints: [one-name, from-outside, each-by-name]
    Gateway API: [crd-compatibility.md]
    Ingresses and their controllers: [host-name, old-certificate, ingress.md]
    DNS: [lost-names, each-by-name]
