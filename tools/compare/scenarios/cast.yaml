# What scenarios are drawn from. `{any: [a, b]}` becomes one of them, `absent` leaves the field out, and `1-5` is a number.
# Each scenario has one of `mains`, sometimes some of `others`, and steps of `steps` and of its main.
any pod: &pod
  metadata:
    labels: {app: MAIN}
    annotations: {any: [absent, absent, absent, absent, {testing.skiff.dev/state: Pending}, {testing.skiff.dev/ready-after: "2"}, {testing.skiff.dev/shutdown-delay: "2"}]}
  spec: &podspec
    terminationGracePeriodSeconds: {any: [0, 1]}
    priorityClassName: {any: [absent, absent, absent, absent, system-cluster-critical]}
    schedulingGates: {any: [absent, absent, absent, absent, absent, absent, absent, [{name: example.com/wait}]]}
    tolerations: {any: [absent, absent, absent, [{key: x, operator: Exists}], [{key: x, operator: Exists, effect: NoExecute, tolerationSeconds: 3}]]}
    topologySpreadConstraints:
      any:
      - absent
      - absent
      - absent
      - absent
      - - any:
          - &spread
            maxSkew: 1
            topologyKey: {any: [kubernetes.io/hostname, topology.kubernetes.io/zone]}
            whenUnsatisfiable: {any: [DoNotSchedule, ScheduleAnyway]}
            labelSelector: {any: [{matchLabels: {app: MAIN}}, {}, absent]}
            nodeTaintsPolicy: {any: [absent, absent, Honor]}
            nodeAffinityPolicy: {any: [absent, absent, Ignore]}
          - *spread
          - {<<: *spread, labelSelector: {any: [{matchLabels: {app: MAIN}}, {}]}, matchLabelKeys: [pod-template-hash]}
          - {<<: *spread, whenUnsatisfiable: DoNotSchedule, minDomains: 3}
    affinity:
      any:
      - absent
      - absent
      - absent
      - absent
      - podAntiAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: MAIN}}}]}
      - podAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: topology.kubernetes.io/zone, labelSelector: {matchLabels: {app: MAIN}}}]}
      - nodeAffinity: {preferredDuringSchedulingIgnoredDuringExecution: [{weight: 50, preference: {matchExpressions: [{key: tier, operator: In, values: [hot]}]}}]}
      - podAntiAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: MAIN}}, matchLabelKeys: [pod-template-hash]}]}
      - podAntiAffinity: {preferredDuringSchedulingIgnoredDuringExecution: [{weight: 100, podAffinityTerm: {topologyKey: topology.kubernetes.io/zone, labelSelector: {matchLabels: {app: MAIN}}}}]}
    hostname: {any: [absent, absent, absent, absent, absent, absent, one]}
    subdomain: {any: [absent, absent, absent, absent, db]}
    hostNetwork: {any: [absent, absent, absent, absent, absent, absent, absent, absent, true]}
    schedulerName: {any: [absent, absent, absent, absent, absent, absent, absent, absent, absent, other]}
    resources: {any: [absent, absent, absent, absent, absent, absent, absent, {requests: {cpu: 3500m}}, {limits: {cpu: 3500m, memory: 1Gi}}]}
    resourceClaims: {any: [absent, absent, absent, absent, absent, absent, [{name: r, resourceClaimTemplateName: gpu}]]}
    initContainers: {any: [absent, absent, absent, absent, absent, absent, [{name: first, image: i, resources: {requests: {cpu: "2"}}}], [{name: side, image: i, restartPolicy: Always, resources: {requests: {cpu: 500m}}}]]}
    containers:
    - name: c
      image: i:1
      ports: {any: [absent, absent, absent, [{name: http, containerPort: 8080}], [{name: http, containerPort: 8080}], [{name: http, containerPort: 8080, hostPort: 8080}]]}
      resources: {any: [absent, absent, absent, {requests: {cpu: {any: [100m, "1", "3"]}}}, {requests: {cpu: "1", memory: 1Gi}, limits: {cpu: "1", memory: 1Gi}}]}
    volumes:
      any:
      - absent
      - absent
      - absent
      - absent
      - absent
      - absent
      - [{name: v, persistentVolumeClaim: {claimName: disk}}]
      - [{name: v, ephemeral: {volumeClaimTemplate: {spec: {accessModes: [ReadWriteOnce], storageClassName: {any: [PLACE, PLACE-none]}, resources: {requests: {storage: 1Gi}}}}}}]

mains:
- share: 5
  create: &web
    apiVersion: apps/v1
    kind: Deployment
    metadata: {name: web}
    spec:
      replicas: 1-4
      revisionHistoryLimit: {any: [absent, absent, 0, 1]}
      minReadySeconds: {any: [absent, absent, absent, 2]}
      progressDeadlineSeconds: {any: [absent, absent, absent, 4]}
      strategy:
        any:
        - absent
        - {type: Recreate}
        - rollingUpdate: {maxSurge: {any: [0, 1, 2, 50%]}, maxUnavailable: {any: [1, 2, 50%]}}
        - rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
      selector: {matchLabels: {app: MAIN}}
      template: *pod
  patch:
  - &scale {spec: {replicas: 0-5}}
  - *scale
  - &rescale {subresource: scale, spec: {replicas: 0-5}}
  - &image {spec: {template: {spec: {containers: [{name: c, image: "i:1-4"}]}}}}
  - *image
  - {spec: {paused: true}}
  - {spec: {paused: true, replicas: 0-4}}
  - {spec: {paused: false}}
  - {spec: {paused: false, template: {spec: {containers: [{name: c, image: "i:1-4"}]}}}}
  - &restart {spec: {template: {metadata: {annotations: {kubectl.kubernetes.io/restartedAt: {any: ["2026-12-01T08:00:00Z", "2026-12-02T08:00:00Z"]}}}}}}
  - &version {spec: {template: {metadata: {labels: {version: {any: [blue, green]}}}}}}
  - {metadata: {annotations: {kubernetes.io/change-cause: {any: [a, b]}}}, spec: {template: {spec: {containers: [{name: c, image: "i:1-4"}]}}}}
  - {spec: {minReadySeconds: {any: [0, 2]}}}
  - {spec: {revisionHistoryLimit: 0-2}}
  - {spec: {progressDeadlineSeconds: {any: [3, 600]}}}
  - {spec: {strategy: {$retainKeys: [type], type: Recreate}}}
  - {spec: {strategy: {type: RollingUpdate, rollingUpdate: {maxSurge: 0-3, maxUnavailable: 1-3}}}}
  - {metadata: {annotations: {note: {any: [a, b]}}}}
  - &held {metadata: {finalizers: {any: [[example.com/held], [foregroundDeletion], null]}}}
  - &owned {metadata: {ownerReferences: [{apiVersion: v1, kind: ConfigMap, name: kube-root-ca.crt, blockOwnerDeletion: {any: [absent, true]}}]}}
  - &state {spec: {template: {metadata: {annotations: {testing.skiff.dev/state: {any: [Pending, Running]}}}}}}
- share: 4
  create:
    apiVersion: apps/v1
    kind: StatefulSet
    metadata: {name: db}
    spec:
      serviceName: db
      replicas: 1-3
      podManagementPolicy: {any: [absent, Parallel]}
      minReadySeconds: {any: [absent, absent, 2]}
      revisionHistoryLimit: {any: [absent, 0, 1]}
      ordinals: {any: [absent, absent, {start: 2}]}
      updateStrategy: {any: [absent, absent, {type: OnDelete}, {rollingUpdate: {partition: 1-2}}]}
      persistentVolumeClaimRetentionPolicy: {any: [absent, absent, {whenScaled: Delete}, {whenDeleted: Delete}]}
      selector: {matchLabels: {app: MAIN}}
      template: *pod
      volumeClaimTemplates: {any: [absent, absent, [{metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], storageClassName: {any: [PLACE, PLACE, PLACE-none]}, resources: {requests: {storage: 1Gi}}}}]]}
  patch:
  - *scale
  - *scale
  - *image
  - *image
  - *state
  - {spec: {updateStrategy: {type: RollingUpdate, rollingUpdate: {partition: 0-3}}}}
  - *restart
  - {spec: {updateStrategy: {$retainKeys: [type], type: OnDelete}}}
  - {spec: {minReadySeconds: 0-2}}
  - {spec: {ordinals: {start: 0-2}}}
  - {spec: {persistentVolumeClaimRetentionPolicy: {whenScaled: {any: [Delete, Retain]}, whenDeleted: {any: [Delete, Retain]}}}}
  - *held
  - *owned
- share: 3
  create:
    apiVersion: apps/v1
    kind: DaemonSet
    metadata: {name: agent}
    spec:
      minReadySeconds: {any: [absent, absent, 2]}
      revisionHistoryLimit: {any: [absent, 1]}
      updateStrategy: {any: [absent, {type: OnDelete}, {rollingUpdate: {maxUnavailable: 2}}, {rollingUpdate: {maxSurge: 1, maxUnavailable: 0}}]}
      selector: {matchLabels: {app: MAIN}}
      template: *pod
  patch:
  - *image
  - *image
  - *state
  - {spec: {template: {spec: {nodeSelector: {tier: {any: [hot, none, null]}}}}}}
  - {spec: {updateStrategy: {type: RollingUpdate, rollingUpdate: {maxUnavailable: {any: [1, 2, 50%]}, maxSurge: 0}}}}
  - {spec: {updateStrategy: {type: RollingUpdate, rollingUpdate: {maxUnavailable: 0, maxSurge: {any: [1, 2, 50%]}}}}}
  - *restart
  - {spec: {updateStrategy: {$retainKeys: [type], type: OnDelete}}}
  - *held
- share: 3
  create: &job
    apiVersion: batch/v1
    kind: Job
    metadata: {name: work}
    spec: &jobspec
      completions: {any: [absent, 1-4]}
      parallelism: 1-3
      backoffLimit: {any: [absent, 0, 1, 2]}
      podFailurePolicy:
        any:
        - absent
        - absent
        - rules: [{action: {any: [FailJob, Ignore, Count]}, onExitCodes: {containerName: {any: [absent, c]}, operator: {any: [In, NotIn]}, values: [1, 3]}}]
        - rules: [{action: {any: [FailJob, Ignore, Count]}, onPodConditions: [{type: DisruptionTarget}]}, {action: FailJob, onExitCodes: {operator: In, values: [3]}}]
      activeDeadlineSeconds: {any: [absent, absent, absent, 4]}
      ttlSecondsAfterFinished: {any: [absent, absent, absent, 2]}
      suspend: {any: [absent, absent, absent, true]}
      podReplacementPolicy: {any: [absent, absent, Failed]}
      template:
        metadata: {labels: {app: MAIN}, annotations: {testing.skiff.dev/state: {any: [Running, Running, Running, Failed, Completed]}}}
        spec: {<<: *podspec, restartPolicy: Never}
  patch: &jobchanges
  - {spec: {suspend: true}}
  - {spec: {suspend: false}}
  - {spec: {suspend: true, template: {spec: {nodeSelector: {tier: {any: [hot, null]}}}}}}
  - {spec: {suspend: false, template: {spec: {containers: [{name: c, resources: {requests: {cpu: 200m}}}]}}}}
  - {spec: {parallelism: 0-4}}
  - {spec: {activeDeadlineSeconds: 2}}
  - {spec: {backoffLimit: 0-2}}
  - {spec: {ttlSecondsAfterFinished: 1}}
  - *held
  - *owned
- share: 1
  create: {<<: *job, spec: {<<: *jobspec, completionMode: Indexed, completions: 1-4}}
  patch: *jobchanges
- share: 4
  create:
    <<: *job
    metadata: {name: shards}
    spec:
      <<: *jobspec
      completionMode: Indexed
      completions: 2-4
      backoffLimit: absent
      podFailurePolicy: {any: [absent, absent, {rules: [{action: {any: [FailIndex, FailJob, Ignore]}, onExitCodes: {operator: In, values: [1, 3]}}]}]}
      backoffLimitPerIndex: 0-1
      maxFailedIndexes: {any: [absent, absent, 0, 1]}
      successPolicy: {any: [absent, absent, {rules: [{succeededIndexes: {any: ["0", "0,1"]}}]}, {rules: [{succeededCount: 1}]}, {rules: [{succeededIndexes: "0,1", succeededCount: 1}]}]}
  patch:
  - &elastic {spec: {completions: 1, parallelism: 1}}
  - {spec: {completions: 3, parallelism: 3}}
  - {spec: {completions: 4, parallelism: 4}}
  - {spec: {maxFailedIndexes: {any: [0, 2]}}}
  - {spec: {parallelism: 0-4}}
  - {spec: {suspend: {any: [true, false]}}}
  - *held
- share: 2
  create:
    <<: *job
    metadata: {name: retry}
    spec: &retry
      <<: *jobspec
      podFailurePolicy: absent
      managedBy: {any: [absent, absent, absent, absent, example.com/queue, kubernetes.io/job-controller]}
      template:
        metadata: {labels: {app: MAIN}, annotations: {testing.skiff.dev/state: {any: [Running, Running, Completed, CrashLoopBackOff]}}}
        spec: {<<: *podspec, restartPolicy: OnFailure}
  patch: *jobchanges
- share: 0.5
  create: {<<: *job, spec: {<<: *retry, completionMode: Indexed, completions: 1-4}}
  patch: *jobchanges
- share: 2
  create:
    apiVersion: batch/v1
    kind: CronJob
    metadata: {name: yearly}
    spec:
      schedule: &yearly {any: ["0 0 1 1 *", "0 0 2 1 *", "0 0 3 1 *", "0 0 4 1 *"]}
      concurrencyPolicy: {any: [absent, Forbid, Replace]}
      startingDeadlineSeconds: {any: [absent, absent, absent, 10]}
      successfulJobsHistoryLimit: {any: [absent, 0, 1]}
      jobTemplate: {spec: {template: {metadata: {labels: {app: MAIN}, annotations: {testing.skiff.dev/state: {any: [Running, Running, Completed, Failed]}}}, spec: {terminationGracePeriodSeconds: 0, restartPolicy: Never, containers: [{name: c, image: i}]}}}}
  patch:
  - &missed {subresource: status, status: {lastScheduleTime: {any: ["2020-05-01T00:00:00Z", "2024-05-01T00:00:00Z", "2025-05-01T00:00:00Z"]}}}
  - *missed
  - *missed
  - {spec: {schedule: *yearly}}
  - {spec: {schedule: *yearly}}
  - {spec: {schedule: "*/5 * * 1 *"}}
  - {spec: {suspend: {any: [true, false, false]}}}
  - {spec: {concurrencyPolicy: {any: [Allow, Forbid, Replace]}}}
  - {spec: {successfulJobsHistoryLimit: 0-1, failedJobsHistoryLimit: 0-1}}
- share: 1
  create:
    apiVersion: batch/v1
    kind: CronJob
    metadata: {name: nightly}
    spec:
      schedule: "0 0 31 2 *"
      suspend: {any: [absent, true]}
      jobTemplate: {spec: {template: {metadata: {labels: {app: MAIN}}, spec: {restartPolicy: Never, containers: [{name: c, image: i}]}}}}
  patch:
  - {spec: {schedule: {any: ["* * * * *", "0 0 1 1 *"]}}}
  - {spec: {timeZone: {any: [Europe/Zurich, Asia/Tokyo]}}}
  - {spec: {suspend: {any: [true, false]}}}
  - {spec: {successfulJobsHistoryLimit: 0-1}}
- share: 2
  create:
    apiVersion: apps/v1
    kind: ReplicaSet
    metadata: {name: set}
    spec: {replicas: 1-4, minReadySeconds: {any: [absent, 2]}, selector: {matchLabels: {app: MAIN}}, template: *pod}
  patch: [*scale, *rescale, *image, *held, *owned]
- share: 1
  create:
    apiVersion: v1
    kind: ReplicationController
    metadata: {name: old}
    spec: {replicas: 1-4, selector: {app: MAIN}, template: *pod}
  patch: [*scale, *rescale, *image, *held, *owned]
- share: 2
  create: {apiVersion: v1, kind: Pod, metadata: {name: lone, labels: {app: MAIN}}, spec: *podspec}
  patch:
  - {metadata: {labels: {app: {any: [web, db, MAIN]}}}}
  - {metadata: {finalizers: {any: [[example.com/held], []]}}}

others:
- &service
  apiVersion: v1
  kind: Service
  metadata: {name: front, annotations: {any: [absent, absent, {service.kubernetes.io/topology-mode: Auto}]}}
  spec:
    type: {any: [absent, absent, NodePort, LoadBalancer]}
    publishNotReadyAddresses: {any: [absent, absent, true]}
    trafficDistribution: {any: [absent, absent, PreferClose, PreferSameNode, PreferSameZone]}
    selector: {app: MAIN}
    ports: [{name: a, port: 80, targetPort: {any: [8080, http]}}]
- *service
- {apiVersion: v1, kind: Service, metadata: {name: db}, spec: {clusterIP: None, selector: {app: MAIN}, ports: {any: [absent, [{name: a, port: 80, targetPort: {any: [8080, http]}}]]}}}
- &budget
  apiVersion: policy/v1
  kind: PodDisruptionBudget
  metadata: {name: budget}
  spec:
    any:
    - {minAvailable: {any: [0, 1, 2, 50%]}, selector: {matchLabels: {app: MAIN}}}
    - {maxUnavailable: {any: [0, 1, 50%]}, selector: {matchLabels: {app: MAIN}}}
    - {maxUnavailable: 1, unhealthyPodEvictionPolicy: AlwaysAllow, selector: {matchLabels: {app: MAIN}}}
- *budget
- {apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: {name: second}, spec: {minAvailable: 1, selector: {any: [{}, {matchLabels: {app: MAIN}}]}}}
- apiVersion: v1
  kind: ResourceQuota
  metadata: {name: quota}
  spec:
    any:
    - {hard: {pods: 1-5}}
    - {hard: {requests.cpu: "2", limits.cpu: "3"}}
    - {hard: {count/replicasets.apps: 1-3, count/jobs.batch: 1-2, services: "1", services.loadbalancers: "0"}}
    - {hard: {pods: "2"}, scopes: [{any: [BestEffort, NotBestEffort, Terminating, NotTerminating]}]}
    - {hard: {pods: "1"}, scopeSelector: {matchExpressions: [{scopeName: PriorityClass, operator: {any: [Exists, DoesNotExist]}}]}}
    - {hard: {persistentvolumeclaims: "1", requests.storage: 1500Mi}}
    - {hard: {pods: "1"}, scopeSelector: {matchExpressions: [{scopeName: PriorityClass, operator: In, values: [system-cluster-critical]}]}}
    - {hard: {pods: "0"}, scopes: [CrossNamespacePodAffinity]}
- {apiVersion: v1, kind: ResourceQuota, metadata: {name: counts}, spec: {hard: {any: [{count/pods: "2"}, {count/resourceclaims.resource.k8s.io: "1"}, {PLACE.deviceclass.resource.k8s.io/devices: "1"}, {services.nodeports: "1", count/endpointslices.discovery.k8s.io: "2"}, {requests.memory: 1Gi, limits.memory: 2Gi}, {PLACE.storageclass.storage.k8s.io/persistentvolumeclaims: "1"}]}}}
- &volume
  apiVersion: v1
  kind: PersistentVolume
  metadata: {name: {any: [PLACE-one, PLACE-two]}}
  spec: {accessModes: [ReadWriteOnce], storageClassName: PLACE, capacity: {storage: 1Gi}, persistentVolumeReclaimPolicy: {any: [Retain, Delete]}, hostPath: {path: /data/none}}
- *volume
# A disk that has to be attached. No driver does it, but a step may say that it has.
- - {apiVersion: storage.k8s.io/v1, kind: CSIDriver, metadata: {name: PLACE.example.com}, spec: {attachRequired: {any: [true, true, false]}}}
  - {<<: *volume, metadata: {name: PLACE-csi}, spec: {accessModes: [{any: [ReadWriteOnce, ReadWriteOnce, ReadWriteOncePod]}], storageClassName: PLACE-none, capacity: {storage: 2Gi}, persistentVolumeReclaimPolicy: {any: [Retain, Delete]}, csi: {driver: PLACE.example.com, volumeHandle: one}}}
  - {apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: disk}, spec: {accessModes: [{any: [ReadWriteOnce, ReadWriteOnce, ReadWriteOncePod]}], storageClassName: PLACE-none, volumeName: {any: [absent, PLACE-csi]}, resources: {requests: {storage: 1Gi}}}}
# Devices for claims: two on any node of the scenario.
- &devices
  - {apiVersion: resource.k8s.io/v1, kind: DeviceClass, metadata: {name: PLACE}, spec: {selectors: [{cel: {expression: "device.driver == 'PLACE.example.com'"}}]}}
  - {apiVersion: resource.k8s.io/v1, kind: ResourceSlice, metadata: {name: PLACE}, spec: {driver: PLACE.example.com, pool: {name: PLACE, generation: 1, resourceSliceCount: 1}, nodeSelector: {nodeSelectorTerms: [{matchExpressions: [{key: scenario, operator: In, values: [PLACE]}]}]}, devices: [{name: one}, {name: two}]}}
  - {apiVersion: resource.k8s.io/v1, kind: ResourceClaimTemplate, metadata: {name: gpu}, spec: {spec: &claim {devices: {requests: [{name: a, exactly: {deviceClassName: PLACE, allocationMode: {any: [absent, All]}}}]}}}}
  - {apiVersion: resource.k8s.io/v1, kind: ResourceClaim, metadata: {name: gpu}, spec: *claim}
  - {apiVersion: v1, kind: Pod, metadata: {name: user}, spec: {terminationGracePeriodSeconds: 0, resourceClaims: [{name: r, resourceClaimName: gpu}], containers: [{name: c, image: i, resources: {claims: [{name: r}]}}]}}
- *devices
- apiVersion: v1
  kind: LimitRange
  metadata: {name: limits}
  spec:
    limits:
      any:
      - [{type: Container, default: {cpu: 500m}, defaultRequest: {any: [absent, {cpu: 200m}]}, max: {any: [absent, {cpu: "2"}]}}]
      - [{type: Pod, max: {cpu: "2"}}, {type: PersistentVolumeClaim, max: {storage: 500Mi}}]
      - [{type: Container, min: {cpu: 150m}, maxLimitRequestRatio: {cpu: "2"}, default: {cpu: 400m}, defaultRequest: {cpu: 150m}}]
- apiVersion: v1
  kind: PersistentVolumeClaim
  metadata: {name: disk}
  spec: {accessModes: [ReadWriteOnce], storageClassName: {any: [PLACE, PLACE-none, absent]}, resources: {requests: {storage: {any: [1Gi, 2Gi]}}}}
- {apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: PLACE}, provisioner: {any: [kubernetes.io/no-provisioner, disk.example.com]}, volumeBindingMode: WaitForFirstConsumer}
- &scaler
  apiVersion: autoscaling/v2
  kind: HorizontalPodAutoscaler
  metadata: {name: scaler}
  spec: {minReplicas: {any: [absent, 2-3]}, maxReplicas: 3-4, scaleTargetRef: {apiVersion: OWNERVERSION, kind: OWNERKIND, name: {any: [OWNER, OWNER, OWNER, other]}}}
- *scaler
- {apiVersion: autoscaling/v1, kind: HorizontalPodAutoscaler, metadata: {name: elder}, spec: {minReplicas: {any: [absent, 2-3]}, maxReplicas: 3-4, targetCPUUtilizationPercentage: {any: [absent, 50]}, scaleTargetRef: {apiVersion: OWNERVERSION, kind: OWNERKIND, name: OWNER}}}
# What stands by when others write: policies with their bindings, and webhooks whose server is gone.
- - apiVersion: admissionregistration.k8s.io/v1
    kind: ValidatingAdmissionPolicy
    metadata: {name: PLACE}
    spec:
      failurePolicy: {any: [absent, Ignore]}
      matchConstraints: {resourceRules: [{apiGroups: [""], apiVersions: [v1], operations: {any: [[CREATE], [CREATE, UPDATE]]}, resources: [pods]}]}
      validations:
        any:
        - [{expression: "object.spec.containers.all(c, c.image != 'i:3')", message: {any: [absent, not the third]}}]
        - [{expression: "object.spec.priorityClassName == ''"}]
        - [{expression: "!object.metadata.name.endsWith('1')", reason: Invalid}]
  - apiVersion: admissionregistration.k8s.io/v1
    kind: ValidatingAdmissionPolicyBinding
    metadata: {name: PLACE}
    spec: {policyName: PLACE, validationActions: {any: [[Deny], [Deny], [Warn, Audit]]}, matchResources: &here {namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: PLACE}}}}
- - apiVersion: admissionregistration.k8s.io/v1
    kind: MutatingAdmissionPolicy
    metadata: {name: PLACE}
    spec:
      reinvocationPolicy: Never
      matchConstraints: {resourceRules: [{apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [pods]}]}
      mutations:
        any:
        - [{patchType: ApplyConfiguration, applyConfiguration: {expression: "Object{metadata: Object.metadata{labels: {'team': 'a'}}}"}}]
        - [{patchType: JSONPatch, jsonPatch: {expression: "[JSONPatch{op: 'add', path: '/spec/terminationGracePeriodSeconds', value: 2}]"}}]
  - apiVersion: admissionregistration.k8s.io/v1
    kind: MutatingAdmissionPolicyBinding
    metadata: {name: PLACE}
    spec: {policyName: PLACE, matchResources: *here}
- apiVersion: admissionregistration.k8s.io/v1
  kind: {any: [ValidatingWebhookConfiguration, MutatingWebhookConfiguration]}
  metadata: {name: PLACE}
  webhooks:
  - name: hook.example.com
    failurePolicy: {any: [Ignore, Fail, Fail]}
    sideEffects: None
    admissionReviewVersions: [v1]
    timeoutSeconds: 1
    clientConfig: {any: [{url: "https://127.0.0.1:1/"}, {service: {name: hook, namespace: PLACE}}]}
    <<: *here
    rules: [{apiGroups: ["*"], apiVersions: ["*"], operations: {any: [[CREATE], [CREATE, UPDATE], ["*"]]}, resources: {any: [[pods], [pods, pods/eviction], [replicasets, jobs, controllerrevisions], [endpointslices]]}}]
- {apiVersion: v1, kind: ConfigMap, metadata: {name: owned, ownerReferences: [{apiVersion: OWNERVERSION, kind: OWNERKIND, name: OWNER, blockOwnerDeletion: {any: [absent, true]}}]}}
- {apiVersion: v1, kind: ConfigMap, metadata: {name: misled, ownerReferences: [{apiVersion: OWNERVERSION, kind: OWNERKIND, name: {any: [OWNER, other]}, uid: {any: [absent, "00000000-0000-4000-8000-000000000000"]}}]}}
- - {apiVersion: v1, kind: Service, metadata: {name: manual}, spec: {clusterIP: {any: [absent, None]}, ports: [{port: 80}]}}
  - {apiVersion: v1, kind: Endpoints, metadata: {name: manual, labels: {any: [absent, {a: b}, {endpointslice.kubernetes.io/skip-mirror: "true"}]}}, subsets: [{addresses: [{ip: 192.0.2.7}, {ip: 192.0.2.8, hostname: h}], ports: [{port: 80}]}]}
- - {apiVersion: v1, kind: Service, metadata: {name: ports}, spec: {selector: {app: MAIN}, externalIPs: {any: [absent, [192.0.2.9]]}, ports: [{name: a, port: 53, protocol: UDP}, {name: b, port: 53, targetPort: {any: [absent, http]}}, {name: c, port: 80, appProtocol: {any: [absent, kubernetes.io/h2c]}}]}}
  - {apiVersion: discovery.k8s.io/v1, kind: EndpointSlice, metadata: {name: by-hand, labels: {kubernetes.io/service-name: {any: [ports, front, none]}, endpointslice.kubernetes.io/managed-by: {any: [absent, me, endpointslice-controller.k8s.io, endpointslicemirroring-controller.k8s.io]}}}, addressType: {any: [IPv4, IPv4, FQDN]}, ports: [{name: a, port: 53, protocol: UDP}], endpoints: [{addresses: [192.0.2.7], conditions: {ready: {any: [absent, true, false]}}}]}
# A chain of owners, of which some are in the way of a deletion in the foreground, or do not hold what is theirs.
- - {apiVersion: v1, kind: ConfigMap, metadata: {name: first, finalizers: {any: [absent, absent, [example.com/held]]}}, immutable: {any: [absent, true]}, data: {a: b}}
  - {apiVersion: v1, kind: Secret, metadata: {name: middle, ownerReferences: [{apiVersion: v1, kind: ConfigMap, name: first, blockOwnerDeletion: {any: [absent, true]}}]}}
  - {apiVersion: v1, kind: Pod, metadata: {name: last, finalizers: {any: [absent, absent, [example.com/held]]}, ownerReferences: [{apiVersion: v1, kind: Secret, name: middle, blockOwnerDeletion: true}]}, spec: {terminationGracePeriodSeconds: {any: [0, 2]}, containers: [{name: c, image: i}]}}
  - {apiVersion: v1, kind: ServiceAccount, metadata: {name: twofold, ownerReferences: [{apiVersion: v1, kind: ConfigMap, name: first, blockOwnerDeletion: true}, {apiVersion: v1, kind: Secret, name: middle}, {any: [{apiVersion: OWNERVERSION, kind: OWNERKIND, name: OWNER, blockOwnerDeletion: true}, {apiVersion: v1, kind: Node, name: none}]}]}}
- - {apiVersion: v1, kind: ServiceAccount, metadata: {name: robot}}
  - {apiVersion: v1, kind: Secret, metadata: {name: robot, annotations: {kubernetes.io/service-account.name: robot}}, type: kubernetes.io/service-account-token}
- - {apiVersion: scheduling.k8s.io/v1, kind: PriorityClass, metadata: {name: PLACE-high}, value: {any: [1000, -1000]}, preemptionPolicy: {any: [absent, absent, Never]}}
  - {apiVersion: apps/v1, kind: ReplicaSet, metadata: {name: high}, spec: {replicas: 1-4, selector: {matchLabels: {app: high}}, template: {metadata: {labels: {app: high}}, spec: {priorityClassName: PLACE-high, terminationGracePeriodSeconds: 0, containers: [{name: c, image: i, resources: {requests: {cpu: "3"}}}]}}}}
- - apiVersion: apiextensions.k8s.io/v1
    kind: CustomResourceDefinition
    metadata: {name: things.PLACE.example.com}
    spec: {group: PLACE.example.com, scope: Namespaced, names: {kind: Thing, plural: things}, versions: [{name: v1, served: true, storage: true, subresources: {any: [absent, {status: {}}]}, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}]}
  - {apiVersion: PLACE.example.com/v1, kind: Thing, metadata: {name: thing, finalizers: {any: [absent, absent, [example.com/held]]}}, spec: {size: 1}}
  - {apiVersion: v1, kind: ConfigMap, metadata: {name: part, ownerReferences: [{apiVersion: PLACE.example.com/v1, kind: Thing, name: thing, blockOwnerDeletion: true}]}}
- - {apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRole, metadata: {name: PLACE-all}, aggregationRule: {clusterRoleSelectors: [{matchLabels: {part: PLACE}}]}, rules: []}
  - &part {apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRole, metadata: {name: PLACE-pods, labels: {part: PLACE}}, rules: [{apiGroups: [""], resources: [pods], verbs: [get, list]}]}
  - {<<: *part, metadata: {name: PLACE-more, labels: {part: PLACE}}, rules: [{apiGroups: [apps], resources: [deployments], verbs: ["*"]}]}
# Others that select, or are, the same pods.
- {<<: *web, metadata: {name: twin}, spec: {replicas: 1-2, selector: {matchLabels: {app: MAIN}}, template: &plain {metadata: {labels: {app: MAIN}}, spec: {terminationGracePeriodSeconds: 0, containers: [{name: c, image: twin}]}}}}
- {apiVersion: v1, kind: ReplicationController, metadata: {name: elder}, spec: {replicas: 1-2, template: *plain}}
- {apiVersion: v1, kind: Pod, metadata: {name: stray, labels: {app: MAIN}}, spec: {restartPolicy: {any: [Always, Never]}, terminationGracePeriodSeconds: 0, containers: [{name: c, image: i}]}}
# As `kubectl create job --from=cronjob/…` makes it.
- {apiVersion: batch/v1, kind: Job, metadata: {name: once, annotations: {cronjob.kubernetes.io/instantiate: manual}, ownerReferences: [{apiVersion: OWNERVERSION, kind: OWNERKIND, name: OWNER, controller: true}]}, spec: {template: {metadata: {annotations: {testing.skiff.dev/state: {any: [Running, Completed, Failed]}}}, spec: {restartPolicy: Never, terminationGracePeriodSeconds: 0, containers: [{name: c, image: i}]}}}}
- {<<: *volume, metadata: {name: PLACE-owned, ownerReferences: [{apiVersion: OWNERVERSION, kind: OWNERKIND, name: OWNER}]}}

# What is done to `others`, by their kinds. Each may also be deleted and made again.
changes:
  Service:
  - &type {spec: {type: {any: [ClusterIP, NodePort, LoadBalancer]}}}
  - *type
  - {spec: {type: {any: [NodePort, LoadBalancer]}, externalTrafficPolicy: {any: [Local, Cluster]}}}
  - {spec: {type: LoadBalancer, allocateLoadBalancerNodePorts: {any: [true, false]}}}
  - {spec: {type: ExternalName, externalName: example.com}}
  - {spec: {type: ExternalName, externalName: example.com, clusterIP: null, clusterIPs: null}}
  - {spec: {type: ClusterIP, clusterIP: None}}
  - {spec: {sessionAffinity: {any: [ClientIP, None]}}}
  - {spec: {internalTrafficPolicy: {any: [Local, Cluster]}}}
  - {spec: {publishNotReadyAddresses: {any: [true, false]}}}
  - {spec: {selector: {any: [null, {app: other}, {app: MAIN}]}}}
  - {spec: {selector: {app: MAIN, version: {any: [blue, green]}}}}
  - {spec: {ipFamilyPolicy: {any: [PreferDualStack, SingleStack]}}}
  - {spec: {ports: [{port: 80, name: a, targetPort: {any: [http, 8081]}}]}}
  - {spec: {ports: [{port: 81, name: b}]}}
  - {metadata: {labels: {note: {any: [a, b]}}}}
  - {subresource: status, status: {loadBalancer: {ingress: [{ip: 192.0.2.1}]}}}
  - {spec: {ports: [{port: 80, name: a, nodePort: {any: [null, 0]}}]}}
  - {spec: {clusterIP: null, type: ClusterIP}}
  EndpointSlice:
  - {metadata: {labels: {endpointslice.kubernetes.io/managed-by: {any: [null, endpointslice-controller.k8s.io]}}}}
  - {endpoints: [{addresses: [192.0.2.8]}]}
  Secret:
  - {metadata: {ownerReferences: null}}
  - {immutable: true, stringData: {a: b}}
  CSIDriver: [{spec: {attachRequired: {any: [true, false]}}}]
  ResourceSlice: [{spec: {pool: {generation: 2}, devices: [{name: two}]}}, {spec: {devices: [{name: one, taints: [{key: a, effect: {any: [NoExecute, NoSchedule]}}]}]}}]
  ResourceClaim: [{metadata: {finalizers: null}}, {metadata: {labels: {note: a}}}]
  PodDisruptionBudget:
  - {spec: {minAvailable: {any: [0, 1, 2, 50%]}, maxUnavailable: null}}
  - {spec: {maxUnavailable: {any: [0, 1, 2, 50%]}, minAvailable: null}}
  - {spec: {unhealthyPodEvictionPolicy: {any: [AlwaysAllow, IfHealthyBudget]}}}
  - {spec: {selector: {matchLabels: {app: {any: [other, MAIN]}}}}}
  ResourceQuota:
  - {spec: {hard: {pods: 0-5}}}
  - {spec: {hard: {requests.cpu: 1-4, pods: null}}}
  - {spec: {hard: {configmaps: "2", count/deployments.apps: "1"}}}
  LimitRange:
  - {spec: {limits: {any: [[], [{type: Container, defaultRequest: {cpu: "1"}}], [{type: Container, max: {cpu: 150m}}]]}}}
  HorizontalPodAutoscaler:
  - {spec: {minReplicas: 1-4, maxReplicas: 4}}
  - {spec: {maxReplicas: 1-4}}
  PersistentVolume:
  - {spec: {claimRef: null}}
  - {spec: {persistentVolumeReclaimPolicy: {any: [Retain, Delete, Recycle]}}}
  PersistentVolumeClaim:
  - {spec: {resources: {requests: {storage: 3Gi}}}}
  - {metadata: {labels: {note: a}}}
  ConfigMap:
  - {metadata: {ownerReferences: null}}
  - {immutable: {any: [true, null]}, data: {a: c}}
  - {metadata: {finalizers: [example.com/held]}}
  Endpoints:
  - {subsets: [{notReadyAddresses: [{ip: 192.0.2.7}], ports: [{port: 80}]}, {addresses: [{ip: 192.0.2.9}], ports: [{name: b, port: 81}]}]}
  - {subsets: null}
  - {metadata: {labels: {endpointslice.kubernetes.io/skip-mirror: {any: ["true", null]}}}}
  - {metadata: {annotations: {note: a, endpoints.kubernetes.io/last-change-trigger-time: "2020-05-01T00:00:00Z"}, labels: {note: b}}}
  ReplicaSet: [*scale]
  Deployment: [*scale, *restart, {spec: {paused: {any: [true, false]}}}]
  ReplicationController: [*scale]
  Job: [{spec: {suspend: {any: [true, false]}}}, {metadata: {ownerReferences: null}}]
  CustomResourceDefinition: [{spec: {versions: [{name: v1, served: false, storage: true, schema: &any-object {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}, {name: v2, served: true, storage: false, schema: *any-object}]}}]
  Thing: [*held, *owned, {spec: {size: 1-3}}, {subresource: {any: [absent, status]}, status: {size: 1-3}}]
  ValidatingWebhookConfiguration: [{webhooks: [{name: hook.example.com, failurePolicy: {any: [Ignore, Fail]}}]}]
  ValidatingAdmissionPolicyBinding: [{spec: {validationActions: {any: [[Deny], [Warn]]}}}]
  ClusterRole: [{metadata: {labels: {part: {any: [none, PLACE]}}}}, {rules: [{apiGroups: [batch], resources: [jobs], verbs: [get]}]}]
  PriorityClass: [{description: x}]

# For each kind of step, some of which one is drawn.
steps:
- &status
  - &not-ready {pods: MAIN, first: 1-2, subresource: status, patch: {status: {conditions: [{type: Ready, status: "False"}]}}}
  - {pods: MAIN, subresource: status, patch: {status: {conditions: [{type: Ready, status: "True"}]}}}
  - {pods: MAIN, first: 1, subresource: status, patch: {status: {phase: Succeeded, conditions: &unready [{type: Ready, status: "False"}, {type: ContainersReady, status: "False"}], containerStatuses: [&ended {name: c, image: i, imageID: "", ready: false, restartCount: 0, state: {terminated: {exitCode: 0}}}]}}}
  - {pods: MAIN, subresource: status, patch: {status: {phase: Succeeded, conditions: *unready, containerStatuses: [*ended]}}}
  - {pods: MAIN, first: 1-2, subresource: status, patch: {status: {phase: Failed, conditions: *unready, containerStatuses: [{<<: *ended, state: {terminated: {exitCode: {any: [1, 3, 137]}}}}]}}}
  - {pods: MAIN, first: 1-2, subresource: status, patch: {status: {containerStatuses: [{<<: *ended, restartCount: 1-4, state: {running: {}}}]}}}
- *status
- - {pods: MAIN, first: 1-2, delete: {}}
  - {pods: MAIN, first: 1, delete: {gracePeriodSeconds: 0}}
  - {pods: MAIN, delete: {}}
  - {pods: MAIN, first: 1-3, evict: null}
# What people delete or change to see what happens.
- - &made {all: {any: [ReplicaSet, Job, EndpointSlice, Endpoints, ControllerRevision, PersistentVolumeClaim]}, first: 1, delete: {any: [{}, {propagationPolicy: Foreground}, {propagationPolicy: Orphan}]}}
  - *made
  - {all: ReplicaSet, first: 1, patch: {spec: {replicas: 0-3}}}
  - {all: {any: [EndpointSlice, Endpoints, Job, ReplicaSet]}, first: 1, patch: {metadata: {labels: {any: [{note: a}, {app: other}]}}}}
  - {all: PersistentVolumeClaim, first: 1-2, patch: {metadata: {finalizers: null}}}
  - {all: {any: [ReplicaSet, ControllerRevision]}, first: 1, patch: {metadata: {annotations: {any: [{deployment.kubernetes.io/revision: "7"}, {deployment.kubernetes.io/desired-replicas: "9"}, {note: a}]}}}}
  - {all: {any: [ReplicaSet, Job, PersistentVolumeClaim, ResourceClaim]}, first: 1, patch: {metadata: {ownerReferences: null}}}
- - {all: VolumeAttachment, subresource: status, patch: {status: {attached: true}}}
  - {all: VolumeAttachment, subresource: status, patch: {status: {attached: false, attachError: {message: no disk}}}}
  - {all: VolumeAttachment, delete: {}}
  - {all: ResourceClaim, first: 1, delete: {}}
  - {create: {apiVersion: v1, kind: Pod, metadata: {generateName: MAIN-, labels: {app: MAIN}}, spec: {terminationGracePeriodSeconds: 0, containers: [{name: c, image: i}]}}}
- - {pods: MAIN, first: 1, patch: {metadata: {labels: {app: other}}}}
  - {pods: other, patch: {metadata: {labels: {app: MAIN}}}}
  - {pods: MAIN, first: 1, patch: {metadata: {finalizers: [example.com/held]}}}
  - {pods: MAIN, patch: {metadata: {finalizers: null}}}
  - {pods: MAIN, first: 1, patch: {metadata: {annotations: {controller.kubernetes.io/pod-deletion-cost: "-5"}}}}
  - {pods: MAIN, first: 1-3, patch: {spec: {schedulingGates: [{name: example.com/wait, $patch: delete}]}}}
  - {pods: MAIN, first: 1-3, patch: {spec: {activeDeadlineSeconds: 3}}}
  - {pods: MAIN, first: 1, subresource: ephemeralcontainers, patch: {spec: {ephemeralContainers: [{name: debug, image: shell, targetContainerName: c}]}}}
  - {pods: MAIN, first: 1-2, subresource: resize, patch: {spec: {containers: [{name: c, resources: {requests: {cpu: {any: [200m, "2", "9"]}}}}]}}}
- &nodes
  - &cordon {node: {any: [a, b]}, patch: {spec: {unschedulable: true}}}
  - {node: a, patch: {spec: {unschedulable: false}}}
  - {node: {any: [a, b]}, patch: {spec: {taints: [{key: x, value: "y", effect: {any: [NoSchedule, NoExecute, NoExecute, PreferNoSchedule]}}]}}}
  - {node: a, patch: {spec: {taints: null}}}
  - {node: {any: [a, b]}, drain: true}
  - {node: a, power: false}
  - {node: a, power: true}
  - {node: a, delete: {}}
  - {node: a, register: true}
  - {node: a, register: true}
  - {node: {any: [a, b]}, subresource: status, patch: {status: {conditions: [{type: {any: [Ready, MemoryPressure, DiskPressure, NetworkUnavailable]}, status: {any: ["True", "False"]}, reason: Said}]}}}
  - {node: a, subresource: status, patch: {status: {allocatable: {cpu: {any: ["1", "4"]}}}}}
  - {node: a, patch: {spec: {taints: [{key: node.kubernetes.io/out-of-service, value: nodeshutdown, effect: NoExecute}]}}}
  - {node: {any: [a, b]}, patch: {metadata: {labels: {tier: {any: [hot, null]}}}}}
  - {node: a, patch: {metadata: {labels: {topology.kubernetes.io/zone: other}}}}
- *nodes
- - {delete: MAINOBJECT, options: {propagationPolicy: {any: [Foreground, Background, Orphan]}}}
  - {delete: MAINOBJECT}
  - {create: MAINAGAIN}
  - &apply {apply: MAINAGAIN, manager: {any: [kubectl, helm]}, force: {any: [true, absent]}}
  - *apply
  - {delete: {apiVersion: v1, kind: Namespace, metadata: {name: PLACE}}}
  - {patch: {apiVersion: v1, kind: Namespace, metadata: {name: PLACE, labels: {pod-security.kubernetes.io/enforce: {any: [baseline, restricted, restricted, null]}}}}}
  - {patch: {apiVersion: v1, kind: Namespace, metadata: {name: PLACE, finalizers: {any: [[example.com/held], null]}}}}
  - {patch: {apiVersion: v1, kind: ServiceAccount, metadata: {name: default}, imagePullSecrets: [{name: registry}], automountServiceAccountToken: {any: [true, false]}}}
  - {delete: {apiVersion: v1, kind: ServiceAccount, metadata: {name: default}}}
  - {delete: {apiVersion: v1, kind: ConfigMap, metadata: {name: kube-root-ca.crt}}, options: {any: [{}, {propagationPolicy: Foreground}]}}
  - {wait: 3-6}
