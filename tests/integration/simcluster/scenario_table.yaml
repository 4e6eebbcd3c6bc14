# Scenarios (tools/compare/scenarios/steps.py says which steps there are) with a part of their ends, as recorded with upstream 1.36.2.
- shows: replicas of a database go to different nodes, also if one is a bit used
  scenario:
  - create: &pod {apiVersion: v1, kind: Pod, metadata: {name: filler, labels: {app: filler}}, spec: {containers: [{name: c, image: "i:1", resources: {requests: {cpu: 500m}}}]}}
  - create: &db
      apiVersion: apps/v1
      kind: StatefulSet
      metadata: {name: db}
      spec: {serviceName: db, replicas: 3, selector: {matchLabels: {app: db}}, template: {metadata: {labels: {app: db}}, spec: {containers: [{name: c, image: "i:1"}]}}}
  ends: {Node NODE: [{pods: [db]}, {pods: [db]}, {pods: [db]}, {pods: [filler]}]}
- shows: a pod that tolerates a taint for some seconds leaves after them
  scenario:
  - create: &web
      apiVersion: apps/v1
      kind: Deployment
      metadata: &meta {name: web}
      spec: &spec
        replicas: 3
        selector: {matchLabels: {app: web}}
        template: &template {metadata: {labels: {app: web}}, spec: &containers {containers: [{name: c, image: "i:1"}]}}
  - {node: a, patch: {spec: {taints: [{key: x, value: "y", effect: NoExecute}]}}}
  - create: {<<: *pod, metadata: {name: guest}, spec: {<<: *containers, nodeSelector: {tier: hot}, tolerations: [{key: x, operator: Exists, effect: NoExecute, tolerationSeconds: 4}]}}
  - {node: a, patch: {metadata: {labels: {tier: hot}}}}
  - wait: 6
  ends: {Pod guest: null}
- shows: a node out of service gives up a database's pod
  scenario:
  - create: {<<: *db, spec: {serviceName: db, replicas: 2, selector: {matchLabels: {app: db}}, template: {metadata: {labels: {app: db}}, spec: *containers}}}
  - {node: a, power: false}
  - wait: 70
  - {node: a, patch: {spec: {taints: [{key: node.kubernetes.io/out-of-service, value: nodeshutdown, effect: NoExecute}]}}}
  - wait: 30
  ends: {Node a: {pods: []}, StatefulSet db: {status: {readyReplicas: 2}}}
- shows: a paused Deployment is scaled with its old template
  scenario:
  - create: {<<: *web, spec: {<<: *spec, replicas: 0}}
  - patch: {apiVersion: apps/v1, kind: Deployment, metadata: *meta, spec: {paused: true}}
  - patch: {apiVersion: apps/v1, kind: Deployment, metadata: *meta, spec: {template: {spec: {containers: [{name: c, image: "i:2"}]}}}}
  - patch: {apiVersion: apps/v1, kind: Deployment, metadata: *meta, spec: {replicas: 3}}
  ends: {Deployment web: {status: {replicas: 3, updatedReplicas: null}}}
- shows: endpoints have hints for their nodes and zones
  scenario:
  - create: {<<: *web, spec: {<<: *spec, replicas: 1}}
  - create: &front {apiVersion: v1, kind: Service, metadata: {name: front}, spec: {trafficDistribution: PreferSameNode, selector: {app: web}, ports: [{name: a, port: 80}]}}
  ends: {EndpointSlice front-GENERATED: {endpoints: [{hints: {forZones: [{name: ZONE}], forNodes: [{name: NODE}]}}]}}
- shows: members of a database are found by a named port that they lack
  scenario:
  - create: {<<: *db, spec: {serviceName: db, replicas: 2, selector: {matchLabels: {app: db}}, template: {metadata: {labels: {app: db}}, spec: *containers}}}
  - create: {apiVersion: v1, kind: Service, metadata: {name: db}, spec: {clusterIP: None, selector: {app: db}, ports: [{name: peer, port: 1, targetPort: peer}]}}
  ends: {EndpointSlice db-GENERATED: {endpoints: [{hostname: db-0}, {hostname: db-1}], ports: null}}
- shows: an empty selector spreads nothing
  scenario:
  - create: {<<: *web, spec: {<<: *spec, replicas: 4, template: {<<: *template, spec: {<<: *containers, topologySpreadConstraints: [{maxSkew: 1, topologyKey: kubernetes.io/hostname, whenUnsatisfiable: DoNotSchedule, labelSelector: {}}]}}}}
  - create: *pod
  ends: {Deployment web: {status: {readyReplicas: 4}}}
- shows: a DaemonSet with surge leaves a node with a new taint
  scenario:
  - create: &agent
      apiVersion: apps/v1
      kind: DaemonSet
      metadata: {name: agent}
      spec: {updateStrategy: {rollingUpdate: {maxSurge: 1, maxUnavailable: 0}}, selector: {matchLabels: {app: web}}, template: *template}
  - {node: a, patch: {spec: {taints: [{key: x, value: "y", effect: NoSchedule}]}}}
  - patch: {apiVersion: apps/v1, kind: DaemonSet, metadata: {name: agent}, spec: {template: {spec: {containers: [{name: c, image: "i:2"}]}}}}
  ends: {Node a: {pods: []}, DaemonSet agent: {status: {numberMisscheduled: 0, desiredNumberScheduled: 3, numberReady: 3, updatedNumberScheduled: 3}}}
- shows: a pod that cannot grow holds what it has
  scenario:
  - create: {<<: *pod, metadata: {name: big, labels: {app: big}}}
  - {pods: big, subresource: resize, patch: {spec: {containers: [{name: c, resources: {requests: {cpu: "9"}}}]}}}
  - create: {<<: *web, spec: {<<: *spec, replicas: 4, template: {<<: *template, spec: {containers: [{name: c, image: "i:1", resources: {requests: {cpu: "2"}}}]}}}}
  ends: {Deployment web: {status: {readyReplicas: 4}}}
- shows: important pods displace others
  scenario:
  - create: {<<: *web, spec: {<<: *spec, replicas: 12, template: {<<: *template, spec: {terminationGracePeriodSeconds: 0, containers: [{name: c, image: "i:1", resources: {requests: {cpu: 1300m}}}]}}}}
  - create:
      apiVersion: apps/v1
      kind: ReplicaSet
      metadata: {name: high}
      spec:
        replicas: 2
        selector: {matchLabels: {app: high}}
        template: {metadata: {labels: {app: high}}, spec: {priorityClassName: system-cluster-critical, containers: [{name: c, image: "i:1", resources: {requests: {cpu: "3"}}}]}}
  ends: {ReplicaSet high: {status: {readyReplicas: 2}}, Deployment web: {status: {replicas: 12, readyReplicas: 6}}}
- shows: a Deployment past its deadline that is scaled still is
  scenario:
  - create: {<<: *web, spec: {<<: *spec, progressDeadlineSeconds: 3, replicas: 1, template: {<<: *template, metadata: {labels: {app: web}, annotations: {testing.skiff.dev/state: Pending}}}}}
  - wait: 5
  - patch: {apiVersion: apps/v1, kind: Deployment, metadata: *meta, spec: {replicas: 2}}
  ends: {Deployment web: {status: {conditions: [{type: Available}, {type: Progressing, reason: ProgressDeadlineExceeded}]}}}
- shows: objects whose owner is a mistake go at once, those with an unknown kind stay
  scenario:
  - create: *web
  - create: {apiVersion: v1, kind: ConfigMap, metadata: {name: right, ownerReferences: [&owner {apiVersion: apps/v1, kind: Deployment, name: web}]}}
  - create: {apiVersion: v1, kind: ConfigMap, metadata: {name: wrong, ownerReferences: [{<<: *owner, uid: 00000000-0000-4000-8000-000000000000}]}}
  - create: {apiVersion: v1, kind: ConfigMap, metadata: {name: kind, ownerReferences: [{<<: *owner, kind: Nonesuch, uid: 00000000-0000-4000-8000-000000000000}]}}
  ends: {ConfigMap right: {}, ConfigMap wrong: null, ConfigMap kind: {}}
- shows: a drained node is left
  scenario:
  - create: {<<: *web, spec: {<<: *spec, replicas: 1}}
  - {node: a, drain: true}
  ends: {Node a: {pods: []}, Deployment web: {status: {readyReplicas: 1}}}
- shows: a lost node says since when, and comes back with its pods
  scenario:
  - create: {<<: *agent, spec: {selector: {matchLabels: {app: web}}, template: *template}}
  - {node: a, power: false}
  - {node: b, power: false}
  - wait: 70
  - {node: a, power: true}
  - wait: 30
  ends: {DaemonSet agent: {status: {numberReady: 3}}, Node a: {spec: {taints: null}}}
- shows: a pod that a taint drives away says so last, and which generation was meant
  scenario:
  - create: {<<: *pod, metadata: {name: held, finalizers: [example.com/held]}}
  - {node: a, patch: {spec: {taints: [{key: x, value: "y", effect: NoExecute}]}}}
  ends: {Pod held: {status: {conditions: [{type: PodReadyToStartContainers}, {type: Initialized}, {type: ContainersReady}, {type: Ready}, {type: PodScheduled}, {type: DisruptionTarget, observedGeneration: 1}]}}}
- shows: a DaemonSet's pod that waits tells why its own node does not take it
  scenario:
  - create: {<<: *agent, spec: {selector: {matchLabels: {app: web}}, template: {<<: *template, spec: {containers: [{name: c, image: "i:1", resources: {requests: {cpu: "9"}}}]}}}}
  ends: {Pod agent-GENERATED: [&waits {status: {conditions: [{message: "N/N nodes are available: 1 Insufficient cpu, N node(s) didn't satisfy plugin(s) [NodeAffinity]. no new claims to deallocate, preemption: N/N nodes are available: N Preemption is not helpful for scheduling."}]}}, *waits, *waits, *waits]}
- shows: a DaemonSet's numbers tell of a taint that lets its pod stay only after the next change
  scenario:
  - create: *agent
  - {node: a, patch: {spec: {taints: [{key: x, value: "y", effect: NoSchedule}]}}}
  ends: {DaemonSet agent: {status: {numberMisscheduled: 0, desiredNumberScheduled: 4, numberReady: 4}}}
# Until 1.37, upstream keeps the pod (kubernetes/kubernetes#141057).
- shows: a database that gets other numbers deletes its surplus pod although the new one is refused
  scenario:
  - create: {<<: *db, spec: {serviceName: db, podManagementPolicy: Parallel, selector: {matchLabels: {app: db}}, template: {metadata: {labels: {app: db}}, spec: *containers}}}
  - create: {apiVersion: v1, kind: LimitRange, metadata: {name: limits}, spec: {limits: [{type: Pod, max: {cpu: "2"}}]}}
  - {patch: {apiVersion: apps/v1, kind: StatefulSet, metadata: {name: db}, spec: {ordinals: {start: 1}}}}
  ends: {StatefulSet db: {status: {replicas: 0, observedGeneration: 2}}, Pod db-0: null}
- shows: a Service tells that its endpoints are refused
  scenario:
  - create:
      apiVersion: admissionregistration.k8s.io/v1
      kind: ValidatingWebhookConfiguration
      metadata: {name: PLACE}
      webhooks:
      - name: hook.example.com
        clientConfig: {service: {name: hook, namespace: PLACE}}
        namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: PLACE}}
        rules: [{apiGroups: ["*"], apiVersions: ["*"], operations: [CREATE], resources: [endpointslices]}]
        sideEffects: None
        admissionReviewVersions: [v1]
        timeoutSeconds: 1
  - create: {apiVersion: v1, kind: Service, metadata: {name: db}, spec: {clusterIP: None, selector: {app: db}}}
  ends: {"Event Service db: FailedToUpdateEndpointSlices": {type: Warning}}
- shows: a ReplicaSet tells that its pods cannot be deleted
  scenario:
  - {create: {apiVersion: apps/v1, kind: ReplicaSet, metadata: {name: set}, spec: {selector: {matchLabels: {app: set}}, template: {metadata: {labels: {app: set}}, spec: *containers}}}}
  - create:
      apiVersion: admissionregistration.k8s.io/v1
      kind: ValidatingWebhookConfiguration
      metadata: {name: PLACE}
      webhooks:
      - name: hook.example.com
        clientConfig: {service: {name: hook, namespace: PLACE}}
        namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: PLACE}}
        rules: [{apiGroups: ["*"], apiVersions: ["*"], operations: [DELETE], resources: [pods]}]
        sideEffects: None
        admissionReviewVersions: [v1]
        timeoutSeconds: 1
  - {patch: {apiVersion: apps/v1, kind: ReplicaSet, metadata: {name: set}, spec: {replicas: 0}}}
  ends: {ReplicaSet set: {status: {conditions: [{type: ReplicaFailure, reason: FailedDelete}]}}}
- shows: a Job that a user deletes goes missing, also where newer Jobs replace older ones
  scenario:
  - {create: {apiVersion: batch/v1, kind: CronJob, metadata: {name: yearly}, spec: {schedule: "0 0 1 1 *", concurrencyPolicy: Replace, jobTemplate: {spec: {template: {metadata: {annotations: {testing.skiff.dev/state: Running}}, spec: {restartPolicy: Never, containers: [{name: c, image: i}]}}}}}}}
  - {patch: {apiVersion: batch/v1, kind: CronJob, metadata: {name: yearly}, status: {lastScheduleTime: "2025-05-01T00:00:00Z"}}, subresource: status}
  - {all: Job, first: 1, delete: {propagationPolicy: Orphan}}
  ends: {"Event CronJob yearly: MissingJob": {type: Normal, times: 1}}
- shows: what somebody writes into the Endpoints of a Service stays as long as nothing changes for this
  scenario:
  - {create: {apiVersion: v1, kind: Service, metadata: {name: front}, spec: {selector: {app: set}, ports: [{name: a, port: 80, targetPort: http}]}}}
  - {all: Endpoints, first: 1, patch: {metadata: {labels: {app: other}}}}
  ends: {Endpoints front: {metadata: {labels: {app: other}}}}
- shows: a claim that a user has freed of its owner outlives its database
  scenario:
  - create: {<<: *db, spec: {serviceName: db, persistentVolumeClaimRetentionPolicy: {whenDeleted: Delete}, selector: {matchLabels: {app: db}}, template: {metadata: {labels: {app: db}}, spec: *containers}, volumeClaimTemplates: [{metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], storageClassName: PLACE, resources: {requests: {storage: 1Gi}}}}]}}
  - {all: PersistentVolumeClaim, patch: {metadata: {ownerReferences: null}}}
  - delete: {apiVersion: apps/v1, kind: StatefulSet, metadata: {name: db}}
  ends: {Pod db-0: null, PersistentVolumeClaim data-db-0: {metadata: {deletionTimestamp: null, ownerReferences: null}}}
- shows: a DaemonSet lets a pod wait that names no node
  scenario:
  - create: *agent
  - create: {<<: *pod, metadata: {name: stray, labels: {app: web}}, spec: {<<: *containers, nodeSelector: {tier: hot}}}
  ends: {Pod stray: {metadata: {ownerReferences: [{name: agent}]}, status: {phase: Pending}}}
- shows: what others say of a lost node stays
  scenario:
  - {node: a, power: false}
  - wait: 70
  - {node: a, subresource: status, patch: {status: {conditions: [{type: DiskPressure, status: "True", reason: Said}]}}}
  ends: {Node a: {status: {conditions: [{type: Ready, status: Unknown}, {type: MemoryPressure}, {type: DiskPressure, status: "True", reason: Said}, {type: PIDPressure}]}}}
- shows: taints with the keys of conditions stay if they have another effect
  scenario:
  - {node: a, patch: {spec: {taints: [{key: node.kubernetes.io/memory-pressure, effect: NoExecute}, {key: node.kubernetes.io/memory-pressure, effect: NoSchedule}]}}}
  ends: {Node a: {spec: {taints: [{key: node.kubernetes.io/memory-pressure, effect: NoExecute}]}}}
