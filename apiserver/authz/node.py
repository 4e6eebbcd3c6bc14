"""The node authorizer: a kubelet may read what the pods on its node need, and write its own Node and their status.

The NodeRestriction admission plugin checks the contents of what a kubelet writes.
"""

from collections.abc import Iterator, Sequence

from apimachinery import Obj, selectors
from apiserver.authz import references
from apiserver.authz.node_reasons import denial_reason
from apiserver.authz.references import Reference
from apiserver.interfaces import AccessDecision, AuthorizationAttributes, InternalObjectClient, User
from component_base.error_isolation import ErrorIsolator
from kinds import resources
from kinds.rbac.rules import AccessRule

NODES_GROUP = "system:nodes"
NODE_PREFIX = "system:node:"
LEASE_NAMESPACE = "kube-node-lease"
_READ_VERBS, _UPDATE_VERBS, _SINGLE_OBJECT_VERBS = (
    ("get", "list", "watch"),
    ("update", "patch"),
    ("get", "update", "patch", "delete"),
)


def node_identity(user: User) -> tuple[str, bool]:
    """Returns (node name, True) if the user is a kubelet, otherwise ("", False).

    The name is "" if the user name has none.
    """
    if not user.name.startswith(NODE_PREFIX) or NODES_GROUP not in user.groups:
        return "", False
    return user.name.removeprefix(NODE_PREFIX), True


class NodeAuthorizer:
    """Authorizes kubelets. `rules` are the static rules of the ClusterRole system:node, common to all nodes."""

    def __init__(self, graph: "NodeGraph", rules: Sequence[AccessRule]) -> None:
        self._graph = graph
        self._rules = tuple(rules)

    async def authorize(self, attributes: AuthorizationAttributes) -> tuple[AccessDecision, str]:
        node, is_node = node_identity(attributes.user)
        if not is_node:
            return AccessDecision.NO_OPINION, ""
        if node and self._allows(node, attributes):
            return AccessDecision.ALLOW, ""
        return AccessDecision.NO_OPINION, denial_reason(node, attributes)

    def _allows(self, node: str, attributes: AuthorizationAttributes) -> bool:
        verb = attributes.verb
        subresource = attributes.subresource
        is_own = attributes.name == node
        match attributes.group, attributes.resource:
            case "", "secrets" | "configmaps":
                return (
                    verb in _READ_VERBS
                    and not subresource
                    and attributes.namespace != ""
                    and self._is_related(node, attributes)
                )
            case "", "persistentvolumeclaims" if subresource == "status":
                return verb in _UPDATE_VERBS and self._is_related(node, attributes)
            case (
                ("", "persistentvolumeclaims" | "persistentvolumes")
                | ("resource.k8s.io", "resourceclaims")
                | ("storage.k8s.io", "volumeattachments")
            ):
                return verb == "get" and not subresource and self._is_related(node, attributes)
            case "", "serviceaccounts":
                return (verb, subresource) in (("get", ""), ("create", "token")) and self._is_related(node, attributes)
            case "coordination.k8s.io", "leases":
                return attributes.namespace == LEASE_NAMESPACE and _allows_own_object(verb, is_own)
            case "storage.k8s.io", "csinodes":
                return not subresource and _allows_own_object(verb, is_own)
            case "resource.k8s.io", "resourceslices":
                if verb in ("list", "watch", "deletecollection"):
                    return not subresource and requires_field_value(attributes.field_selector, "spec.nodeName", node)
                return not subresource and (
                    verb == "create" or (verb in _SINGLE_OBJECT_VERBS and self._is_related(node, attributes))
                )
            case "", "nodes" if attributes.path == f"/api/v1/nodes/{node}/proxy/healthz":
                # Not in upstream: with this, `skiff join` tests whether the apiserver reaches the kubelet.
                return verb == "get" and is_own
            case "", "nodes":
                if subresource:
                    return subresource == "status" and verb in _UPDATE_VERBS
                return verb in ("create", *_UPDATE_VERBS) or (verb in _READ_VERBS and is_own)
            case "", "pods":
                if subresource:
                    return (subresource == "status" and verb in _UPDATE_VERBS) or (subresource, verb) == (
                        "eviction",
                        "create",
                    )
                if verb in ("list", "watch") and requires_field_value(attributes.field_selector, "spec.nodeName", node):
                    return True
                return verb in ("create", "delete") or (verb in _READ_VERBS and self._is_related(node, attributes))
            case "certificates.k8s.io", "podcertificaterequests":
                if verb in ("list", "watch"):
                    return not subresource and requires_field_value(attributes.field_selector, "spec.nodeName", node)
                return not subresource and (verb == "create" or (verb == "get" and self._is_related(node, attributes)))
        return any(rule.allows(attributes) for rule in self._rules)

    def _is_related(self, node: str, attributes: AuthorizationAttributes) -> bool:
        return attributes.name != "" and self._graph.is_related(
            node, attributes.resource, attributes.namespace, attributes.name
        )


def _allows_own_object(verb: str, is_own: bool) -> bool:
    """Allows access to the object named after the node, and any create: NodeRestriction checks that name."""
    return verb == "create" or (verb in _SINGLE_OBJECT_VERBS and is_own)


def requires_field_value(field_selector: str, field: str, value: str) -> bool:
    """Whether the selector matches only objects whose `field` is `value`."""
    try:
        return (field, "=", value) in selectors.parse_fields(field_selector).requirements
    except ValueError:
        return False


#: Kinds whose objects name their node in `spec.nodeName`, with their groups.
_NODE_BOUND_RESOURCES = {
    "volumeattachments": "storage.k8s.io",
    "resourceslices": "resource.k8s.io",
    "podcertificaterequests": "certificates.k8s.io",
}
_PVCS = "persistentvolumeclaims"


class NodeGraph:
    """Determines which objects a node needs for its pods. PVs and their Secrets are reached through PVCs.

    The node's pods are inspected on demand. Watching all pods instead would decode each one at every start, and twice
    on every status change.
    """

    def __init__(self, objects: InternalObjectClient) -> None:
        self._objects = objects
        self._error_isolator = ErrorIsolator("find what pods need")
        self._pvc_by_pv: dict[str, tuple[str, str]] = {}
        self._secrets_by_pv: dict[str, set[tuple[str, str]]] = {}
        self._pvs_by_secret: dict[tuple[str, str], set[str]] = {}
        objects.on_change(resources.require("v1", "persistentvolumes"), self._volume_changed)

    def is_related(self, node: str, kind: str, namespace: str, name: str) -> bool:
        if kind in _NODE_BOUND_RESOURCES:
            info = resources.require(f"{_NODE_BOUND_RESOURCES[kind]}/v1", kind)
            obj = self._objects.get(info, namespace, name) if info.namespaced == bool(namespace) else None
            return obj is not None and (obj.get("spec") or {}).get("nodeName") == node
        if kind == "persistentvolumes":
            claim = self._pvc_by_pv.get(name)
            return claim is not None and self.is_related(node, _PVCS, *claim)
        # The names of ephemeral volumes' PVCs do not appear in the pod.
        substrings = (name, "ephemeral") if kind == _PVCS else (name,)
        if namespace and (kind, namespace, name) in self._pod_references(node, namespace, substrings):
            return True
        if kind == "secrets" and (volumes := self._pvs_by_secret.get((namespace, name))):
            claims = {(_PVCS, *self._pvc_by_pv[volume]) for volume in volumes}
            return not claims.isdisjoint(self._pod_references(node, "", ("persistentVolumeClaim", "ephemeral")))
        return False

    def _pod_references(self, node: str, namespace: str, substrings: Sequence[str]) -> Iterator[Reference]:
        """Yields the node's pods that contain one of `substrings`, and the objects they reference."""
        for pod in self._objects.list_by_field(
            resources.require("v1", "pods"), namespace, "spec.nodeName", node, substrings
        ):
            metadata = pod["metadata"]
            referenced = set()
            yield "pods", metadata["namespace"], metadata["name"]
            with self._error_isolator.isolate(f"{metadata['namespace']}/{metadata['name']}"):  # may be malformed
                referenced = references.pod_references(pod)
            yield from referenced

    def _volume_changed(self, old: Obj | None, new: Obj | None) -> None:
        name = (new or old or {})["metadata"]["name"]
        for secret in self._secrets_by_pv.pop(name, set()):
            volumes = self._pvs_by_secret[secret]
            volumes.discard(name)
            if not volumes:
                del self._pvs_by_secret[secret]
        self._pvc_by_pv.pop(name, None)
        claim, secrets = references.pv_references(new) if new is not None else (None, set())
        if claim is None:
            return
        self._pvc_by_pv[name] = claim
        if secrets:
            self._secrets_by_pv[name] = secrets
            for secret in secrets:
                self._pvs_by_secret.setdefault(secret, set()).add(name)
