# The schema of KubeSchedulerConfiguration. `serving/config_file.py` explains the format.
apiVersion: kubescheduler.config.k8s.io/v1
kind: KubeSchedulerConfiguration
type: object
x-kubernetes-validations:
  - rule: self.podMaxBackoffSeconds >= self.podInitialBackoffSeconds
    message: podMaxBackoffSeconds must not be less than podInitialBackoffSeconds
properties:
  parallelism: {type: integer, minimum: 1}
  leaderElection:
    type: object
    properties:
      leaderElect: {type: boolean, flag: leader-elect}
      leaseDuration: {flag: leader-elect-lease-duration}
      renewDeadline: {flag: leader-elect-renew-deadline}
      retryPeriod: {flag: leader-elect-retry-period}
      resourceLock: {enum: [leases, ""], flag: leader-elect-resource-lock}
      resourceName: {flag: leader-elect-resource-name}
      resourceNamespace: {flag: leader-elect-resource-namespace}
  clientConnection:
    type: object
    properties:
      kubeconfig: {flag: kubeconfig}
      acceptContentTypes: {}
      contentType: {flag: kube-api-content-type}
      qps: {flag: kube-api-qps}
      burst: {flag: kube-api-burst}
  enableProfiling: {type: boolean, flag: profiling}
  enableContentionProfiling: {type: boolean, flag: contention-profiling}
  percentageOfNodesToScore: &percent {type: integer, minimum: 0, maximum: 100}
  podInitialBackoffSeconds: {type: integer, minimum: 1, default: 1, own: true}
  podMaxBackoffSeconds: {type: integer, minimum: 1, default: 10, own: true}
  delayCacheUntilActive: {type: boolean}
  extenders:
    type: array
    own: true
    default: []
    x-kubernetes-validations:
      - {rule: "self.filter(one, one.bindVerb != '').size() <= 1", message: only one extender can implement bind}
      - rule: "self.all(one, one.managedResources.all(r, self.filter(other, r.name in other.managedResources.map(s, s.name)).size() == 1))"
        message: duplicate extender managed resource name
    items:
      type: object
      required: [urlPrefix]
      x-kubernetes-validations:
        - {rule: self.prioritizeVerb == '' || self.weight > 0, message: must have a positive weight applied to it}
      properties:
        urlPrefix: {type: string, pattern: "^https?://[^/]"}
        filterVerb: &text {type: string, default: ""}
        preemptVerb: *text
        prioritizeVerb: *text
        bindVerb: *text
        weight: {type: integer, default: 0}
        enableHTTPS: &no {type: boolean, default: false}
        tlsConfig:
          type: object
          default: {}
          properties:
            insecure: *no
            serverName: *text
            certFile: *text
            keyFile: *text
            caFile: *text
            certData: *text
            keyData: *text
            caData: *text
        httpTimeout: {type: string, default: 5s}
        nodeCacheCapable: *no
        managedResources:
          type: array
          default: []
          x-kubernetes-list-type: map
          x-kubernetes-list-map-keys: [name]
          items:
            type: object
            required: [name]
            properties:
              name: {type: string, pattern: "^[a-z0-9.-]+/[A-Za-z0-9]([A-Za-z0-9_.-]*[A-Za-z0-9])?$"}
              ignoredByScheduler: *no
        ignorable: *no
  profiles:
    type: array
    own: true
    default: [{}]
    x-kubernetes-list-type: map
    x-kubernetes-list-map-keys: [schedulerName]
    items:
      type: object
      properties:
        schedulerName: {type: string, default: ""}
        percentageOfNodesToScore: *percent
        plugins:
          type: object
          default: {}
          properties:
            multiPoint: &set
              type: object
              default: {}
              properties:
                enabled: &list
                  type: array
                  default: []
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys: [name]
                  items:
                    type: object
                    required: [name]
                    properties:
                      name: {type: string}
                      weight: {type: integer, minimum: 0, maximum: 2147483647, default: 0}
                disabled: *list
            preEnqueue: *set
            queueSort: *set
            preFilter: *set
            filter: *set
            postFilter: *set
            preScore: *set
            score: *set
            reserve: *set
            permit: *set
            preBind: *set
            bind: *set
            postBind: *set
            placementGenerate: *set
            placementScore: *set
        pluginConfig:
          type: array
          default: []
          x-kubernetes-list-type: map
          x-kubernetes-list-map-keys: [name]
          items:
            type: object
            required: [name]
            properties:
              name: {type: string}
              args: {type: object, default: {}, x-kubernetes-preserve-unknown-fields: true}

# Extension points of upstream's plugins, in the order in which they run by default.
plugins:
  SchedulingGates: [preEnqueue]
  PrioritySort: [queueSort]
  NodeUnschedulable: [filter]
  NodeName: [filter]
  TaintToleration: [filter, preScore, score]
  NodeAffinity: [preFilter, filter, preScore, score]
  NodePorts: [preFilter, filter]
  NodeResourcesFit: [preFilter, filter, preScore, score, placementScore]
  VolumeRestrictions: [preFilter, filter]
  NodeVolumeLimits: [preFilter, filter]
  VolumeBinding: [preFilter, filter, preScore, score, reserve, preBind]
  VolumeZone: [preFilter, filter]
  PodTopologySpread: [preFilter, filter, preScore, score]
  InterPodAffinity: [preFilter, filter, preScore, score]
  DynamicResources: [preEnqueue, preFilter, filter, postFilter, score, reserve, preBind]
  DefaultPreemption: [preEnqueue, postFilter]
  NodeResourcesBalancedAllocation: [preScore, score]
  ImageLocality: [score]
  DefaultBinder: [bind]
  NodeDeclaredFeatures: [preFilter, filter]
# The same of those that are off by default.
others:
  GangScheduling: [preEnqueue, permit]
  TopologyPlacementGenerator: [placementGenerate]
  PodGroupPodsCount: [placementScore]

# What `pluginConfig` may have for a plugin.
arguments:
  DefaultPreemption:
    x-kubernetes-validations:
      - rule: self.minCandidateNodesPercentage + self.minCandidateNodesAbsolute > 0
        message: minCandidateNodesPercentage or minCandidateNodesAbsolute must be more than 0
    properties:
      minCandidateNodesPercentage: {type: integer, minimum: 0, maximum: 100, default: 10}
      minCandidateNodesAbsolute: {type: integer, minimum: 0, default: 100}
  DynamicResources:
    properties:
      filterTimeout: {type: string}
      bindingTimeout: {type: string}
  InterPodAffinity:
    properties:
      hardPodAffinityWeight: {type: integer, minimum: 0, maximum: 100, default: 1}
      ignorePreferredTermsOfExistingPods: {type: boolean, default: false}
  NodeAffinity:
    properties:
      addedAffinity:
        type: object
        default: {}
        properties:
          requiredDuringSchedulingIgnoredDuringExecution:
            type: object
            required: [nodeSelectorTerms]
            properties:
              nodeSelectorTerms:
                type: array
                items: &term
                  type: object
                  properties:
                    matchExpressions: &requirements
                      type: array
                      items:
                        type: object
                        required: [key, operator]
                        properties:
                          key: {type: string, minLength: 1}
                          operator: {type: string, enum: [In, NotIn, Exists, DoesNotExist, Gt, Lt]}
                          values: {type: array, default: [], items: {type: string}}
                        x-kubernetes-validations:
                          - {rule: "self.operator.contains('Exist') == (size(self.values) == 0)", message: wrong number of values}
                    matchFields: *requirements
          preferredDuringSchedulingIgnoredDuringExecution:
            type: array
            items:
              type: object
              required: [weight, preference]
              properties:
                weight: {type: integer, minimum: 1, maximum: 100}
                preference: *term
  NodeResourcesBalancedAllocation:
    properties:
      resources:
        type: array
        x-kubernetes-list-type: map
        x-kubernetes-list-map-keys: [name]
        default: [{name: cpu}, {name: memory}]
        items:
          type: object
          required: [name]
          properties:
            name: {type: string}
            weight: {type: integer, minimum: 0, maximum: 1, default: 1}
  NodeResourcesFit:
    properties:
      ignoredResources: &names {type: array, default: [], items: {type: string}}
      ignoredResourceGroups: *names
      scoringStrategy:
        type: object
        default: {}
        x-kubernetes-validations:
          - rule: has(self.requestedToCapacityRatio) == (self.type == 'RequestedToCapacityRatio')
            message: requestedToCapacityRatio must be set with the type RequestedToCapacityRatio, and only then
        properties:
          type: {type: string, enum: [LeastAllocated, MostAllocated, RequestedToCapacityRatio], default: LeastAllocated}
          resources:
            type: array
            default: [{name: cpu}, {name: memory}]
            items:
              type: object
              required: [name]
              properties:
                name: {type: string}
                weight: {type: integer, minimum: 0, maximum: 100, default: 1}
          requestedToCapacityRatio:
            type: object
            required: [shape]
            properties:
              shape:
                type: array
                minItems: 1
                x-kubernetes-list-type: map
                x-kubernetes-list-map-keys: [utilization]
                x-kubernetes-validations:
                  - {rule: "self.map(one, one.utilization).isSorted()", message: utilization must rise}
                items:
                  type: object
                  properties:
                    utilization: {type: integer, minimum: 0, maximum: 100, default: 0}
                    score: {type: integer, minimum: 0, maximum: 10, default: 0}
  PodTopologySpread:
    x-kubernetes-validations:
      - rule: self.defaultingType == 'List' || size(self.defaultConstraints) == 0
        message: defaultingType must be List with defaultConstraints
    properties:
      defaultingType: {type: string, enum: [System, List], default: System}
      defaultConstraints:
        type: array
        default: []
        items:
          type: object
          required: [maxSkew, topologyKey, whenUnsatisfiable]
          properties:
            maxSkew: {type: integer, minimum: 1}
            topologyKey: {type: string, minLength: 1}
            whenUnsatisfiable: {type: string, enum: [DoNotSchedule, ScheduleAnyway]}
            minDomains: {type: integer, minimum: 1}
            nodeAffinityPolicy: &policy {type: string, enum: [Honor, Ignore]}
            nodeTaintsPolicy: *policy
            matchLabelKeys: *names
  VolumeBinding:
    properties:
      bindTimeoutSeconds: {type: integer, minimum: 0, default: 600}
