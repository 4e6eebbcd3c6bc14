# The audit policy of `skiff up --profile=hardened`. The first rule that matches applies.
apiVersion: audit.k8s.io/v1
kind: Policy
omitStages: [RequestReceived]
omitManagedFields: true
rules:
# Health checks and heartbeats would push everything else out of the log.
- level: None
  nonResourceURLs: [/healthz*, /livez*, /readyz*]
- level: None
  userGroups: ['system:nodes']
  verbs: [get, update, patch]
  resources: [{group: coordination.k8s.io, resources: [leases]}]
- level: None
  users: ['system:apiserver', 'system:kube-controller-manager', 'system:kube-scheduler']
  verbs: [get, update, patch]
  resources: [{group: coordination.k8s.io, resources: [leases]}]
# Changes of permissions and admission, with their content.
- level: Request
  verbs: [create, update, patch, delete, deletecollection]
  resources: [{group: rbac.authorization.k8s.io}, {group: admissionregistration.k8s.io}]
# Everything else without bodies, which may contain Secrets and tokens.
- level: Metadata
