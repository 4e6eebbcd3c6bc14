# The schema of KubeProxyConfiguration. `serving/config_file.py` explains the format.
apiVersion: kubeproxy.config.k8s.io/v1alpha1
kind: KubeProxyConfiguration
properties:
  featureGates: {flag: feature-gates, additionalProperties: {}}
  clientConnection:
    type: object
    properties:
      kubeconfig: {flag: kubeconfig}
      acceptContentTypes: {}
      contentType: {default: application/vnd.kubernetes.protobuf}
      qps: {default: 5}
      burst: {default: 10}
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
  hostnameOverride: {flag: hostname-override}
  bindAddress: {default: 0.0.0.0}
  healthzBindAddress: {flag: healthz-bind-address}
  metricsBindAddress: {flag: metrics-bind-address}
  bindAddressHardFail: {}
  enableProfiling: {}
  showHiddenMetricsForVersion: {}
  mode: {flag: proxy-mode}
  iptables:
    type: object
    properties:
      masqueradeBit: {default: 14}
      masqueradeAll: {}
      localhostNodePorts: {default: true}
      syncPeriod: {default: 30s}
      minSyncPeriod: {default: 1s}
  ipvs:
    type: object
    properties:
      syncPeriod: {default: 30s}
      minSyncPeriod: {}
      scheduler: {}
      excludeCIDRs: {x-kubernetes-preserve-unknown-fields: true}
      strictARP: {}
      tcpTimeout: {}
      tcpFinTimeout: {}
      udpTimeout: {}
  nftables:
    type: object
    properties:
      masqueradeBit: {default: 14}
      masqueradeAll: {flag: masquerade-all}
      syncPeriod: {default: 30s}
      minSyncPeriod: {flag: nftables-min-sync-period}
  winkernel:
    type: object
    properties:
      networkName: {}
      sourceVip: {}
      enableDSR: {}
      rootHnsEndpointName: {}
      forwardHealthCheckVip: {}
  detectLocalMode: {}
  detectLocal:
    type: object
    properties:
      bridgeInterface: {}
      interfaceNamePrefix: {}
  clusterCIDR: {flag: cluster-cidr}
  nodePortAddresses: {flag: nodeport-addresses}
  oomScoreAdj: {default: -999}
  conntrack:
    type: object
    properties:
      maxPerCore: {default: 32768}
      min: {default: 131072}
      tcpEstablishedTimeout: {default: 24h0m0s}
      tcpCloseWaitTimeout: {default: 1h0m0s}
      tcpBeLiberal: {}
      udpTimeout: {}
      udpStreamTimeout: {}
  configSyncPeriod: {default: 15m0s}
  portRange: {}
  windowsRunAsService: {}
