"""The bootstrap controller roles, the Roles of system namespaces, and all bootstrap bindings.

Each controller role is bound to the ServiceAccount of the same name in kube-system.
"""

from apiserver.authz.roles.table import Binding, parse, parse_bindings

NAMESPACE_ROLES = parse("namespaces.txt")
CONTROLLER_ROLES = parse("controllers.txt")
BINDINGS = parse_bindings("bindings.txt") + tuple(
    Binding(role.name, (f"account:kube-system/{role.name.removeprefix('system:controller:')}",))
    for role in CONTROLLER_ROLES
)
