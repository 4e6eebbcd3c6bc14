# For upstream's scheduler. The extender adds up to 30 points, and each plugin has 100 times its usual weight: so the
# extender only decides between equal nodes.
apiVersion: kubescheduler.config.k8s.io/v1
kind: KubeSchedulerConfiguration
clientConnection: {kubeconfig: "%s", qps: 5000, burst: 5000}
extenders: [{urlPrefix: "http://127.0.0.1:%d", prioritizeVerb: score, weight: 1, nodeCacheCapable: true}]
profiles:
- plugins:
    multiPoint:
      enabled:
      - {name: DynamicResources, weight: 200}
      - {name: ImageLocality, weight: 100}
      - {name: InterPodAffinity, weight: 200}
      - {name: NodeAffinity, weight: 200}
      - {name: NodeResourcesBalancedAllocation, weight: 100}
      - {name: NodeResourcesFit, weight: 100}
      - {name: PodTopologySpread, weight: 200}
      - {name: TaintToleration, weight: 300}
      - {name: VolumeBinding, weight: 100}
