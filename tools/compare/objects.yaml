# A full and valid object of each kind, without name. Their parts are also the words from which others are made.
PodSpecs:
- &pod
  activeDeadlineSeconds: 3600
  affinity:
    nodeAffinity:
      requiredDuringSchedulingIgnoredDuringExecution:
        nodeSelectorTerms:
        - {matchExpressions: [{key: kubernetes.io/arch, operator: In, values: [amd64, arm64]}, {key: cores, operator: Gt, values: ["3"]}]}
        - {matchFields: [{key: metadata.name, operator: In, values: [node-a]}]}
      preferredDuringSchedulingIgnoredDuringExecution:
      - {weight: 10, preference: {matchExpressions: [{key: disk, operator: Exists}]}}
    podAffinity:
      requiredDuringSchedulingIgnoredDuringExecution:
      - {topologyKey: zone, labelSelector: {matchLabels: {app: web}}, namespaceSelector: {}, matchLabelKeys: [pod-template-hash]}
    podAntiAffinity:
      preferredDuringSchedulingIgnoredDuringExecution:
      - weight: 100
        podAffinityTerm: {topologyKey: kubernetes.io/hostname, labelSelector: {matchExpressions: [{key: app, operator: NotIn, values: [db]}]}, namespaces: [other]}
  automountServiceAccountToken: false
  containers:
  - name: web
    image: registry.example/web:1.2
    args: ["--port=$(PORT)"]
    command: [/web]
    env:
    - {name: PORT, value: "8080"}
    - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
    - {name: CPU, valueFrom: {resourceFieldRef: {resource: limits.cpu, divisor: 1m, containerName: web}}}
    - {name: KEY, valueFrom: {secretKeyRef: {name: keys, key: a, optional: true}}}
    - {name: MODE, valueFrom: {configMapKeyRef: {name: settings, key: mode}}}
    envFrom: [{configMapRef: {name: settings}}, {prefix: S_, secretRef: {name: keys, optional: false}}]
    imagePullPolicy: Always
    lifecycle: {preStop: {httpGet: {path: /stop, port: http, scheme: HTTPS, httpHeaders: [{name: X-A, value: b}]}}, postStart: {exec: {command: ["true"]}}}
    livenessProbe: {grpc: {port: 8080, service: health}, periodSeconds: 5, failureThreshold: 2, terminationGracePeriodSeconds: 9}
    ports: [{containerPort: 8080, name: http, protocol: TCP}, {containerPort: 53, name: dns, protocol: UDP, hostPort: 5353, hostIP: 127.0.0.1}]
    readinessProbe: {tcpSocket: {port: 8080, host: 127.0.0.1}, successThreshold: 2, initialDelaySeconds: 1, timeoutSeconds: 3}
    resizePolicy: [{resourceName: cpu, restartPolicy: NotRequired}, {resourceName: memory, restartPolicy: RestartContainer}]
    resources: {requests: {cpu: 100m, memory: 64Mi, ephemeral-storage: 1Gi}, limits: {cpu: "1", memory: 128Mi, example.org/gpu: "2"}}
    securityContext:
      allowPrivilegeEscalation: false
      capabilities: {add: [NET_BIND_SERVICE], drop: [ALL]}
      privileged: false
      readOnlyRootFilesystem: true
      runAsGroup: 2000
      runAsNonRoot: true
      runAsUser: 1000
      seccompProfile: {type: Localhost, localhostProfile: a/b.json}
      procMount: Default
    startupProbe: {exec: {command: [cat, /ready]}, failureThreshold: 30}
    stdin: true
    stdinOnce: true
    terminationMessagePath: /dev/end
    terminationMessagePolicy: FallbackToLogsOnError
    tty: true
    volumeDevices: [{name: raw, devicePath: /dev/x}]
    volumeMounts:
    - {name: data, mountPath: /data, subPath: a/b}
    - {name: all, mountPath: /all, readOnly: true, recursiveReadOnly: IfPossible, mountPropagation: None}
    - {name: temp, mountPath: /tmp, subPathExpr: $(PORT)}
    workingDir: /srv
  - {name: side, image: "registry.example/side@sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef", imagePullPolicy: IfNotPresent}
  dnsConfig: {nameservers: [192.0.2.53], searches: [example.org], options: [{name: ndots, value: "2"}, {name: edns0}]}
  dnsPolicy: ClusterFirstWithHostNet
  enableServiceLinks: false
  hostAliases: [{ip: 192.0.2.7, hostnames: [a.example, b.example]}]
  hostname: web-host
  imagePullSecrets: [{name: pull}]
  initContainers:
  - {name: init, image: registry.example/init, restartPolicy: Always, resources: {requests: {cpu: 50m}}}
  - {name: once, image: registry.example/once:latest}
  nodeSelector: {kubernetes.io/os: linux}
  preemptionPolicy: PreemptLowerPriority
  readinessGates: [{conditionType: example.org/ready}]
  restartPolicy: Always
  runtimeClassName: null
  schedulerName: nobody
  schedulingGates: [{name: example.org/wait}]
  securityContext:
    fsGroup: 3000
    fsGroupChangePolicy: OnRootMismatch
    runAsUser: 1001
    supplementalGroups: [4000, 5000]
    supplementalGroupsPolicy: Strict
    sysctls: [{name: net.ipv4.ip_unprivileged_port_start, value: "0"}]
    seccompProfile: {type: RuntimeDefault}
    appArmorProfile: {type: RuntimeDefault}
  serviceAccountName: default
  setHostnameAsFQDN: false
  shareProcessNamespace: true
  subdomain: web-sub
  terminationGracePeriodSeconds: 12
  tolerations: [{key: a, operator: Exists, effect: NoExecute, tolerationSeconds: 30}, {key: b, value: c, effect: NoSchedule}, {operator: Exists}]
  topologySpreadConstraints:
  - {maxSkew: 1, topologyKey: zone, whenUnsatisfiable: DoNotSchedule, labelSelector: {matchLabels: {app: web}}, minDomains: 2, nodeAffinityPolicy: Honor, nodeTaintsPolicy: Ignore, matchLabelKeys: [x]}
  volumes:
  - {name: data, emptyDir: {medium: Memory, sizeLimit: 64Mi}}
  - {name: temp, hostPath: {path: /tmp/x, type: DirectoryOrCreate}}
  - {name: raw, persistentVolumeClaim: {claimName: disk, readOnly: false}}
  - name: all
    projected:
      defaultMode: 0440
      sources:
      - {secret: {name: keys, items: [{key: a, path: b/c, mode: 256}], optional: true}}
      - {configMap: {name: settings}}
      - {downwardAPI: {items: [{path: labels, fieldRef: {fieldPath: metadata.labels}}, {path: cpu, resourceFieldRef: {containerName: web, resource: requests.cpu, divisor: "0"}}]}}
      - {serviceAccountToken: {audience: vault, expirationSeconds: 600, path: token}}
  - {name: s, secret: {secretName: keys, defaultMode: 420}}
  - {name: c, configMap: {name: settings, items: [{key: mode, path: mode}], optional: false}}
  - {name: n, nfs: {server: nfs.example, path: /x, readOnly: true}}
  - {name: i, csi: {driver: inline.example, readOnly: true, fsType: ext4, volumeAttributes: {a: b}}}
  - {name: e, ephemeral: {volumeClaimTemplate: {spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}}}
  - {name: im, image: {reference: "registry.example/data:1", pullPolicy: IfNotPresent}}
- &plain {containers: [{name: c, image: i}]}
- &job {containers: [{name: c, image: i, ports: [{containerPort: 80}]}], restartPolicy: Never}

Labels: &labels {app: web, tier: front}
Template: &template {metadata: {labels: {app: web, tier: front}, annotations: {example.org/note: x}}, spec: {<<: *pod, activeDeadlineSeconds: null}}
Small: &small {metadata: {labels: {app: web}}, spec: *plain}

Kinds:
  ConfigMap: {data: {a: b, "c.yaml": "x: 1\n"}, binaryData: {d: /w==}, immutable: false}
  Secret: {data: {a: Yg==}, stringData: {c: d}, type: example.org/keys, immutable: false}
  Service:
    spec:
      allocateLoadBalancerNodePorts: true
      externalIPs: [192.0.2.9]
      externalTrafficPolicy: Local
      internalTrafficPolicy: Cluster
      ipFamilies: [IPv4]
      ipFamilyPolicy: SingleStack
      loadBalancerClass: example.org/lb
      loadBalancerSourceRanges: [198.51.100.0/24]
      ports: [{name: http, port: 80, targetPort: web, protocol: TCP, appProtocol: kubernetes.io/h2c}, {name: dns, port: 53, protocol: UDP, targetPort: 5353}]
      publishNotReadyAddresses: true
      selector: {app: web}
      sessionAffinity: ClientIP
      sessionAffinityConfig: {clientIP: {timeoutSeconds: 60}}
      trafficDistribution: PreferClose
      type: LoadBalancer
  Pod: {spec: *pod}
  PodTemplate: {template: *template}
  ReplicationController: {spec: {replicas: 2, minReadySeconds: 3, selector: {app: web}, template: *template}}
  Deployment:
    spec: {replicas: 3, minReadySeconds: 4, paused: true, progressDeadlineSeconds: 77, revisionHistoryLimit: 2, selector: {matchLabels: {app: web}, matchExpressions: [{key: tier, operator: In, values: [front, back]}]}, strategy: {type: RollingUpdate, rollingUpdate: {maxSurge: 30%, maxUnavailable: 1}}, template: *template}
  ReplicaSet: {spec: {replicas: 2, minReadySeconds: 1, selector: {matchLabels: {app: web}}, template: *template}}
  DaemonSet: {spec: {minReadySeconds: 1, revisionHistoryLimit: 3, selector: {matchLabels: {app: web}}, updateStrategy: {type: RollingUpdate, rollingUpdate: {maxUnavailable: 10%}}, template: *template}}
  StatefulSet:
    spec:
      minReadySeconds: 1
      ordinals: {start: 3}
      persistentVolumeClaimRetentionPolicy: {whenDeleted: Delete, whenScaled: Retain}
      podManagementPolicy: Parallel
      replicas: 2
      revisionHistoryLimit: 4
      selector: {matchLabels: {app: web}}
      serviceName: web
      template: *small
      updateStrategy: {type: RollingUpdate, rollingUpdate: {partition: 1}}
      volumeClaimTemplates: [{metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], storageClassName: fast, resources: {requests: {storage: 2Gi}}}}]
  Job:
    spec: &jobspec
      activeDeadlineSeconds: 600
      backoffLimitPerIndex: 1
      maxFailedIndexes: 3
      completionMode: Indexed
      completions: 4
      parallelism: 2
      podFailurePolicy: {rules: [{action: FailIndex, onExitCodes: {containerName: c, operator: In, values: [3, 42]}}, {action: Ignore, onPodConditions: [{type: DisruptionTarget, status: "True"}]}]}
      podReplacementPolicy: Failed
      successPolicy: {rules: [{succeededIndexes: 0-1, succeededCount: 1}]}
      suspend: true
      template: {metadata: {labels: {app: web}}, spec: *job}
      ttlSecondsAfterFinished: 60
  CronJob: {spec: {schedule: "*/5 1-3 * * 1,2", timeZone: Europe/Berlin, concurrencyPolicy: Forbid, startingDeadlineSeconds: 100, suspend: true, successfulJobsHistoryLimit: 2, failedJobsHistoryLimit: 0, jobTemplate: {metadata: {labels: {app: web}}, spec: *jobspec}}}
  Role: {rules: [{apiGroups: ["", apps], resources: [pods, deployments/scale], verbs: [get, list], resourceNames: [a]}, {apiGroups: ["*"], resources: ["*"], verbs: ["*"]}]}
  ClusterRole: {rules: [{apiGroups: [""], resources: [nodes], verbs: [get]}, {nonResourceURLs: [/x, /y/*], verbs: [get]}]}
  RoleBinding: {subjects: [{kind: User, name: u, apiGroup: rbac.authorization.k8s.io}, {kind: ServiceAccount, name: s, namespace: compare}, {kind: Group, name: g}], roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: view}}
  ClusterRoleBinding: {subjects: [{kind: ServiceAccount, name: s, namespace: compare}], roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: view}}
  PersistentVolumeClaim: {spec: {accessModes: [ReadWriteOnce, ReadOnlyMany], resources: {requests: {storage: 1Gi}, limits: {storage: 3Gi}}, selector: {matchLabels: {a: b}}, storageClassName: fast, volumeMode: Filesystem, dataSource: {kind: PersistentVolumeClaim, name: old}}}
  PersistentVolume:
    spec:
      accessModes: [ReadWriteMany, ReadWriteOnce]
      capacity: {storage: 5Gi}
      claimRef: {namespace: compare, name: disk, kind: PersistentVolumeClaim, apiVersion: v1}
      csi: {driver: csi.example, volumeHandle: v-1, fsType: xfs, volumeAttributes: {a: b}, nodeStageSecretRef: {name: keys, namespace: compare}}
      mountOptions: [hard, nfsvers=4.1]
      nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: zone, operator: In, values: [a]}]}]}}
      persistentVolumeReclaimPolicy: Retain
      storageClassName: fast
      volumeMode: Block
  StorageClass: {provisioner: csi.example, parameters: {type: ssd}, reclaimPolicy: Retain, mountOptions: [ro], allowVolumeExpansion: true, volumeBindingMode: WaitForFirstConsumer, allowedTopologies: [{matchLabelExpressions: [{key: zone, values: [a, b]}]}]}
  Ingress:
    spec:
      defaultBackend: {resource: {apiGroup: example.org, kind: Bucket, name: b}}
      ingressClassName: nginx
      rules: [{host: "*.example.org", http: {paths: [{path: /a, pathType: Prefix, backend: {service: {name: web, port: {name: http}}}}, {path: /b, pathType: Exact, backend: {service: {name: web, port: {number: 80}}}}]}}, {host: b.example.org}]
      tls: [{hosts: [a.example.org], secretName: tls}]
  IngressClass: {spec: {controller: example.org/ingress, parameters: {apiGroup: example.org, kind: Settings, name: s, scope: Namespace, namespace: compare}}}
  NetworkPolicy:
    spec:
      egress: [{to: [{ipBlock: {cidr: 10.0.0.0/8, except: [10.1.0.0/16]}}], ports: [{port: 53, protocol: UDP}, {port: 8000, endPort: 9000}]}]
      ingress: [{from: [{namespaceSelector: {matchLabels: {a: b}}, podSelector: {}}], ports: [{port: http}]}]
      podSelector: {matchLabels: {app: web}}
      policyTypes: [Ingress, Egress]
  PodDisruptionBudget: {spec: {maxUnavailable: 20%, selector: {matchLabels: {app: web}}, unhealthyPodEvictionPolicy: AlwaysAllow}}
  HorizontalPodAutoscaler.autoscaling/v1: {spec: {maxReplicas: 10, minReplicas: 2, scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: web}, targetCPUUtilizationPercentage: 70}}
  HorizontalPodAutoscaler.autoscaling/v2:
    spec:
      behavior: {scaleDown: {policies: [{type: Percent, value: 10, periodSeconds: 60}], selectPolicy: Min, stabilizationWindowSeconds: 100}, scaleUp: {policies: [{type: Pods, value: 4, periodSeconds: 15}]}}
      maxReplicas: 10
      metrics:
      - {type: Resource, resource: {name: cpu, target: {type: Utilization, averageUtilization: 70}}}
      - {type: Pods, pods: {metric: {name: hits}, target: {type: AverageValue, averageValue: 1k}}}
      - {type: Object, object: {describedObject: {kind: Service, name: web, apiVersion: v1}, metric: {name: hits, selector: {matchLabels: {a: b}}}, target: {type: Value, value: 2k}}}
      - {type: External, external: {metric: {name: queue}, target: {type: AverageValue, averageValue: "30"}}}
      - {type: ContainerResource, containerResource: {name: memory, container: web, target: {type: AverageValue, averageValue: 100Mi}}}
      minReplicas: 2
      scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: web}
  Lease: {spec: {holderIdentity: x, acquireTime: "2026-01-01T00:00:00.000001Z", renewTime: "2026-01-01T00:00:00.000002Z", leaseDurationSeconds: 15, leaseTransitions: 2}}
  EndpointSlice: {addressType: IPv4, endpoints: [{addresses: [192.0.2.1], conditions: {ready: true, serving: true, terminating: false}, hostname: a, nodeName: n, zone: z, hints: {forZones: [{name: z}]}, targetRef: {kind: Pod, name: p, namespace: compare}}], ports: [{name: http, port: 80, protocol: TCP, appProtocol: http}]}
  Endpoints: {subsets: [{addresses: [{ip: 192.0.2.1, hostname: a, nodeName: n}], notReadyAddresses: [{ip: 192.0.2.2}], ports: [{name: http, port: 80}, {name: dns, port: 53, protocol: UDP}]}]}
  PriorityClass: {value: 5, globalDefault: false, description: some, preemptionPolicy: Never}
  RuntimeClass: {handler: runc, overhead: {podFixed: {cpu: 10m}}, scheduling: {nodeSelector: {a: b}, tolerations: [{key: a, operator: Exists}]}}
  Event.v1: {action: Pulled, count: 3, eventTime: "2026-01-01T00:00:00.000001Z", involvedObject: {kind: Pod, namespace: compare, name: p, apiVersion: v1}, message: text, reason: Pulled, reportingComponent: example.org/c, reportingInstance: n, source: {component: kubelet}, type: Normal}
  Event.events.k8s.io/v1: {action: Pulled, eventTime: "2026-01-01T00:00:00.000001Z", regarding: {kind: Pod, namespace: compare, name: p}, note: text, reason: Pulled, reportingController: example.org/c, reportingInstance: n, type: Normal}
  CSIDriver: {spec: {attachRequired: false, fsGroupPolicy: File, podInfoOnMount: true, requiresRepublish: true, seLinuxMount: true, storageCapacity: true, tokenRequests: [{audience: vault, expirationSeconds: 3600}], volumeLifecycleModes: [Persistent, Ephemeral]}}
  CSINode: {spec: {drivers: [{name: csi.example, nodeID: n, topologyKeys: [zone], allocatable: {count: 5}}]}}
  CSIStorageCapacity: {storageClassName: fast, capacity: 10Gi, maximumVolumeSize: 1Gi, nodeTopology: {matchLabels: {zone: a}}}
  VolumeAttachment: {spec: {attacher: csi.example, nodeName: n, source: {persistentVolumeName: v}}}
  VolumeAttributesClass: {driverName: csi.example, parameters: {iops: "100"}}
  LimitRange: {spec: {limits: [{type: PersistentVolumeClaim, min: {storage: 1Mi}, max: {storage: 900Gi}}]}}
  ResourceQuota: {spec: {hard: {count/leases.coordination.k8s.io: "100000", requests.example.org/gpu: "1000"}}}
  ServiceAccount: {automountServiceAccountToken: false, imagePullSecrets: [{name: pull}], secrets: [{name: keys}]}
  Node: {spec: {podCIDR: 10.244.7.0/24, podCIDRs: [10.244.7.0/24], providerID: "example://n", taints: [{key: a, value: b, effect: NoSchedule}], unschedulable: true}}
  Namespace: {spec: {finalizers: [kubernetes]}}
  ControllerRevision: {revision: 3, data: {spec: {a: 1}}}
  ServiceCIDR: {spec: {cidrs: [10.200.0.0/24]}}
  IPAddress: {spec: {parentRef: {resource: services, namespace: compare, name: s}}}
  DeviceClass: {spec: {selectors: [{cel: {expression: 'device.driver == "gpu.example" && device.attributes["gpu.example"].cores > 4'}}], config: [{opaque: {driver: gpu.example, parameters: {a: 1}}}]}}
  ResourceClaim: {spec: &claim {devices: {requests: [{name: r, exactly: {deviceClassName: gpu, allocationMode: ExactCount, count: 2, selectors: [{cel: {expression: 'device.driver == "gpu.example"'}}]}}, {name: f, firstAvailable: [{name: a, deviceClassName: big}, {name: b, deviceClassName: small, count: 2}]}], constraints: [{requests: [r], matchAttribute: gpu.example/model}], config: [{requests: [r], opaque: {driver: gpu.example, parameters: {a: 1}}}]}}}
  ResourceClaimTemplate: {spec: {metadata: {labels: {a: b}}, spec: *claim}}
  ResourceSlice: {spec: {driver: gpu.example, nodeName: n, pool: {name: p, generation: 1, resourceSliceCount: 1}, devices: [{name: gpu-0, attributes: {cores: {int: 8}, model: {string: a}, fast: {bool: true}, v: {version: 1.2.3}}, capacity: {memory: {value: 8Gi}}}]}}
  CertificateSigningRequest:
    spec: {signerName: example.org/x, expirationSeconds: 3600, usages: [digital signature, client auth], request: REQUEST}
  FlowSchema: {spec: {distinguisherMethod: {type: ByUser}, matchingPrecedence: 9000, priorityLevelConfiguration: {name: workload-low}, rules: [{subjects: [{kind: User, user: {name: nobody-at-all}}], resourceRules: [{apiGroups: [example.org], resources: ["*"], verbs: [get], namespaces: [compare]}], nonResourceRules: [{nonResourceURLs: [/none], verbs: ["*"]}]}]}}
  PriorityLevelConfiguration: {spec: {type: Limited, limited: {nominalConcurrencyShares: 1, lendablePercent: 50, borrowingLimitPercent: 20, limitResponse: {type: Queue, queuing: {queues: 16, handSize: 4, queueLengthLimit: 10}}}}}
  APIService: {spec: {group: remote.example, version: v1, groupPriorityMinimum: 100, versionPriority: 10, insecureSkipTLSVerify: true, service: {name: none, namespace: compare, port: 443}}}
  ValidatingWebhookConfiguration:
    webhooks: [&hook {name: a.example.org, admissionReviewVersions: [v1], clientConfig: {service: {name: none, namespace: compare, path: /x, port: 443}}, failurePolicy: Ignore, matchPolicy: Exact, matchConditions: [{name: m, expression: 'request.userInfo.username != "x"'}], namespaceSelector: {matchLabels: {none: such}}, objectSelector: {matchLabels: {none: such}}, rules: [{apiGroups: [none.example], apiVersions: [v1], operations: [CREATE, UPDATE], resources: [things], scope: Namespaced}], sideEffects: None, timeoutSeconds: 3}]
  MutatingWebhookConfiguration: {webhooks: [{<<: *hook, reinvocationPolicy: IfNeeded}]}
  ValidatingAdmissionPolicy:
    spec:
      auditAnnotations: [{key: k, valueExpression: "'replicas ' + string(object.spec.replicas)"}]
      failurePolicy: Fail
      matchConditions: [{name: m, expression: "request.operation != 'CONNECT'"}]
      matchConstraints: {resourceRules: [{apiGroups: [none.example], apiVersions: [v1], operations: [CREATE], resources: [things]}], namespaceSelector: {}, objectSelector: {}, matchPolicy: Equivalent}
      paramKind: {apiVersion: v1, kind: ConfigMap}
      validations: [{expression: "object.spec.replicas <= int(params.data.max) && variables.ok", message: too many, reason: Invalid, messageExpression: "'at most ' + params.data.max"}]
      variables: [{name: ok, expression: "has(object.metadata.labels)"}]
  ValidatingAdmissionPolicyBinding: {spec: {policyName: none, validationActions: [Deny, Audit], paramRef: {name: p, namespace: compare, parameterNotFoundAction: Deny}, matchResources: {namespaceSelector: {matchLabels: {none: such}}}}}
  MutatingAdmissionPolicy:
    spec:
      failurePolicy: Ignore
      matchConstraints: {resourceRules: [{apiGroups: [none.example], apiVersions: [v1], operations: [CREATE], resources: [things]}]}
      mutations: [{patchType: ApplyConfiguration, applyConfiguration: {expression: "Object{metadata: Object.metadata{labels: {'a': 'b'}}}"}}, {patchType: JSONPatch, jsonPatch: {expression: "[JSONPatch{op: 'add', path: '/metadata/labels/x', value: 'y'}]"}}]
      reinvocationPolicy: Never
  MutatingAdmissionPolicyBinding: {spec: {policyName: none, matchResources: {matchPolicy: Exact}}}
  TokenReview: {spec: {token: x, audiences: [a]}}
  SubjectAccessReview: {spec: {user: u, groups: [g], uid: "1", extra: {a: [b]}, resourceAttributes: {namespace: compare, verb: get, group: apps, version: v1, resource: deployments, subresource: scale, name: x}}}
  LocalSubjectAccessReview: {spec: {user: u, groups: [g], resourceAttributes: {namespace: compare, verb: get, resource: pods}}}
  SelfSubjectAccessReview: {spec: {nonResourceAttributes: {path: /, verb: get}}}
  SelfSubjectRulesReview: {spec: {namespace: compare}}
  SelfSubjectReview: {}
  Binding: {target: {kind: Node, name: n, apiVersion: v1}}
