"""The ClusterRoles of every cluster, in the notation of `table.py`."""

from apiserver.authz.roles.table import parse
from kinds.rbac.rules import AccessRule

CLUSTER_ROLES = parse("cluster.txt")


def bootstrap_role_rules(name: str) -> tuple[AccessRule, ...]:
    """Returns the rules of the bootstrap ClusterRole with this name."""
    return next(role.rules for role in CLUSTER_ROLES if role.name == name)
