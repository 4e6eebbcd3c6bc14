"""The node authorizer: a kubelet may read what the pods on its node need, and write its own Node and their status.

The NodeRestriction admission plugin checks the contents of what a kubelet writes.
"""

from collections.abc import Iterator, Sequence

from apimachinery import Obj, selectors
from apiserver.authz import references
from apiserver.authz.references import Reference
from apiserver.interfaces import AccessDecision, Attributes, Objects, User
from component_base.error_isolation import ErrorIsolator
from kinds import resources
from kinds.rbac.rules import AccessRule

NODES_GROUP = "system:nodes"
NODE_PREFIX = "system:node:"
LEASE_NAMESPACE = "kube-node-lease"
_READS, _CHANGES, _WRITES_ONE = ("get", "list", "watch"), ("update", "patch"), ("get", "update", "patch", "delete")


def node_of(user: User) -> tuple[str, bool]:
    """The node's name ("" if unknown), and whether the user is a node."""
    if not user.name.startswith(NODE_PREFIX) or NODES_GROUP not in user.groups:
        return "", False
    return user.name.removeprefix(NODE_PREFIX), True


class NodeAuthorizer:
    """Authorizes kubelets. `rules` are the static rules of the ClusterRole system:node, common to all nodes."""

    def __init__(self, graph: "NodeGraph", rules: Sequence[AccessRule]) -> None:
        self._graph = graph
        self._rules = tuple(rules)

    async def authorize(self, attributes: Attributes) -> tuple[AccessDecision, str]:
        node, is_node = node_of(attributes.user)
        if not is_node:
            return AccessDecision.NO_OPINION, ""
        if node and self._allows(node, attributes):
            return AccessDecision.ALLOW, ""
        return AccessDecision.NO_OPINION, f"no relationship found between node '{node}' and this object"

    def _allows(self, node: str, attributes: Attributes) -> bool:
        verb, part, is_own = attributes.verb, attributes.subresource, attributes.name == node
        match attributes.group, attributes.resource:
            case "", "secrets" | "configmaps":
                return verb in _READS and not part and attributes.namespace != "" and self._related(node, attributes)
            case "", "persistentvolumeclaims" if part == "status":
                return verb in _CHANGES and self._related(node, attributes)
            case (
                ("", "persistentvolumeclaims" | "persistentvolumes")
                | ("resource.k8s.io", "resourceclaims")
                | ("storage.k8s.io", "volumeattachments")
            ):
                return verb == "get" and not part and self._related(node, attributes)
            case "", "serviceaccounts":
                return (verb, part) in (("get", ""), ("create", "token")) and self._related(node, attributes)
            case "coordination.k8s.io", "leases":
                return attributes.namespace == LEASE_NAMESPACE and _writes_one(verb, is_own)
            case "storage.k8s.io", "csinodes":
                return not part and _writes_one(verb, is_own)
            case "resource.k8s.io", "resourceslices":
                if verb in ("list", "watch", "deletecollection"):
                    return not part and selects(attributes.field_selector, "spec.nodeName", node)
                return not part and (verb == "create" or (verb in _WRITES_ONE and self._related(node, attributes)))
            case "", "nodes":
                if part:
                    return part == "status" and verb in _CHANGES
                return verb in ("create", *_CHANGES) or (verb in _READS and is_own)
            case "", "pods":
                if part:
                    return (part == "status" and verb in _CHANGES) or (part, verb) == ("eviction", "create")
                if verb in ("list", "watch") and selects(attributes.field_selector, "spec.nodeName", node):
                    return True
                return verb in ("create", "delete") or (verb in _READS and self._related(node, attributes))
            case "certificates.k8s.io", "podcertificaterequests":
                if verb in ("list", "watch"):
                    return not part and selects(attributes.field_selector, "spec.nodeName", node)
                return not part and (verb == "create" or (verb == "get" and self._related(node, attributes)))
        return any(rule.allows(attributes) for rule in self._rules)

    def _related(self, node: str, attributes: Attributes) -> bool:
        return attributes.name != "" and self._graph.related(
            node, attributes.resource, attributes.namespace, attributes.name
        )


def _writes_one(verb: str, is_own: bool) -> bool:
    """Allows access to the object named after the node, and any create: NodeRestriction checks that name."""
    return verb == "create" or (verb in _WRITES_ONE and is_own)


def selects(field_selector: str, field: str, value: str) -> bool:
    """Whether the selector matches only objects whose `field` is `value`."""
    try:
        return (field, "=", value) in selectors.parse_fields(field_selector).requirements
    except ValueError:
        return False


#: Kinds whose objects name their node in `spec.nodeName`, with their groups.
_OF_ONE_NODE = {
    "volumeattachments": "storage.k8s.io",
    "resourceslices": "resource.k8s.io",
    "podcertificaterequests": "certificates.k8s.io",
}
_CLAIMS = "persistentvolumeclaims"


class NodeGraph:
    """Determines which objects a node needs for its pods. PVs and their Secrets are reached through PVCs.

    The node's pods are inspected on demand. Watching all pods instead would decode each one at every start, and twice
    on every status change.
    """

    def __init__(self, objects: Objects) -> None:
        self._objects = objects
        self._troubles = ErrorIsolator("find what pods need")
        self._claim_of_volume: dict[str, tuple[str, str]] = {}
        self._secrets_of_volume: dict[str, set[tuple[str, str]]] = {}
        self._volumes_of_secret: dict[tuple[str, str], set[str]] = {}
        objects.on_change(resources.require("v1", "persistentvolumes"), self._volume_changed)

    def related(self, node: str, kind: str, namespace: str, name: str) -> bool:
        if kind in _OF_ONE_NODE:
            info = resources.require(f"{_OF_ONE_NODE[kind]}/v1", kind)
            found = self._objects.get(info, namespace, name) if info.namespaced == bool(namespace) else None
            return found is not None and (found.get("spec") or {}).get("nodeName") == node
        if kind == "persistentvolumes":
            claim = self._claim_of_volume.get(name)
            return claim is not None and self.related(node, _CLAIMS, *claim)
        # The names of ephemeral volumes' PVCs do not appear in the pod.
        words = (name, "ephemeral") if kind == _CLAIMS else (name,)
        if namespace and (kind, namespace, name) in self._needs(node, namespace, words):
            return True
        if kind == "secrets" and (volumes := self._volumes_of_secret.get((namespace, name))):
            claims = {(_CLAIMS, *self._claim_of_volume[volume]) for volume in volumes}
            return not claims.isdisjoint(self._needs(node, "", ("persistentVolumeClaim", "ephemeral")))
        return False

    def _needs(self, node: str, namespace: str, words: Sequence[str]) -> Iterator[Reference]:
        """Yields the node's pods that contain one of `substrings`, and the objects they reference."""
        for pod in self._objects.having(resources.require("v1", "pods"), namespace, "spec.nodeName", node, words):
            metadata, found = pod["metadata"], set()
            yield "pods", metadata["namespace"], metadata["name"]
            with self._troubles.of(f"{metadata['namespace']}/{metadata['name']}"):  # may be malformed
                found = references.of_pod(pod)
            yield from found

    def _volume_changed(self, old: Obj | None, new: Obj | None) -> None:
        name = (new or old or {})["metadata"]["name"]
        for secret in self._secrets_of_volume.pop(name, set()):
            volumes = self._volumes_of_secret[secret]
            volumes.discard(name)
            if not volumes:
                del self._volumes_of_secret[secret]
        self._claim_of_volume.pop(name, None)
        claim, secrets = references.of_volume(new) if new is not None else (None, set())
        if claim is None:
            return
        self._claim_of_volume[name] = claim
        if secrets:
            self._secrets_of_volume[name] = secrets
            for secret in secrets:
                self._volumes_of_secret.setdefault(secret, set()).add(name)
