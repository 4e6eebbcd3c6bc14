"""Formats recorded RBAC usage: the missing rules, the smallest sufficient roles, and the unused rules. No I/O."""

import json
from collections import defaultdict
from collections.abc import Collection, Iterable
from typing import NamedTuple

#: A permission used in more namespaces than this goes into the ClusterRole: many suites create one for each test.
MAX_ROLE_NAMESPACES = 3


class Permission(NamedTuple):
    """One verb on one resource for one user, as `Cluster.permissions` returns it."""

    #: "allowed" or "denied" for a request; "granted" for a part of a role, and also "used" once it allowed a request.
    status: str
    user: str
    #: The namespace of the request or the RoleBinding; "" means cluster-wide.
    namespace: str
    #: Such as "ClusterRole operator"; "" for a request.
    role: str
    verb: str
    api_group: str
    #: Such as "pods" or "pods/status", or a non-resource URL such as "/metrics".
    resource: str
    #: The object's name if the rule has `resourceNames`, otherwise "".
    resource_name: str


def format_denials(permissions: Iterable[Permission]) -> str:
    """Returns the rules that would have allowed the denied requests, or "" if none was denied."""
    by_scope = defaultdict(list)
    for permission in permissions:
        if permission.status == "denied":
            by_scope[permission.user, permission.namespace].append(permission)
    lines = []
    for (user, namespace), denied in sorted(by_scope.items()):
        scope = f"in namespace {namespace}" if namespace else "cluster-wide"
        lines += [f"RBAC denied requests of {user}. Missing rules {scope}:", *_format_rules(denied)]
    return "\n".join(lines)


def format_report(permissions: Collection[Permission]) -> str:
    """Returns YAML with each user's smallest sufficient roles, and in comments the denied and the unused rules."""
    lines = []
    for user in sorted({permission.user for permission in permissions}):
        own = {permission for permission in permissions if permission.user == user}
        lines += [f"# {user}", "# The smallest roles that allow its successful requests:"]
        lines += _format_roles(user, {permission for permission in own if permission.status == "allowed"})
        lines += [f"# {line}" for line in (*format_denials(own).splitlines(), *_format_unused(own))]
    return "\n".join(lines) or "# No RBAC usage was recorded: run the operator as its ServiceAccount, not as admin."


def _format_roles(user: str, allowed: set[Permission]) -> list[str]:
    namespaces_by_permission = defaultdict(set)
    for permission in allowed:
        namespaces_by_permission[permission._replace(namespace="")].add(permission.namespace)
    by_namespace = defaultdict(list)
    for permission, namespaces in namespaces_by_permission.items():
        is_cluster_wide = "" in namespaces or len(namespaces) > MAX_ROLE_NAMESPACES
        for namespace in [""] if is_cluster_wide else namespaces:
            by_namespace[namespace].append(permission)
    lines = []
    for namespace, needed in sorted(by_namespace.items()):
        kind = "Role" if namespace else "ClusterRole"
        lines += ["---", "apiVersion: rbac.authorization.k8s.io/v1", f"kind: {kind}", "metadata:"]
        lines.append(f"  name: {json.dumps(user.rpartition(':')[2])}")
        if namespace:
            lines.append(f"  namespace: {json.dumps(namespace)}")
        lines += ["rules:", *_format_rules(needed)]
    return lines or ["# none"]


def _format_unused(permissions: set[Permission]) -> list[str]:
    """A role that is bound in several namespaces counts as one."""
    merged = {permission._replace(namespace="") for permission in permissions}
    by_heading = defaultdict(list)
    for permission in merged:
        if permission.status != "granted":
            continue
        if permission._replace(status="used") not in merged:
            by_heading[f"Granted by {permission.role}, but never used:"].append(permission)
        elif "*" in (permission.verb, permission.api_group, permission.resource):
            by_heading[f"Granted by {permission.role} with wildcards:"].append(permission)
    lines = [line for heading, unused in sorted(by_heading.items()) for line in (heading, *_format_rules(unused))]
    return lines or ["No granted rule is unused."]


def _format_rules(permissions: Iterable[Permission]) -> list[str]:
    """Returns PolicyRules as YAML list items, one line for each resource."""
    verbs_by_target = defaultdict(set)
    for permission in permissions:
        verbs_by_target[permission.api_group, permission.resource, permission.resource_name].add(permission.verb)
    lines = []
    for (group, resource, name), verbs in sorted(verbs_by_target.items()):
        rule = (
            {"nonResourceURLs": [resource]}
            if resource.startswith("/")
            else {"apiGroups": [group], "resources": [resource]}
        )
        if name:
            rule["resourceNames"] = [name]
        rule["verbs"] = sorted(verbs)
        lines.append("- {" + ", ".join(f"{key}: {json.dumps(value)}" for key, value in rule.items()) + "}")
    return lines
