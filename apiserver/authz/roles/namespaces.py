"""The bootstrap controller roles, the Roles of system namespaces, and all bootstrap bindings.

Each controller role is bound to the ServiceAccount of the same name in kube-system.
"""

from apiserver.authz.roles.role_notation import Binding, parse_bindings, parse_roles

NAMESPACE_ROLES = parse_roles("namespaces.txt")
CONTROLLER_ROLES = parse_roles("controllers.txt")
BINDINGS = parse_bindings("bindings.txt") + tuple(
    Binding(role.name, (f"account:kube-system/{role.name.removeprefix('system:controller:')}",))
    for role in CONTROLLER_ROLES
)
