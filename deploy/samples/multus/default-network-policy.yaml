# Keeps pods on the pod network, where NetworkPolicies apply. Namespace isolation is only for additional networks.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: multus-default-network
spec:
  matchConstraints:
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [CREATE, UPDATE]
        resources: [pods]
  validations:
    - expression: "!has(object.metadata.annotations) || !('v1.multus-cni.io/default-network' in object.metadata.annotations)"
      message: pods must not replace their default network; use the annotation k8s.v1.cni.cncf.io/networks
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: multus-default-network
spec:
  policyName: multus-default-network
  validationActions: [Deny]
