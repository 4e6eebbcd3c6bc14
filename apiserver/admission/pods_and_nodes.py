"""Admission plugins for pod placement and for checks of a pod against its node."""

from collections.abc import Mapping

from apimachinery import Obj, errors, names
from apimachinery.errors import StatusError
from apimachinery.fields import Path, invalid, quote
from apimachinery.quantity import ZERO, Quantity
from apiserver.admission.chain import CORE, PODS, Plugin, admission_denied
from apiserver.admission.namespaces import find_namespace
from apiserver.admission.tolerations import NOT_READY
from apiserver.interfaces import AdmissionRequest, Operation
from kinds.parts.fields import same
from kinds.podspec.resources import amounts, is_sidecar, requests
from kinds.resources import require
from kubeclient.contracts.node_features import RESIZE_INIT_CONTAINERS, RESIZE_POD
from serving.config_file import decode_part

NODES = require("v1", "nodes")


class TaintNodesByCondition(Plugin):
    """Adds the not-ready taint to a new Node, so that no pod is scheduled there before it reports its status."""

    handles = frozenset({(CORE, "nodes")})
    operations = frozenset({Operation.CREATE})

    async def mutate(self, request: AdmissionRequest) -> None:
        spec = request.new.setdefault("spec", {})
        taints = spec.get("taints") or []
        if not any(one.get("key") == NOT_READY and one.get("effect") == "NoSchedule" for one in taints):
            spec["taints"] = [*taints, {"key": NOT_READY, "effect": "NoSchedule"}]


_LABELS = ("topology.kubernetes.io/zone", "topology.kubernetes.io/region")


class PodTopologyLabels(Plugin):
    """Copies the node's zone and region labels to the pod, so that containers can read them."""

    handles = PODS
    operations = frozenset({Operation.CREATE})
    subresources = frozenset({"", "binding"})

    async def mutate(self, request: AdmissionRequest) -> None:
        """Adds the node's labels to the Binding; the verb that binds copies them to the pod."""
        if request.subresource:
            target = request.new.get("target") or {}
            name = target.get("name") if target.get("kind") == "Node" else ""
        else:
            name = (request.new.get("spec") or {}).get("nodeName")
        node = self._objects.get(NODES, "", name) if name else None
        if node is None:
            return
        labels = node["metadata"].get("labels") or {}
        if found := {label: labels[label] for label in _LABELS if label in labels}:
            metadata = request.new["metadata"]
            metadata["labels"] = {**(metadata.get("labels") or {}), **found}


_OS = "kubernetes.io/os"


class _AsksNode(Plugin):
    handles = PODS
    operations = frozenset({Operation.UPDATE})

    def _node(self, request: AdmissionRequest, name: str) -> Obj:
        """The Node of this name. Raises StatusError if there is none."""
        node = self._objects.get(NODES, "", name)
        if node is None:
            raise admission_denied(request, f"node {quote(name)} not found")
        return node


class PodResizeValidator(_AsksNode):
    """Denies an in-place resize beyond the node's allocatable resources, or on a non-Linux node."""

    subresources = frozenset({"resize"})

    async def validate(self, request: AdmissionRequest) -> None:
        pod, name = request.new, request.new["spec"].get("nodeName")
        if not name or pod["spec"] == (request.old or {}).get("spec"):
            return
        node = self._node(request, name)
        system = (node["metadata"].get("labels") or {}).get(_OS, "linux")
        if system != "linux":
            why = f"pod resize is only supported on linux nodes, node {quote(name)} is {quote(system)}"
            raise _because(admission_denied(request, why), "UnsupportedPlatform")
        wanted, there = requests(pod), amounts((node.get("status") or {}).get("allocatable"))
        short = []
        for resource, count in (("cpu", Quantity.milli_value), ("memory", Quantity.value)):
            requested, has = wanted.get(resource, ZERO), there.get(resource, ZERO)
            if requested > has:
                short.append(f"{resource}, requested: {count(requested)}, allocatable: {count(has)}")
        if short:
            why = f"node didn't have enough allocatable resources: {'; '.join(short)}"
            raise _because(admission_denied(request, why), "NodeCapacity")


def _because(error: StatusError, reason: str) -> StatusError:
    error.details = {**(error.details or {}), "causes": [{"reason": reason}]}
    return error


class NodeDeclaredFeatureValidator(_AsksNode):
    """Denies pod updates that need a feature that the node does not declare (KEP-5328)."""

    subresources = frozenset({"", "resize"})

    async def validate(self, request: AdmissionRequest) -> None:
        assert request.old is not None
        spec = request.new["spec"]
        name = spec.get("nodeName")
        needed = _needed(spec, request.old["spec"]) if name else []
        if not needed:
            return
        declared = (self._node(request, name).get("status") or {}).get("declaredFeatures") or ()
        if missing := [feature for feature in needed if feature not in declared]:
            why = f"pod update requires features {', '.join(missing)} which are not available on node {quote(name)}"
            raise admission_denied(request, why)


def _needed(spec: Obj, before: Obj) -> list[str]:
    """The features that the change needs, sorted by name as upstream's rejection lists them."""
    found = []
    if not same(spec.get("resources"), before.get("resources")):
        found.append(RESIZE_POD)
    steps = zip(spec.get("initContainers") or (), before.get("initContainers") or (), strict=False)
    if any(not is_sidecar(old) and not same(new.get("resources"), old.get("resources")) for new, old in steps):
        found.append(RESIZE_INIT_CONTAINERS)
    return found


NODE_SELECTOR = "scheduler.alpha.kubernetes.io/node-selector"


class PodNodeSelector(Plugin):
    """Merges a namespace's node-selector annotation into its pods' nodeSelector. Off by default, as in upstream."""

    handles = PODS
    operations = frozenset({Operation.CREATE})

    is_default = False
    _default: Mapping[str, str] = {}
    _allowed_labels: Mapping[str, Mapping[str, str]] = {}

    def configure(self, data: bytes) -> None:
        given = decode_part(data, "podNodeSelectorPluginConfig", dict[str, str])
        chosen = {name: _labels(selector) for name, selector in given.items()}
        self._default, self._allowed_labels = chosen.pop("clusterDefaultNodeSelector", {}), chosen

    async def mutate(self, request: AdmissionRequest) -> None:
        if merged := await self._merged(request):
            request.new["spec"]["nodeSelector"] = merged

    async def validate(self, request: AdmissionRequest) -> None:
        merged, allowed = await self._merged(request), self._allowed_labels.get(request.namespace)
        if allowed and not merged.items() <= allowed.items():
            raise admission_denied(request, "pod node label selector labels conflict with its namespace whitelist")

    async def _merged(self, request: AdmissionRequest) -> dict[str, str]:
        """Merges the namespace's and the pod's node selectors. Raises StatusError if they conflict."""
        namespace = await find_namespace(self._objects, request.namespace)
        annotation = (namespace["metadata"].get("annotations") or {}).get(NODE_SELECTOR)
        wanted = self._default if annotation is None else _labels(annotation)
        own = request.new.setdefault("spec", {}).get("nodeSelector") or {}
        if any(own.get(key, value) != value for key, value in wanted.items()):
            raise admission_denied(request, "pod node label selector conflicts with its namespace node label selector")
        return {**wanted, **own}


def _labels(selector: str) -> dict[str, str]:
    """Parses `a=b,c=d`, the only form that a pod's own nodeSelector can express."""
    found = {}
    for part in selector.split(",") if selector else ():
        sides = part.split("=")
        if len(sides) != 2:
            raise errors.bad_request(f"invalid selector: [{' '.join(sides)}]")
        key, value = (side.strip() for side in sides)
        if wrong := names.qualified_name(key):
            raise errors.bad_request(str(invalid(Path("<nil>"), key, "; ".join(wrong))))
        if wrong := names.label_value(value):
            raise errors.bad_request(str(invalid(Path(f"[{key}]"), value, "; ".join(wrong))))
        found[key] = value
    return found


class LimitPodHardAntiAffinityTopology(Plugin):
    """Limits required pod anti-affinity to the hostname topology key. Off by default, as in upstream."""

    handles = PODS
    is_default = False

    async def validate(self, request: AdmissionRequest) -> None:
        against = (request.new["spec"].get("affinity") or {}).get("podAntiAffinity") or {}
        for term in against.get("requiredDuringSchedulingIgnoredDuringExecution") or ():
            if term.get("topologyKey") != "kubernetes.io/hostname":
                raise admission_denied(
                    request, "a required podAntiAffinity may only have the topologyKey kubernetes.io/hostname"
                )
