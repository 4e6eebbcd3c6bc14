# The schema of KubeletConfiguration. `serving/config_file.py` explains the format.
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
properties:
  enableServer: {default: true}
  staticPodPath: {flag: pod-manifest-path}
  podLogsDir: {flag: pod-log-dir}
  syncFrequency: {default: 1m0s}
  fileCheckFrequency: {default: 20s}
  httpCheckFrequency: {default: 20s}
  staticPodURL: {}
  staticPodURLHeader: {x-kubernetes-preserve-unknown-fields: true}
  address: {flag: address}
  port: {flag: port}
  readOnlyPort: {}
  tlsCertFile: {flag: tls-cert-file}
  tlsPrivateKeyFile: {flag: tls-private-key-file}
  tlsCipherSuites: {flag: tls-cipher-suites}
  tlsCurvePreferences: {x-kubernetes-preserve-unknown-fields: true}
  tlsMinVersion: {flag: tls-min-version}
  rotateCertificates: {flag: rotate-certificates}
  serverTLSBootstrap: {flag: rotate-server-certificates}
  authentication:
    type: object
    properties:
      x509:
        type: object
        properties:
          clientCAFile: {flag: client-ca-file}
      webhook:
        type: object
        properties:
          enabled: {flag: authentication-token-webhook}
          cacheTTL: {default: 2m0s}
      anonymous:
        type: object
        properties:
          enabled: {flag: anonymous-auth}
  authorization:
    type: object
    properties:
      mode: {flag: authorization-mode}
      webhook:
        type: object
        properties:
          cacheAuthorizedTTL: {default: 5m0s}
          cacheUnauthorizedTTL: {default: 30s}
  registryPullQPS: {default: 5}
  registryBurst: {default: 10}
  imagePullCredentialsVerificationPolicy: {flag: image-pull-credentials-verification-policy}
  preloadedImagesVerificationAllowlist: {flag: preloaded-images-verification-allowlist}
  eventRecordQPS: {default: 50}
  eventBurst: {default: 100}
  enableDebuggingHandlers: {default: true}
  enableContentionProfiling: {}
  healthzPort: {flag: healthz-port, zero: true}
  healthzBindAddress: {flag: healthz-bind-address}
  oomScoreAdj: {default: -999}
  clusterDomain: {flag: cluster-domain}
  clusterDNS: {flag: cluster-dns}
  streamingConnectionIdleTimeout: {default: 4h0m0s}
  nodeStatusUpdateFrequency: {flag: node-status-update-frequency}
  nodeStatusReportFrequency: {flag: node-status-report-frequency}
  nodeLeaseDurationSeconds: {flag: node-lease-duration-seconds}
  imageMinimumGCAge: {flag: minimum-image-ttl-duration}
  imageMaximumGCAge: {flag: image-maximum-gc-age}
  imageGCHighThresholdPercent: {flag: image-gc-high-threshold, zero: true}
  imageGCLowThresholdPercent: {flag: image-gc-low-threshold, zero: true}
  volumeStatsAggPeriod: {default: 1m0s}
  kubeletCgroups: {}
  systemCgroups: {}
  cgroupRoot: {flag: cgroup-root}
  cgroupsPerQOS: {flag: cgroups-per-qos}
  cgroupDriver: {flag: cgroup-driver}
  cpuManagerPolicy: {flag: cpu-manager-policy}
  singleProcessOOMKill: {}
  cpuManagerPolicyOptions: {flag: cpu-manager-policy-options, additionalProperties: {}}
  cpuManagerReconcilePeriod: {default: 10s}
  memoryManagerPolicy: {default: None}
  topologyManagerPolicy: {flag: topology-manager-policy}
  topologyManagerScope: {flag: topology-manager-scope}
  topologyManagerPolicyOptions: {flag: topology-manager-policy-options, additionalProperties: {}}
  qosReserved: {x-kubernetes-preserve-unknown-fields: true}
  runtimeRequestTimeout: {default: 2m0s}
  hairpinMode: {default: promiscuous-bridge}
  maxPods: {flag: max-pods}
  podCIDR: {flag: pod-cidr}
  podPidsLimit: {flag: pod-max-pids}
  resolvConf: {flag: resolv-conf}
  runOnce: {}
  cpuCFSQuota: {default: true}
  cpuCFSQuotaPeriod: {default: 100ms}
  nodeStatusMaxImages: {default: 50}
  maxOpenFiles: {default: 1000000}
  contentType: {default: application/vnd.kubernetes.protobuf}
  kubeAPIQPS: {default: 50}
  kubeAPIBurst: {default: 100}
  serializeImagePulls: {flag: serialize-image-pulls}
  maxParallelImagePulls: {}
  evictionHard: {flag: eviction-hard, zero: true, join: <, additionalProperties: {}}
  evictionSoft: {flag: eviction-soft, join: <, additionalProperties: {}}
  evictionSoftGracePeriod: {flag: eviction-soft-grace-period, additionalProperties: {}}
  evictionPressureTransitionPeriod: {flag: eviction-pressure-transition-period}
  evictionMaxPodGracePeriod: {flag: eviction-max-pod-grace-period}
  evictionMinimumReclaim: {flag: eviction-minimum-reclaim, additionalProperties: {}}
  mergeDefaultEvictionSettings: {}
  podsPerCore: {flag: pods-per-core}
  enableControllerAttachDetach: {default: true}
  protectKernelDefaults: {flag: protect-kernel-defaults}
  makeIPTablesUtilChains: {default: true}
  iptablesMasqueradeBit: {default: 14}
  iptablesDropBit: {default: 15}
  featureGates: {flag: feature-gates, additionalProperties: {}}
  failSwapOn: {flag: fail-swap-on}
  memorySwap:
    type: object
    properties:
      swapBehavior: {flag: memory-swap-behavior}
  containerLogMaxSize: {flag: container-log-max-size}
  containerLogMaxFiles: {flag: container-log-max-files}
  containerLogMaxWorkers: {default: 1}
  containerLogMonitorInterval: {default: 10s}
  configMapAndSecretChangeDetectionStrategy: {default: Watch}
  systemReserved: {flag: system-reserved, additionalProperties: {}}
  kubeReserved: {flag: kube-reserved, additionalProperties: {}}
  reservedSystemCPUs: {flag: reserved-cpus}
  showHiddenMetricsForVersion: {}
  systemReservedCgroup: {}
  kubeReservedCgroup: {}
  enforceNodeAllocatable: {default: [pods]}
  allowedUnsafeSysctls: {flag: allowed-unsafe-sysctls}
  volumePluginDir: {default: /usr/libexec/kubernetes/kubelet-plugins/volume/exec/}
  providerID: {flag: provider-id}
  kernelMemcgNotification: {}
  logging:
    type: object
    properties:
      flushFrequency: {default: 5s}
      format: {flag: logging-format}
      verbosity: {flag: v}
      vmodule: {}
      options:
        type: object
        properties:
          text:
            type: object
            properties:
              splitStream: {}
              infoBufferSize: {default: "0"}
          json:
            type: object
            properties:
              splitStream: {}
              infoBufferSize: {default: "0"}
  enableSystemLogHandler: {default: true}
  enableSystemLogQuery: {}
  shutdownGracePeriod: {flag: shutdown-grace-period}
  shutdownGracePeriodCriticalPods: {flag: shutdown-grace-period-critical-pods}
  shutdownGracePeriodByPodPriority:
    flag: shutdown-grace-period-by-pod-priority
    type: array
    items:
      type: object
      properties:
        priority: {type: integer, default: 0}
        shutdownGracePeriodSeconds: {type: integer, default: 0}
  crashLoopBackOff:
    type: object
    properties:
      maxContainerRestartPeriod: {default: 5m0s}
  reservedMemory: {x-kubernetes-preserve-unknown-fields: true}
  enableProfilingHandler: {default: true}
  enableDebugFlagsHandler: {default: true}
  seccompDefault: {flag: seccomp-default}
  memoryThrottlingFactor: {default: 0.9}
  memoryReservationPolicy: {default: None}
  registerWithTaints:
    flag: register-with-taints
    type: array
    items:
      type: object
      required: [key, effect]
      properties:
        key: {type: string}
        value: {type: string, default: ""}
        effect: {type: string}
        timeAdded: {}
  registerNode: {flag: register-node}
  tracing:
    type: object
    properties:
      endpoint: {}
      samplingRatePerMillion: {}
  localStorageCapacityIsolation: {default: true}
  containerRuntimeEndpoint: {flag: container-runtime-endpoint}
  imageServiceEndpoint: {flag: image-service-endpoint}
  failCgroupV1: {flag: fail-cgroupv1}
  userNamespaces:
    type: object
    properties:
      idsPerPod: {}
