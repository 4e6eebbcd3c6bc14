# Objects by name for cases/gates.py. Each is created; with `patch` it is then patched, perhaps through `subresource`.
dropped-fields:
  resource: v1 pods
  spec:
    hostnameOverride: host
    os: {name: linux}
    volumes: [{name: image, image: {reference: i}}, {name: files, emptyDir: {}}]
    initContainers: [{name: init, image: i, restartPolicy: Never}, {name: sidecar, image: i, restartPolicy: Always}]
    containers:
    - name: c
      image: i
      restartPolicy: Never
      restartPolicyRules: [{action: RestartAllContainers, exitCodes: {operator: In, values: [1]}}]
      lifecycle: {stopSignal: SIGHUP}
      volumeMounts: [{name: image, mountPath: /image}]
unknown-fields:
  resource: v1 pods
  spec: {containers: &containers [{name: c, image: i}], schedulingGroup: {podGroupName: g}, evictionResponders: []}
env-file:
  resource: v1 pods
  spec:
    volumes: [{name: files, emptyDir: {}}]
    containers: [{name: c, image: i, env: [{name: A, valueFrom: {fileKeyRef: {volumeName: files, path: p, key: A}}}]}]
projections:
  resource: v1 pods
  spec:
    containers: *containers
    volumes:
    - name: v
      projected:
        sources:
        - clusterTrustBundle: {name: b, path: b}
        - podCertificate: {signerName: example.com/s, keyType: ED25519, credentialBundlePath: c}
selinux:
  resource: v1 pods
  spec: {containers: *containers, securityContext: {seLinuxChangePolicy: MountOption}}
leading-zeros:
  resource: v1 pods
  spec: {containers: *containers, hostAliases: [{ip: 010.0.0.1, hostnames: [a]}]}
init-resize-policy:
  resource: v1 pods
  spec:
    containers: *containers
    initContainers: [{name: init, image: i, resizePolicy: [{resourceName: cpu, restartPolicy: RestartContainer}]}]
init-resize:
  resource: v1 pods
  spec: {containers: *containers, initContainers: [{name: init, image: i, resources: &small {requests: {cpu: '1'}}}]}
  subresource: /resize
  patch: {spec: {initContainers: [{name: init, resources: &large {requests: {cpu: '2'}}}]}}
pod-resize:
  resource: v1 pods
  spec: {containers: *containers, resources: *small}
  subresource: /resize
  patch: {spec: {resources: *large}}
claims:
  resource: v1 pods
  spec:
    resourceClaims: [{name: gpu, resourceClaimName: gpu}]
    containers: [{name: c, image: i, resources: {<<: *small, claims: [{name: gpu}]}}]
  subresource: /resize
  patch: {spec: {containers: [{name: c, resources: *large}]}}
suspended-resources:
  resource: batch/v1 jobs
  spec: &suspended {suspend: true, template: {spec: {restartPolicy: Never, containers: *containers}}}
  patch: {spec: {template: {spec: {containers: [{name: c, resources: *large}]}}}}
suspended-directives:
  resource: batch/v1 jobs
  spec: *suspended
  patch: {spec: {template: {metadata: {annotations: {a: b}}, spec: {nodeSelector: {a: b}}}}}
terminating-replicas:
  resource: apps/v1 deployments
  spec: &workload {selector: {matchLabels: {a: b}}, template: {metadata: {labels: {a: b}}, spec: {containers: *containers}}}
  subresource: /status
  patch: {status: {replicas: 1, terminatingReplicas: 1}}
max-unavailable:
  resource: apps/v1 statefulsets
  spec: {<<: *workload, updateStrategy: {rollingUpdate: {maxUnavailable: 2}}}
1st:
  resource: v1 services
  spec: {clusterIP: None}
backend-name:
  resource: networking.k8s.io/v1 ingresses
  spec: {defaultBackend: {service: {name: 1st, port: {number: 80}}}}
host-bits:
  resource: networking.k8s.io/v1 networkpolicies
  spec: {ingress: [{from: [{ipBlock: {cidr: 10.0.0.1/24}}]}]}
tolerance:
  resource: autoscaling/v2 horizontalpodautoscalers
  spec:
    scaleTargetRef: &target {apiVersion: apps/v1, kind: Deployment, name: d}
    maxReplicas: 2
    behavior: {scaleUp: {tolerance: '0.05'}}
scale-to-zero:
  resource: autoscaling/v2 horizontalpodautoscalers
  spec: {scaleTargetRef: *target, minReplicas: 0, maxReplicas: 2}
driver:
  resource: storage.k8s.io/v1 csidrivers
  spec: {nodeAllocatableUpdatePeriodSeconds: 60, preventPodSchedulingIfMissing: true}
extended-resource:
  resource: resource.k8s.io/v1 deviceclasses
  spec: {extendedResourceName: example.com/gpu}
devices:
  resource: resource.k8s.io/v1 resourceslices
  spec:
    driver: example.com
    nodeName: n1
    pool: {name: p, generation: 1, resourceSliceCount: 1}
    devices: [{name: d, allowMultipleAllocations: true, bindsToNode: true, taints: [{key: k, effect: NoSchedule}]}]
cel-lists:
  resource: admissionregistration.k8s.io/v1 validatingadmissionpolicies
  spec:
    matchConstraints: {resourceRules: [{apiGroups: [''], apiVersions: [v1], operations: [CREATE], resources: [pods]}]}
    validations: [{expression: '[2, 1].sort() == [1, 2]'}]
