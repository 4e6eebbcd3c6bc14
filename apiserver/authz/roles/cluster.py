"""The ClusterRoles of every cluster, in the notation of `role_notation.py`."""

from apiserver.authz.roles.role_notation import parse_roles
from kinds.rbac.rules import AccessRule

CLUSTER_ROLES = parse_roles("cluster.txt")


def bootstrap_role_rules(name: str) -> tuple[AccessRule, ...]:
    """Returns the rules of the bootstrap ClusterRole with this name."""
    return next(role.rules for role in CLUSTER_ROLES if role.name == name)
