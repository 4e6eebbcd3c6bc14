"""API objects that every cluster starts with: RBAC, the DNS Service, classes and CRDs."""
