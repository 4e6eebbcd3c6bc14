"""Explains why the node authorizer has not allowed a request, with upstream's messages. It decides nothing."""

from apiserver.interfaces import AuthorizationAttributes

_READ_VERBS = ("get", "list", "watch")
_OBJECT_VERBS = ("get", "create", "update", "patch", "delete")


def denial_reason(node: str, request: AuthorizationAttributes) -> str:
    """Returns the reason for a request of `node` that was not allowed; "" if only static rules apply to it."""
    if not node:
        return f'unknown node for user "{request.user.name}"'
    checks = _core_checks(node, request) if request.group == "" else _group_checks(request)
    if checks is None:
        return ""
    for has_failed, reason in checks:
        if has_failed:
            return reason
    return f"no relationship found between node '{node}' and this object" if request.name else "No Object name found"


def _get_checks(request: AuthorizationAttributes) -> list[tuple[object, str]]:
    return [
        (request.verb != "get", "can only get individual resources of this type"),
        (request.subresource, "cannot get subresource"),
    ]


def _core_checks(node: str, request: AuthorizationAttributes) -> list[tuple[object, str]] | None:
    """Returns (has failed, reason) pairs for a resource of the core group, in upstream's order."""
    verb = request.verb
    subresource = request.subresource
    match request.resource:
        case "serviceaccounts" if verb != "get" or subresource:
            return [
                (verb != "create" or not request.name, "can only create tokens for individual service accounts"),
                (subresource != "token", "can only create token subresource of serviceaccount"),
            ]
        case "secrets" | "configmaps" | "serviceaccounts":
            return [
                (verb not in _READ_VERBS, "can only read resources of this type"),
                (subresource, "cannot read subresource"),
                (not request.namespace, "can only read namespaced object of this type"),
            ]
        case "persistentvolumeclaims" if subresource == "status":
            return [(verb not in ("update", "patch"), "can only get/update/patch this type")]
        case "persistentvolumeclaims" | "persistentvolumes":
            return _get_checks(request)
        case "nodes" if verb in _READ_VERBS and not subresource:
            target = f"'{request.name}'" if request.name else "all nodes"
            return [(True, f"node '{node}' cannot read {target}, only its own Node object")]
        case "pods" if verb in _READ_VERBS and not subresource:
            return [(verb != "get" and not request.name, "can only list/watch pods with spec.nodeName field selector")]
    return None


def _group_checks(request: AuthorizationAttributes) -> list[tuple[object, str]] | None:
    """Returns (has failed, reason) pairs for a resource of a named group, in upstream's order."""
    verb = request.verb
    match request.group, request.resource:
        case ("resource.k8s.io", "resourceclaims") | ("storage.k8s.io", "volumeattachments"):
            return _get_checks(request)
        case "coordination.k8s.io", "leases":
            namespace = "kube-node-lease"
            return [
                (verb not in _OBJECT_VERBS, "can only get, create, update, patch, or delete a node lease"),
                (request.namespace != namespace, f'can only access leases in the "{namespace}" system namespace'),
                (True, "can only access node lease with the same name as the requesting node"),
            ]
        case "storage.k8s.io", "csinodes":
            return [
                (verb not in _OBJECT_VERBS, "can only get, create, update, patch, or delete a CSINode"),
                (request.subresource, "cannot authorize CSINode subresources"),
                (True, "can only access CSINode with the same name as the requesting node"),
            ]
        case "resource.k8s.io", "resourceslices":
            is_collection = verb in ("list", "watch", "deletecollection")
            verbs = "get, watch, list, create, update, patch, delete, deletecollection"
            return [
                (request.subresource, "cannot authorize ResourceSlice subresources"),
                (is_collection, "can only list/watch/deletecollection resourceslices with nodeName field selector"),
                (verb not in _OBJECT_VERBS, f"only the following verbs are allowed for a ResourceSlice: {verbs}"),
            ]
        case "certificates.k8s.io", "podcertificaterequests":
            return [
                (request.subresource, "nodes may not access the status subresource of PodCertificateRequests"),
                (verb in ("list", "watch"), "can only list/watch podcertificaterequests with nodeName field selector"),
                (verb != "get", f"nodes may not {verb} podcertificaterequests"),
            ]
    return None
