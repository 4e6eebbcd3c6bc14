"""Explains why the API denies a pod's requests, and checks role bindings."""

import re
from typing import NamedTuple

from apimachinery import Obj
from diagnostics.why.container import Container
from diagnostics.why.evidence import Evidence
from diagnostics.why.messages import check_reference
from diagnostics.why.model import Finding, as_list, likely
from diagnostics.why.objects import field, name_of, namespace_of
from diagnostics.why.text import join

_FORBIDDEN = re.compile(
    r'"system:serviceaccount:([^:"]+):([^"]+)" cannot (\w+) resource "([^"]+)" in API group "([^"]*)"'
    r'(?: in the namespace "([^"]+)")?'
)
_TOKEN_DIRECTORY = "/var/run/secrets/kubernetes.io/serviceaccount"


class Request(NamedTuple):
    account_namespace: str
    account: str
    verb: str
    resource: str
    group: str
    #: "" at the cluster scope.
    namespace: str


def api_error(container: Container, line: str) -> Finding | None:
    """Explains a log line about a denied API request or a missing ServiceAccount token."""
    if re.search("kubernetes.io/serviceaccount|Service token file", line) and not container.mount_of(_TOKEN_DIRECTORY):
        cause = f"{container} has no ServiceAccount token, because automountServiceAccountToken is false"
        return Finding(cause, f"set automountServiceAccountToken: true in {container.owner}")
    if match := _FORBIDDEN.search(line.replace("\\", "")):
        return _denied(Request(*match.groups("")), container)
    if "403" in line and re.search("kubernetes.default|KUBERNETES_SERVICE_HOST", " ".join([line, *container.argv])):
        account = field(container.pod, "spec.serviceAccountName")
        cause = f"RBAC does not allow the API request of ServiceAccount {account} (403 Forbidden)"
        return likely(cause, "bind a Role with that permission to the ServiceAccount")
    return None


def _denied(request: Request, container: Container) -> Finding | None:
    evidence = container.evidence
    bindings = list(evidence.objects("ClusterRoleBinding") or ())
    for namespace in sorted({request.namespace, request.account_namespace} - {""}):
        bindings += evidence.objects("RoleBinding", namespace) or ()
    reasons = [reason for binding in bindings if (reason := _shortfall(binding, request, evidence))]
    resource = f"{request.resource}.{request.group}".rstrip(".")
    if reasons and min(reasons)[0] == 0:
        return None  # the permission was granted after the error
    scope = f"in namespace {request.namespace}" if request.namespace else "cluster-wide"
    cause = f"RBAC does not allow ServiceAccount {request.account} to {request.verb} {resource} {scope}"
    role = "Role" if request.namespace else "ClusterRole"
    fix = f"give the pod's ServiceAccount a {role} with that verb, resource and API group, by a {role}Binding"
    return Finding(f"{cause}: {min(reasons)[1]}" if reasons else cause, fix)


def _shortfall(binding: Obj, request: Request, evidence: Evidence) -> tuple[int, str] | None:
    """Says why a binding does not grant a request, with a distance: 0 if it does. None if the binding is unrelated."""
    subjects = field(binding, "subjects", ())
    named = [subject for subject in subjects if subject["name"] == request.account]
    namespace = namespace_of(binding)
    accounts = [
        subject["name"]
        for subject in subjects
        if subject["kind"] == "ServiceAccount" and subject.get("namespace", namespace) == request.account_namespace
    ]
    if not named and not accounts:
        return None
    title = f"{binding['kind']} {name_of(binding)}"
    kind, name = binding["roleRef"]["kind"], binding["roleRef"]["name"]
    location = (kind, namespace if kind == "Role" else "", name)
    is_bound = request.account in accounts
    if evidence.is_missing(*location):
        return (2, f"{title} refers to {kind} {name}, which does not exist") if is_bound else None
    needed = {"verbs": request.verb, "apiGroups": request.group, "resources": request.resource}
    gaps = [
        [f"{key} {rule.get(key, [])}" for key, value in needed.items() if not {value, "*"} & set(rule.get(key, ()))]
        + ([f"resourceNames {rule['resourceNames']}"] if rule.get("resourceNames") else [])
        for rule in field(evidence.get(*location), "rules", ())
    ]
    if not gaps or all(gaps):
        nearest = min(gaps, key=lambda gap: (len(gap), "resources " in str(gap)), default=None)
        return (3, f"the nearest rule of {kind} {name} has {join(nearest)}") if is_bound and nearest else None
    if not is_bound and named:
        subject = named[0]
        return 2, f"{title} names the {subject['kind']} of that name in namespace {subject.get('namespace', '(none)')}"
    if not is_bound:
        return 4, f"{title} grants that to {join(accounts)}, which is not the pod's serviceAccountName"
    if namespace and namespace != request.namespace:
        return 1, f"{title} grants that only in namespace {namespace}"
    return 0, ""


def check_binding(binding: Obj, evidence: Evidence) -> list[Finding]:
    """Checks that the role and the ServiceAccounts of a RoleBinding or ClusterRoleBinding exist."""
    role = binding["roleRef"]
    references = [(role["kind"], namespace_of(binding) if role["kind"] == "Role" else "", role["name"])]
    if evidence.is_target(binding):  # default bindings name accounts that are created on demand
        for subject in field(binding, "subjects", ()):
            if subject["kind"] == "ServiceAccount":
                references.append(
                    ("ServiceAccount", subject.get("namespace") or namespace_of(binding), subject["name"])
                )
    return as_list(*(check_reference(*location, binding, evidence) for location in references))
