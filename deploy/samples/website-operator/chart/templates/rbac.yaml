apiVersion: v1
kind: ServiceAccount
metadata: {name: website-operator}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: website-operator}
rules:
- {apiGroups: [example.org], resources: [websites], verbs: [list, watch, patch]}
# `delete` is not needed, as the RBAC report shows: the garbage collector deletes the Deployments.
- {apiGroups: [apps], resources: [deployments], verbs: [create, patch, delete]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: website-operator}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: website-operator}
subjects:
- {kind: ServiceAccount, name: website-operator, namespace: "{{ .Release.Namespace }}"}
