# Custom kinds in the shapes that operators, gateways, meshes, databases and CI systems write, each with objects.
# Of the definition only what differs is said: `schema` is the schema of `spec`, `status` that of `status`.
- kind: Route  # a gateway's: unions by rules, lists that are maps, enums with defaults, patterns of host names
  schema: &route
    type: object
    properties:
      parentRefs:
        type: array
        maxItems: 32
        items:
          type: object
          required: [name]
          properties:
            group: {type: string, default: gateway.example, maxLength: 253, pattern: '^$|^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$'}
            name: {type: string, minLength: 1, maxLength: 253}
            port: {type: integer, format: int32, minimum: 1, maximum: 65535}
            sectionName: {type: string, maxLength: 253}
        x-kubernetes-validations:
        - {rule: "self.all(p1, self.exists_one(p2, p1.name == p2.name && (!has(p1.port) && !has(p2.port) || has(p1.port) && has(p2.port) && p1.port == p2.port)))", message: parents must differ}
      hostnames: {type: array, maxItems: 16, items: {type: string, minLength: 1, maxLength: 253, pattern: '^(\*\.)?[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$'}}
      rules:
        type: array
        default: [{matches: [{path: {type: PathPrefix, value: /}}]}]
        minItems: 1
        maxItems: 16
        items:
          type: object
          properties:
            matches:
              type: array
              maxItems: 8
              items:
                type: object
                properties:
                  path:
                    type: object
                    default: {type: PathPrefix, value: /}
                    properties:
                      type: {type: string, enum: [Exact, PathPrefix, RegularExpression], default: PathPrefix}
                      value: {type: string, maxLength: 1024, default: /}
                    x-kubernetes-validations:
                    - {rule: "(self.type in ['Exact','PathPrefix']) ? self.value.startsWith('/') : true", message: value must be an absolute path}
                    - {rule: "!self.value.contains('//')", messageExpression: "'no // in ' + self.value", reason: FieldValueForbidden, fieldPath: .value}
            timeout: {type: string, pattern: '^([0-9]{1,5}(h|m|s|ms)){1,4}$'}
          x-kubernetes-validations:
          - {rule: "!has(self.timeout) || duration(self.timeout) <= duration('1h')", message: at most an hour}
  columns: [{name: Hostnames, type: string, jsonPath: .spec.hostnames}, {name: Age, type: date, jsonPath: .metadata.creationTimestamp}]
  objects:
  - {parentRefs: [{name: gw}], hostnames: [a.example.org], rules: [{matches: [{path: {value: /a}}], timeout: 10s}]}
  - {}
  - {parentRefs: [{name: gw}, {name: gw}]}
  - {rules: [{matches: [{path: {value: a//b}}]}]}
  - {rules: [{timeout: 2h}, {matches: [{path: {type: Nope}}], timeout: 10x}]}
  - {rules: []}
  - {hostnames: [UPPER, "*", 5]}
- kind: Mesh  # a mesh's: oneOf and not around structural fields, open parts, wrong cases of names
  schema:
    type: object
    oneOf:
    - not: {anyOf: [{required: [exact]}, {required: [prefix]}]}
    - required: [exact]
    - required: [prefix]
    properties:
      exact: {type: string}
      prefix: {type: string}
      hosts: {type: array, items: {type: string}}
      http: {type: array, items: {type: object, x-kubernetes-preserve-unknown-fields: true, properties: {weight: {type: integer, format: int32}}}}
      config: {type: object, x-kubernetes-preserve-unknown-fields: true}
      ports: {type: object, additionalProperties: {type: integer, maximum: 4294967295, minimum: 0}}
      timeout: {type: string, x-kubernetes-validations: [{rule: "duration(self) >= duration('1ms')", message: must be a duration of 1ms or more}]}
  objects:
  - {exact: a, hosts: [b], http: [{weight: 3, other: {deep: [1, {x: y}]}}], config: {anything: [1, "2", null]}, ports: {a: 80}}
  - {exact: a, prefix: b}
  - {unknown: 1, timeout: 0s}
  - {ports: {a: -1, b: x}, http: [{weight: 1.5}]}
- kind: Certificate  # a certificate controller's: many optional strings, enums, conditions as a map, required parts
  schema:
    type: object
    required: [issuerRef, secretName]
    properties:
      commonName: {type: string}
      dnsNames: {type: array, items: {type: string}}
      duration: {type: string}
      isCA: {type: boolean}
      issuerRef: {type: object, required: [name], properties: {name: {type: string}, kind: {type: string}, group: {type: string}}}
      privateKey: {type: object, properties: {algorithm: {type: string, enum: [RSA, ECDSA, Ed25519]}, size: {type: integer}, rotationPolicy: {type: string, enum: [Never, Always]}}}
      revisionHistoryLimit: {type: integer, format: int32, minimum: 1}
      secretName: {type: string}
      usages: {type: array, items: {type: string, enum: [signing, digital signature, any]}}
  status:
    type: object
    properties:
      conditions:
        type: array
        x-kubernetes-list-type: map
        x-kubernetes-list-map-keys: [type]
        items: {type: object, required: [status, type], properties: {lastTransitionTime: {type: string, format: date-time}, message: {type: string}, observedGeneration: {type: integer, format: int64}, reason: {type: string}, status: {type: string, enum: ["True", "False", Unknown]}, type: {type: string}}}
      notAfter: {type: string, format: date-time}
  columns: [{name: Ready, type: string, jsonPath: '.status.conditions[?(@.type=="Ready")].status'}, {name: Secret, type: string, jsonPath: .spec.secretName}, {name: Issuer, type: string, jsonPath: .spec.issuerRef.name, priority: 1}]
  objects:
  - {secretName: s, issuerRef: {name: i}, dnsNames: [a], usages: [signing], privateKey: {algorithm: RSA, size: 2048}}
  - {secretName: s}
  - {secretName: s, issuerRef: {}, usages: [nope], privateKey: {algorithm: X, size: "2"}, revisionHistoryLimit: 0}
- kind: Database  # a database operator's: quantities, embedded pod parts, scale, defaults deep inside, immutable fields
  scale: {specReplicasPath: .spec.instances, statusReplicasPath: .status.instances, labelSelectorPath: .status.selector}
  schema:
    type: object
    required: [instances]
    properties:
      instances: {type: integer, minimum: 1, default: 1}
      image: {type: string}
      storage:
        type: object
        properties: {size: {type: string}, resizeInUse: {type: boolean, default: true}, class: {type: string, x-kubernetes-validations: [{rule: self == oldSelf, message: class is immutable}]}}
      resources:
        type: object
        properties:
          limits: &amounts {type: object, additionalProperties: {anyOf: [{type: integer}, {type: string}], pattern: '^(\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))(([KMGTPE]i)|[numkMGTPE]|([eE](\+|-)?(([0-9]+(\.[0-9]*)?)|(\.[0-9]+))))?$', x-kubernetes-int-or-string: true}}
          requests: *amounts
      postgresql: {type: object, properties: {parameters: {type: object, additionalProperties: {type: string}}, shared_preload_libraries: {type: array, items: {type: string}}}}
      bootstrap: {type: object, minProperties: 0, maxProperties: 1, properties: {initdb: {type: object, properties: {encoding: {type: string}}}, recovery: {type: object, properties: {source: {type: string}}}}}
      tolerations: {type: array, x-kubernetes-list-type: atomic, items: {type: object, properties: {key: {type: string}, tolerationSeconds: {type: integer, format: int64}}}}
      ports: {type: array, x-kubernetes-list-type: map, x-kubernetes-list-map-keys: [port, protocol], items: {type: object, required: [port], properties: {port: {type: integer, format: int32}, protocol: {type: string, default: TCP}, name: {type: string}}}}
      names: {type: array, x-kubernetes-list-type: set, items: {type: string}}
  status: {type: object, properties: {instances: {type: integer}, selector: {type: string}}}
  columns: [{name: Instances, type: integer, jsonPath: .spec.instances, description: number of them}, {name: Big, type: boolean, jsonPath: .spec.storage.resizeInUse}, {name: Limits, type: string, jsonPath: .spec.resources.limits}]
  objects:
  - {instances: 3, storage: {size: 1Gi, class: fast}, resources: {limits: {cpu: 1, memory: 1Gi}}, ports: [{port: 1}, {port: 1, protocol: UDP}], names: [a, b]}
  - {storage: {size: 1Gi, class: slow}}
  - {instances: 0, bootstrap: {initdb: {}, recovery: {}}, ports: [{port: 1}, {port: 1}], names: [a, a]}
  - {resources: {limits: {cpu: 1x, memory: true}}}
  - {instances: null, storage: null}
- kind: Pipeline  # a CI system's: free-form parameters and embedded objects
  schema:
    type: object
    properties:
      description: {type: string}
      params: {type: array, x-kubernetes-list-type: atomic, items: {type: object, required: [name], properties: {name: {type: string}, type: {type: string}, default: {x-kubernetes-preserve-unknown-fields: true}}}}
      template: {type: object, x-kubernetes-embedded-resource: true, x-kubernetes-preserve-unknown-fields: true}
      tasks: {type: array, items: {type: object, properties: {name: {type: string}, when: {type: array, items: {type: object, properties: {input: {type: string}, operator: {type: string}, values: {type: array, items: {type: string}}}}}, runAfter: {type: array, items: {type: string}}}}}
  objects:
  - {params: [{name: a, default: [1, 2]}, {name: b, default: {x: 1}}, {name: c, default: s}], tasks: [{name: t, runAfter: [u]}]}
  - {template: {apiVersion: v1, kind: Pod, metadata: {name: x, labels: {a: b}, nope: 1}, spec: {any: thing}}}
  - {template: {kind: Pod, spec: {}}}
  - {template: {apiVersion: a/b/c, kind: "", metadata: {name: A_B, labels: {a: 5}}}}
- kind: Policy  # a policy engine's: everything open
  scope: Cluster
  open: true
  schema: {type: object, x-kubernetes-preserve-unknown-fields: true}
  objects:
  - {rules: [{match: {any: [{resources: {kinds: [Pod]}}]}, validate: {pattern: {"=(spec)": {x: 1.5, y: 1e3}}}}]}
  - {a: null, b: {c: null}}
- kind: Scaler  # an autoscaler's: formats and numbers
  schema:
    type: object
    properties:
      at: {type: string, format: date-time}
      day: {type: string, format: date}
      address: {type: string, format: ipv4}
      blob: {type: string, format: byte}
      cron: {type: string, minLength: 9}
      factor: {type: number, format: double, exclusiveMinimum: true, minimum: 0}
      half: {type: number, multipleOf: 0.5}
      link: {type: string, format: uri}
      mail: {type: string, format: email}
      max: {type: integer, format: int32, maximum: 100}
      maybe: {type: string, nullable: true, default: x}
      none: {type: object, nullable: true, properties: {a: {type: string, default: b}}}
      percent: {x-kubernetes-int-or-string: true}
      uid: {type: string, format: uuid}
      wait: {type: string, format: duration}
  objects:
  - {at: "2026-01-01T00:00:00Z", day: "2026-01-01", address: 192.0.2.1, factor: 0.5, half: 1.5, max: 3, maybe: null, none: null, percent: 30%, wait: 5m}
  - {at: yesterday, day: 2026-1-1, address: 192.0.2, factor: 0, half: 1.3, max: 101, percent: true, wait: 5 minutes, uid: x, mail: x}
  - {max: 1.5, factor: 3, none: {}, percent: 5}
  - {max: "3", maybe: 5}
- kind: Old  # two versions, one of them deprecated, with warnings and selectable fields
  schema: {type: object, properties: {color: {type: string}, size: {type: integer}, active: {type: boolean}}}
  selectable: [{jsonPath: .spec.color}, {jsonPath: .spec.size}, {jsonPath: .spec.active}]
  deprecated: true
  objects:
  - {color: red, size: 3, active: true}
  - {color: blue}
  - {color: 5}
