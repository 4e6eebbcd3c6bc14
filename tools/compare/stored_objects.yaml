# Input of `tools/compare/stored.py`, in addition to one full object of each kind from objects.yaml.

# Created through upstream's API, as [collection, object].
created:
- - &crds /apis/apiextensions.k8s.io/v1/customresourcedefinitions
  - metadata: {name: widgets.example.com}
    spec:
      group: example.com
      scope: Namespaced
      names: {plural: widgets, kind: Widget}
      versions:
      - &v1
        name: v1
        served: true
        storage: true
        subresources: {status: {}, scale: {specReplicasPath: .spec.size, statusReplicasPath: .status.size}}
        additionalPrinterColumns: [{name: Size, type: integer, jsonPath: .spec.size}]
        selectableFields: [{jsonPath: .spec.colour}]
        schema:
          openAPIV3Schema:
            type: object
            properties:
              spec:
                type: object
                properties:
                  size: {type: integer, minimum: 0, x-kubernetes-validations: [{rule: self < 10}]}
                  colour: {type: string, default: red}
              status: {type: object, x-kubernetes-preserve-unknown-fields: true}
- - *crds
  - metadata: {name: gadgets.example.com}
    spec:
      group: example.com
      scope: Cluster
      names: {plural: gadgets, kind: Gadget}
      conversion:
        strategy: Webhook
        webhook: {conversionReviewVersions: [v1], clientConfig: {service: {namespace: compare, name: convert}}}
      versions:
      - *v1
      - <<: *v1
        name: v2
        storage: false
        selectableFields: []
        additionalPrinterColumns: [{name: Length, type: integer, jsonPath: .spec.length}]
        schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
- - /apis/example.com/v1/namespaces/compare/widgets
  - {apiVersion: example.com/v1, kind: Widget, metadata: {name: first}, spec: {size: 3}}
- - /apis/apps/v1/namespaces/compare/statefulsets
  - metadata: {name: database}
    spec:
      selector: &selector {matchLabels: {app: db}}
      template: &template {metadata: {labels: {app: db}}, spec: {containers: [{name: db, image: "db:1"}]}}
      volumeClaimTemplates:
      - {metadata: {name: data}, spec: &claim {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}

# Put into etcd directly, as earlier releases left them: in old versions, or without fields that have defaults today.
earlier:
- apiVersion: apiextensions.k8s.io/v1beta1
  kind: CustomResourceDefinition
  metadata: {name: relics.example.com}
  spec: {group: example.com, version: v1, names: {plural: relics, kind: Relic}}
- apiVersion: networking.k8s.io/v1beta1
  kind: Ingress
  spec:
    backend: {serviceName: fallback, servicePort: http}
    rules: [{host: example.com, http: {paths: [{path: /, backend: {serviceName: web, servicePort: 80}}]}}]
- {apiVersion: policy/v1beta1, kind: PodDisruptionBudget, spec: {minAvailable: 1, selector: {}}}
- apiVersion: autoscaling/v1
  kind: HorizontalPodAutoscaler
  metadata:
    annotations:
      autoscaling.alpha.kubernetes.io/metrics: '[{"type":"Resource","resource":{"name":"memory","targetAverageUtilization":70}}]'
  spec: {scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: web}, maxReplicas: 4, targetCPUUtilizationPercentage: 50}
- apiVersion: batch/v1beta1
  kind: CronJob
  spec: {schedule: "@daily", jobTemplate: {spec: {template: {spec: {restartPolicy: Never, containers: [{name: a, image: a}]}}}}}
- apiVersion: discovery.k8s.io/v1beta1
  kind: EndpointSlice
  addressType: IPv4
  endpoints: [{addresses: [10.1.1.1], nodeName: a, topology: {kubernetes.io/hostname: a, topology.kubernetes.io/zone: z, rack: r}}]
- apiVersion: flowcontrol.apiserver.k8s.io/v1beta2
  kind: PriorityLevelConfiguration
  spec: {type: Limited, limited: {assuredConcurrencyShares: 7, limitResponse: {type: Reject}}}
- apiVersion: flowcontrol.apiserver.k8s.io/v1beta3
  kind: PriorityLevelConfiguration
  metadata: {annotations: {flowcontrol.k8s.io/v1beta3-preserve-zero-concurrency-shares: ""}}
  spec: {type: Limited, limited: {nominalConcurrencyShares: 0, limitResponse: {type: Reject}}}
- apiVersion: admissionregistration.k8s.io/v1beta1
  kind: MutatingWebhookConfiguration
  webhooks: [{name: hook.example.com, clientConfig: {url: "https://127.0.0.1:1/"}}]
- apiVersion: extensions/v1beta1
  kind: DaemonSet
  spec: {selector: *selector, template: *template, templateGeneration: 4, updateStrategy: {type: OnDelete}}
- {apiVersion: extensions/v1beta1, kind: Deployment, spec: {selector: *selector, template: *template, strategy: {type: Recreate}}}
- apiVersion: resource.k8s.io/v1beta1
  kind: ResourceClaim
  spec: {devices: {requests: [{name: gpu, deviceClassName: gpu, allocationMode: ExactCount, count: 2}]}}
- {apiVersion: apps/v1, kind: StatefulSet, spec: {selector: *selector, template: *template}}
- {apiVersion: v1, kind: Service, spec: {clusterIP: 10.96.0.77, ports: [{port: 80}]}}
- {apiVersion: v1, kind: Service, spec: {clusterIP: None}}
- {apiVersion: v1, kind: PersistentVolumeClaim, spec: {<<: *claim, dataSource: {kind: PersistentVolumeClaim, name: a}}}
- {apiVersion: v1, kind: Namespace}
