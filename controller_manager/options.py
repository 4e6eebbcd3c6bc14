"""The flags of `python -m controller_manager`."""

from component_base.flags import FlagSet
from controller_manager.catalog import ENTRIES, PROGRAM
from controller_manager.certificates.approval import SIGNERS
from serving.component import add_common_flags

_SWITCHES = "configure-cloud-routes disable-attach-detach-reconcile-sync enable-garbage-collector"
_TEXTS = """\
attach-detach-reconcile-sync-period cloud-provider concurrent-ephemeralvolume-syncs concurrent-rc-syncs
concurrent-resource-quota-syncs concurrent-resourceclaim-syncs concurrent-service-endpoint-syncs
concurrent-service-syncs concurrent-serviceaccount-token-syncs concurrent-ttl-after-finished-syncs
concurrent-validating-admission-policy-status-syncs controller-shutdown-timeout controller-start-interval
endpoint-updates-batch-period endpointslice-updates-batch-period min-resync-period
mirroring-concurrent-service-endpoint-syncs mirroring-endpointslice-updates-batch-period namespace-sync-period
node-monitor-period pvclaimbinder-sync-period resource-quota-sync-period route-reconciliation-period"""


def flags() -> FlagSet:
    found = FlagSet(PROGRAM, "runs the controllers that bring the cluster to the state its objects describe")
    add_common_flags(found, 10257, "kube-controller-manager", _SWITCHES, _TEXTS)
    names = ", ".join(sorted(ENTRIES))
    found.strings("controllers", ("*",), f"Which to run: * for all, NAME, -NAME to leave one out; of {names}.")
    found.string("cluster-name", "kubernetes", "Name of the cluster.")
    found.string("cluster-cidr", "", "Range of pod addresses, or one of each IP family.")
    found.string("service-cluster-ip-range", "", "Range of Service addresses, or one of each IP family.")
    which = "Addresses for Services of type LoadBalancer: ADDRESS, FIRST-LAST or CIDR; by default those of the nodes."
    found.strings("load-balancer-pool", (), which)
    found.integer("node-cidr-mask-size", 0, "Size of each node's part of a single --cluster-cidr.", 0, 128)
    found.integer("node-cidr-mask-size-ipv4", 24, "Size of each node's part of the IPv4 range.", 1, 32)
    found.integer("node-cidr-mask-size-ipv6", 64, "Size of each node's part of the IPv6 range.", 1, 128)
    found.boolean("allocate-node-cidrs", False, "Give every node a part of --cluster-cidr.")
    which = "Each controller writes as its own ServiceAccount in kube-system, with that account's rights and no more."
    found.boolean("use-service-account-credentials", False, which)
    found.boolean("classic-tokens", True, "Give kube-system/default a Secret with a token that never expires.")
    found.string("root-ca-file", "", "Certificate that pods verify the apiserver with, published in every namespace.")
    found.string("service-account-private-key-file", "", "Key that signs tokens kept in Secrets.")
    found.string("cluster-signing-cert-file", "", "Authority that signs certificate requests of all signers.")
    found.string("cluster-signing-key-file", "", "Key of --cluster-signing-cert-file.")
    for short, signer in SIGNERS.items():
        found.string(f"cluster-signing-{short}-cert-file", "", f"Authority of signer {signer} alone.")
        found.string(f"cluster-signing-{short}-key-file", "", f"Key of --cluster-signing-{short}-cert-file.")
    found.duration("cluster-signing-duration", 8760 * 3600.0, "Longest life of a certificate signed on request.")
    which = "Authority of kubelets' certificates, for the metrics API; by default the one that signs them here."
    found.string("kubelet-certificate-authority", "", which)
    found.number("node-eviction-rate", 0.1, "Nodes a second whose pods may be driven away when they are not ready.")
    found.number("secondary-node-eviction-rate", 0.01, "The same in a large zone in which many nodes are not ready.")
    found.number("unhealthy-zone-threshold", 0.55, "The share of nodes not ready from which on they are many.")
    found.integer("large-cluster-size-threshold", 50, "Zones of more nodes are large; in small ones it is 0 then.")
    found.duration("node-monitor-grace-period", 50.0, "How long a node may be silent before it counts as unreachable.")
    found.duration("node-startup-grace-period", 60.0, "The same for a node that has never been ready.")
    found.integer("terminated-pod-gc-threshold", 12500, "Ended pods kept before the oldest are removed.")
    found.integer("concurrent-deployment-syncs", 5, "Deployments worked on at a time.", 1)
    found.integer("concurrent-replicaset-syncs", 5, "ReplicaSets worked on at a time.", 1)
    found.integer("concurrent-daemonset-syncs", 2, "DaemonSets worked on at a time.", 1)
    found.integer("concurrent-statefulset-syncs", 5, "StatefulSets worked on at a time.", 1)
    found.integer("concurrent-device-taint-eviction-syncs", 8, "Pods with tainted devices worked on at a time.", 1)
    found.integer("concurrent-job-syncs", 5, "Jobs worked on at a time.", 1)
    found.integer("concurrent-cron-job-syncs", 5, "CronJobs worked on at a time.", 1)
    found.integer("concurrent-endpoint-syncs", 5, "Services whose Endpoints are worked on at a time.", 1)
    found.integer("concurrent-horizontal-pod-autoscaler-syncs", 5, "Autoscalers worked on at a time.", 1)
    add_autoscaler_flags(found)
    found.integer("concurrent-gc-syncs", 20, "Objects the garbage collector looks at at a time.", 1)
    found.integer("concurrent-namespace-syncs", 10, "Namespaces emptied at a time.", 1)
    return found


def add_autoscaler_flags(found: FlagSet) -> None:
    start = "horizontal-pod-autoscaler"
    found.duration(f"{start}-sync-period", 15.0, "How often autoscalers look at their metrics.")
    found.duration(f"{start}-downscale-stabilization", 300.0, "Targets do not shrink below a size wanted since then.")
    found.number(f"{start}-tolerance", 0.1, "How far use may be from its target, as a part of it, before one acts.")
    found.duration(f"{start}-cpu-initialization-period", 300.0, "Since a pod's start, when its CPU use may not count.")
    found.duration(f"{start}-initial-readiness-delay", 30.0, "Since a pod's start, when readiness counts as the first.")
