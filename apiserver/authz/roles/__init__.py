"""The bootstrap RBAC policy: default ClusterRoles, controller roles and namespaced Roles, as text tables."""
