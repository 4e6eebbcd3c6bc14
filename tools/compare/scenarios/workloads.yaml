# Scenarios that are executed in each run, by their names. PLACE is the namespace.
rollout:
- create: &web
    apiVersion: apps/v1
    kind: Deployment
    metadata: {name: web}
    spec: &webspec
      replicas: 4
      revisionHistoryLimit: 1
      selector: {matchLabels: {app: web}}
      strategy: {rollingUpdate: {maxSurge: 1, maxUnavailable: 1}}
      template: {metadata: {labels: {app: web}}, spec: {terminationGracePeriodSeconds: 0, containers: [{name: c, image: "i:1"}]}}
- patch: {apiVersion: apps/v1, kind: Deployment, metadata: {name: web}, spec: {template: {spec: {containers: [{name: c, image: "i:2"}]}}}}
- patch: {apiVersion: apps/v1, kind: Deployment, metadata: {name: web}, spec: {replicas: 7, template: {spec: {containers: [{name: c, image: "i:3"}]}}}}
- patch: {apiVersion: apps/v1, kind: Deployment, metadata: {name: web}, spec: {replicas: 0}}
- patch: {apiVersion: apps/v1, kind: Deployment, metadata: {name: web, annotations: {a: b}}, spec: {template: {spec: {containers: [{name: c, image: "i:1"}]}}}}
- delete: {apiVersion: apps/v1, kind: Deployment, metadata: {name: web}}
stuck:
- create: {<<: *web, spec: {<<: *webspec, replicas: 10, revisionHistoryLimit: 10, strategy: {rollingUpdate: {maxSurge: 3, maxUnavailable: 2}}}}
- patch: {apiVersion: apps/v1, kind: Deployment, metadata: {name: web}, spec: {template: {metadata: {annotations: {testing.skiff.dev/state: Pending}}}}}
- patch: {apiVersion: apps/v1, kind: Deployment, metadata: {name: web}, spec: {template: {metadata: {annotations: {testing.skiff.dev/state: Pending, more: x}}}}}
- patch: {apiVersion: apps/v1, kind: Deployment, metadata: {name: web}, spec: {replicas: 15}}
- patch: {apiVersion: apps/v1, kind: Deployment, metadata: {name: web}, spec: {replicas: 5}}
recreate:
- create: {<<: *web, spec: {<<: *webspec, replicas: 2, strategy: {type: Recreate}}}
- patch: {apiVersion: apps/v1, kind: Deployment, metadata: {name: web}, spec: {paused: true, template: {spec: {containers: [{name: c, image: "i:2"}]}}}}
- patch: {apiVersion: apps/v1, kind: Deployment, metadata: {name: web}, spec: {paused: false}}
orphans:
- create: {<<: *web, spec: {<<: *webspec, replicas: 2}}
- delete: {apiVersion: apps/v1, kind: Deployment, metadata: {name: web}}
  options: {propagationPolicy: Orphan}
- create: {<<: *web, metadata: {name: other}, spec: {<<: *webspec, replicas: 2}}
bare:
- create: {apiVersion: v1, kind: Pod, metadata: {name: lone, labels: {app: web}}, spec: {containers: [{name: c, image: i}]}}
- create: {apiVersion: apps/v1, kind: ReplicaSet, metadata: {name: web}, spec: {replicas: 3, selector: {matchLabels: {app: web}}, template: {metadata: {labels: {app: web}}, spec: {containers: [{name: c, image: i}]}}}}
- patch: {apiVersion: v1, kind: Pod, metadata: {name: lone, labels: {app: none}}}
- patch: {apiVersion: apps/v1, kind: ReplicaSet, metadata: {name: web}, spec: {replicas: 1}}
stateful:
- create:
    apiVersion: apps/v1
    kind: StatefulSet
    metadata: {name: db}
    spec:
      replicas: 3
      serviceName: db
      selector: {matchLabels: {app: db}}
      template: {metadata: {labels: {app: db}}, spec: {terminationGracePeriodSeconds: 0, containers: [{name: c, image: "i:1"}]}}
      volumeClaimTemplates: [{metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], storageClassName: none, resources: {requests: {storage: 1Gi}}}}]
- patch: {apiVersion: apps/v1, kind: StatefulSet, metadata: {name: db}, spec: {updateStrategy: {rollingUpdate: {partition: 1}}, template: {spec: {containers: [{name: c, image: "i:2"}]}}}}
- patch: {apiVersion: apps/v1, kind: StatefulSet, metadata: {name: db}, spec: {replicas: 1}}
daemons:
- create: {apiVersion: apps/v1, kind: DaemonSet, metadata: {name: agent}, spec: {selector: {matchLabels: {app: agent}}, template: {metadata: {labels: {app: agent}}, spec: {terminationGracePeriodSeconds: 0, containers: [{name: c, image: "i:1"}]}}}}
- patch: {apiVersion: apps/v1, kind: DaemonSet, metadata: {name: agent}, spec: {template: {spec: {containers: [{name: c, image: "i:2"}]}}}}
- patch: {apiVersion: apps/v1, kind: DaemonSet, metadata: {name: agent}, spec: {template: {spec: {nodeSelector: {none: such}}}}}
jobs:
- create: {apiVersion: batch/v1, kind: Job, metadata: {name: good}, spec: {completions: 3, parallelism: 2, template: {metadata: {annotations: {testing.skiff.dev/state: Completed}}, spec: {restartPolicy: Never, containers: [{name: c, image: i}]}}}}
- create: {apiVersion: batch/v1, kind: Job, metadata: {name: bad}, spec: {backoffLimit: 0, template: {metadata: {annotations: {testing.skiff.dev/state: Failed}}, spec: {restartPolicy: Never, containers: [{name: c, image: i}]}}}}
- create: {apiVersion: batch/v1, kind: Job, metadata: {name: each}, spec: {completionMode: Indexed, completions: 2, parallelism: 2, backoffLimitPerIndex: 0, template: {metadata: {annotations: {testing.skiff.dev/state: Failed}}, spec: {restartPolicy: Never, containers: [{name: c, image: i}]}}}}
- create: {apiVersion: batch/v1, kind: Job, metadata: {name: late}, spec: {suspend: true, template: {metadata: {annotations: {testing.skiff.dev/state: Completed}}, spec: {restartPolicy: Never, containers: [{name: c, image: i}]}}}}
- patch: {apiVersion: batch/v1, kind: Job, metadata: {name: late}, spec: {suspend: false}}
- create: {apiVersion: batch/v1, kind: CronJob, metadata: {name: never}, spec: {schedule: "0 0 31 2 *", jobTemplate: {spec: {template: {spec: {restartPolicy: Never, containers: [{name: c, image: i}]}}}}}}
services:
- create: {<<: *web, spec: {<<: *webspec, replicas: 2}}
- create: {apiVersion: v1, kind: Service, metadata: {name: web, labels: {a: b}}, spec: {selector: {app: web}, ports: [{name: http, port: 80, targetPort: 8080}]}}
- create: {apiVersion: v1, kind: Service, metadata: {name: headless}, spec: {clusterIP: None, selector: {app: web}}}
- create: {apiVersion: v1, kind: Service, metadata: {name: manual}, spec: {ports: [{port: 80}]}}
- create: {apiVersion: v1, kind: Endpoints, metadata: {name: manual}, subsets: [{addresses: [{ip: 192.0.2.7}], ports: [{port: 80}]}]}
- patch: {apiVersion: v1, kind: Service, metadata: {name: web}, spec: {publishNotReadyAddresses: true, selector: {app: none}}}
budgets:
- create: {<<: *web, spec: {<<: *webspec, replicas: 3}}
- create: {apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: {name: b}, spec: {maxUnavailable: 34%, selector: {matchLabels: {app: web}}}}
- create: {apiVersion: v1, kind: ResourceQuota, metadata: {name: q}, spec: {hard: {pods: "4", requests.cpu: "2", count/deployments.apps: "2", services: "1"}}}
- patch: {apiVersion: apps/v1, kind: Deployment, metadata: {name: web}, spec: {replicas: 5}}
- create: {apiVersion: v1, kind: ServiceAccount, metadata: {name: robot}}
- create: {apiVersion: v1, kind: Secret, metadata: {name: robot, annotations: {kubernetes.io/service-account.name: robot}}, type: kubernetes.io/service-account-token}
claims:
- {all: Node, patch: {metadata: {annotations: {volumes.kubernetes.io/controller-managed-attach-detach: "true"}}}}
- create: {apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: PLACE-disk}, provisioner: disk.example.com, allowVolumeExpansion: true}
- create: {apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: PLACE-late}, provisioner: disk.example.com, volumeBindingMode: WaitForFirstConsumer}
- create: {apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: nowhere}, spec: &claim {accessModes: [ReadWriteOnce], storageClassName: none, resources: {requests: {storage: 1Gi}}}}
- create: {apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: waiting}, spec: {<<: *claim, storageClassName: PLACE-late}}
- create:
    apiVersion: v1
    kind: PersistentVolume
    metadata: {name: made, annotations: {pv.kubernetes.io/provisioned-by: disk.example.com}}
    spec: {accessModes: [ReadWriteOnce], storageClassName: PLACE-disk, capacity: {storage: 1Gi}, persistentVolumeReclaimPolicy: Delete, csi: {driver: disk.example.com, volumeHandle: v1}, claimRef: {namespace: PLACE, name: data}}
- create: {apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data}, spec: {<<: *claim, storageClassName: PLACE-disk}}
- patch: {apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data}, spec: {resources: {requests: {storage: 2Gi}}}}
- create: {apiVersion: v1, kind: Pod, metadata: {name: user}, spec: {terminationGracePeriodSeconds: 0, containers: [{name: c, image: i}], volumes: [{name: v, persistentVolumeClaim: {claimName: data}}]}}
- {all: VolumeAttachment, subresource: status, patch: {status: {attached: false, attachError: {message: no such disk}}}}
- {all: VolumeAttachment, subresource: status, patch: {status: {attached: true, attachError: null}}}
- delete: {apiVersion: v1, kind: Pod, metadata: {name: user}}
- delete: {apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data}}
volumes:
- create: &volume
    apiVersion: v1
    kind: PersistentVolume
    metadata: {name: PLACE-large}
    spec: &disk {accessModes: [ReadWriteOnce], storageClassName: PLACE, capacity: {storage: 9Gi}, csi: {driver: disk.example.com, volumeHandle: large}}
- create: {<<: *volume, metadata: {name: PLACE-many}, spec: {<<: *disk, capacity: {storage: 2Gi}, accessModes: [ReadWriteOnce, ReadOnlyMany], csi: {driver: disk.example.com, volumeHandle: many}}}
- create: {<<: *volume, metadata: {name: PLACE-raw}, spec: {<<: *disk, capacity: {storage: 1Gi}, volumeMode: Block, csi: {driver: disk.example.com, volumeHandle: raw}}}
- create: {apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: one}, spec: &wish {accessModes: [ReadWriteOnce], storageClassName: PLACE, resources: {requests: {storage: 1Gi}}}}
- create: {apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: small}, spec: {<<: *wish, volumeName: PLACE-many, resources: {requests: {storage: 5Gi}}}}
- create: {apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: taken}, spec: {<<: *wish, volumeName: PLACE-large}}
- create: {apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: absent}, spec: {<<: *wish, volumeName: PLACE-absent}}
- delete: {apiVersion: v1, kind: PersistentVolume, metadata: {name: PLACE-large}}
- patch: {apiVersion: v1, kind: PersistentVolume, metadata: {name: PLACE-large, $deleteFromPrimitiveList/finalizers: [kubernetes.io/pv-protection]}}
reclaim:
- create: {<<: *volume, metadata: {name: PLACE-host}, spec: &old {accessModes: [ReadWriteOnce], storageClassName: PLACE, capacity: {storage: 1Gi}, persistentVolumeReclaimPolicy: Delete, hostPath: {path: /data/none}}}
- create: {apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: host}, spec: {<<: *wish, storageClassName: PLACE}}
- delete: {apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: host}}
- create:
    <<: *volume
    metadata: {name: PLACE-local}
    spec:
      <<: *old
      hostPath: null
      local: {path: /data/none}
      nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: a, operator: In, values: [b]}]}]}}
- create: {apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: local}, spec: {<<: *wish, storageClassName: PLACE}}
- delete: {apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: local}}
- create: {<<: *volume, metadata: {name: PLACE-kept}, spec: {<<: *old, persistentVolumeReclaimPolicy: Retain}}
- create: {apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: kept}, spec: {<<: *wish, storageClassName: PLACE}}
- delete: {apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: kept}}
attributes:
- create: {apiVersion: storage.k8s.io/v1, kind: VolumeAttributesClass, metadata: {name: PLACE-gold}, driverName: disk.example.com, parameters: {iops: "9"}}
- create: {<<: *volume, metadata: {name: PLACE-gold}, spec: {<<: *disk, storageClassName: PLACE, volumeAttributesClassName: PLACE-gold, csi: {driver: disk.example.com, volumeHandle: gold}}}
- create: {apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: plain}, spec: {<<: *wish, storageClassName: PLACE}}
- create: {apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: other}, spec: {<<: *wish, storageClassName: PLACE, volumeName: PLACE-gold}}
- create: {apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: gold}, spec: {<<: *wish, storageClassName: PLACE, volumeAttributesClassName: PLACE-gold}}
scratch:
- create: {apiVersion: v1, kind: ResourceQuota, metadata: {name: q}, spec: {hard: {persistentvolumeclaims: "1"}}}
- create:
    apiVersion: v1
    kind: Pod
    metadata: {name: user}
    spec:
      terminationGracePeriodSeconds: 0
      containers: [{name: c, image: i}]
      volumes:
      - {name: first, ephemeral: {volumeClaimTemplate: {metadata: {labels: {a: b}}, spec: {<<: *wish, storageClassName: none}}}}
      - {name: second, ephemeral: {volumeClaimTemplate: {spec: {<<: *wish, storageClassName: none}}}}
- delete: {apiVersion: v1, kind: Pod, metadata: {name: user}}
retention:
- create: &kept
    apiVersion: apps/v1
    kind: StatefulSet
    metadata: {name: db}
    spec: &keeping
      replicas: 3
      serviceName: db
      podManagementPolicy: Parallel
      persistentVolumeClaimRetentionPolicy: {whenScaled: Delete, whenDeleted: Retain}
      selector: {matchLabels: {app: db}}
      template: {metadata: {labels: {app: db}}, spec: {terminationGracePeriodSeconds: 0, containers: [{name: c, image: "i:1"}]}}
      volumeClaimTemplates: [{metadata: {name: data}, spec: {<<: *wish, storageClassName: none}}]
- patch: {apiVersion: apps/v1, kind: StatefulSet, metadata: {name: db}, spec: {replicas: 2}}
- patch: {apiVersion: apps/v1, kind: StatefulSet, metadata: {name: db}, spec: {persistentVolumeClaimRetentionPolicy: {whenDeleted: Delete}}}
- patch: {apiVersion: apps/v1, kind: StatefulSet, metadata: {name: db}, spec: {replicas: 1}}
- delete: {apiVersion: apps/v1, kind: StatefulSet, metadata: {name: db}}
full:
- create: {apiVersion: v1, kind: ResourceQuota, metadata: {name: q}, spec: {hard: {persistentvolumeclaims: "1"}}}
- create: {<<: *kept, spec: {<<: *keeping, replicas: 2, persistentVolumeClaimRetentionPolicy: {}}}
