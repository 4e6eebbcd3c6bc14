"""Admission plugins that add or restrict pod tolerations."""

from collections.abc import Iterable, Iterator, Sequence
from math import inf
from typing import Any

import msgspec

from apimachinery import Obj, errors
from apimachinery.fields import Path, aggregate
from apiserver.admission.chain import PODS, Plugin, PluginDependencies
from apiserver.admission.namespaces import find_namespace
from apiserver.interfaces import AdmissionRequest, Operation
from kinds.parts.resource_validation import is_extended
from kinds.podspec import node_matching, placement, resources
from serving.config_file import StrictConfig, decode

NOT_READY = "node.kubernetes.io/not-ready"
UNREACHABLE = "node.kubernetes.io/unreachable"


class DefaultTolerationSeconds(Plugin):
    """Adds not-ready and unreachable tolerations, for five minutes by default, to pods that have none."""

    handles = PODS

    def __init__(self, parts: PluginDependencies) -> None:
        super().__init__(parts)
        self._seconds = {
            NOT_READY: parts.values["default-not-ready-toleration-seconds"],
            UNREACHABLE: parts.values["default-unreachable-toleration-seconds"],
        }

    async def mutate(self, request: AdmissionRequest) -> None:
        spec = request.new.setdefault("spec", {})
        present: list[dict[str, Any]] = spec.get("tolerations") or []
        borne = {one.get("key") or "" for one in present if one.get("effect") in ("NoExecute", "", None)}
        added = [
            {"key": key, "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": seconds}
            for key, seconds in self._seconds.items()
            if not borne & {key, ""}
        ]
        if added:
            spec["tolerations"] = [*present, *added]


class ExtendedResourceToleration(Plugin):
    """Adds a toleration for each extended resource that a pod requests, as such nodes are often tainted.

    Off by default, as in upstream.
    """

    handles = PODS
    is_default = False

    async def mutate(self, request: AdmissionRequest) -> None:
        spec = request.new.setdefault("spec", {})
        requested = {
            name
            for container in (*(spec.get("containers") or ()), *(spec.get("initContainers") or ()))
            for name in (container.get("resources") or {}).get("requests") or ()
            if is_extended(name)
        }
        present = spec.get("tolerations") or []
        known = frozenset(tolerations_of(spec)) if requested else ()
        wanted = [Toleration(name, "Exists", effect="NoSchedule") for name in sorted(requested)]
        if added := [one for one in wanted if one not in known]:
            spec["tolerations"] = [*present, *msgspec.to_builtins(added)]


class Toleration(node_matching.Toleration, frozen=True):
    #: Stays absent if the pod has none.
    operator: str = ""


#: Key, effect, operator and value.
_Place = tuple[str, str, str, str]


class TolerationSet:
    """A set of tolerations, indexed to find a superset of a given toleration: same taints, for at least as long."""

    def __init__(self, tolerations: Iterable[Toleration]) -> None:
        self._all = frozenset(tolerations)
        self._longest: dict[_Place, float] = {}
        for one in self._all:
            place = _place(one)
            self._longest[place] = max(_seconds(one), self._longest.get(place, -inf))

    def covers(self, one: Toleration) -> bool:
        """Returns whether the set has an equal or broader toleration.

        Allow-list entries are not validated: a value with `Exists`, or tolerationSeconds without `NoExecute`, is
        ignored.
        """
        if one in self._all or self.exceeds(one):
            return True
        return one.operator in ("Equal", "Exists") and self._longest.get(_place(one), -inf) >= _seconds(one)

    def exceeds(self, one: Toleration) -> bool:
        """Returns whether the set has a strictly broader toleration."""
        own, seconds = _place(one), _seconds(one)
        if one.operator in ("Equal", "Exists") and self._longest.get(own, -inf) > seconds:
            return True
        return any(place != own and self._longest.get(place, -inf) >= seconds for place in _wider(one))


def _place(one: Toleration) -> _Place:
    return one.key, one.effect, one.operator, "" if one.operator == "Exists" else one.value


def _seconds(one: Toleration) -> float:
    return inf if one.tolerationSeconds is None or one.effect != "NoExecute" else one.tolerationSeconds


def _wider(one: Toleration) -> Iterator[_Place]:
    """Yields the index keys that may cover a toleration.

    An empty key or effect matches all, and an empty operator means `Equal`.
    """
    for effect in (one.effect, ""):
        yield one.key, effect, "Exists", ""
        yield "", effect, "Exists", ""
        if one.operator == "Equal":
            yield one.key, effect, "Equal", one.value
            yield one.key, effect, "", one.value


def tolerations_of(holder: Obj) -> list[Toleration]:
    """Returns the tolerations of a pod's `spec` or a RuntimeClass's `scheduling`."""
    return msgspec.convert(holder.get("tolerations") or [], list[Toleration])


def merge(tolerations: Iterable[Toleration]) -> list[dict[str, Any]]:
    """Returns the tolerations as JSON objects, without duplicates and without any that a broader one covers."""
    listed = dict.fromkeys(tolerations)
    wider = TolerationSet(listed)
    return msgspec.to_builtins([one for one in listed if not wider.exceeds(one)])


DEFAULTS = "scheduler.alpha.kubernetes.io/defaultTolerations"
ALLOWED = "scheduler.alpha.kubernetes.io/tolerationsWhitelist"

#: Added to pods that request CPU or memory: they may run on nodes that are short of memory, as in upstream.
MEMORY_PRESSURE = Toleration("node.kubernetes.io/memory-pressure", "Exists", effect="NoSchedule")


class Configuration(StrictConfig, frozen=True):
    """PodTolerationRestriction's cluster-wide settings, for namespaces without the annotations."""

    apiVersion: str
    kind: str
    default: tuple[Obj, ...] = ()
    whitelist: tuple[Obj, ...] = ()


class PodTolerationRestriction(Plugin):
    """Applies the default and allowed tolerations from a namespace's annotations. Off by default, as in upstream."""

    handles = PODS
    is_default = False
    _default: Sequence[Toleration] = ()
    _allowed_everywhere: Sequence[Toleration] = ()

    def configure(self, data: bytes) -> None:
        group = "podtolerationrestriction.admission.k8s.io"
        chosen = decode(data, "Configuration", ("v1alpha1",), Configuration, group)
        for name, listed in (("default", chosen.default), ("whitelist", chosen.whitelist)):
            if wrong := placement.tolerations(listed, Path(name)):
                raise ValueError(aggregate(wrong))
        self._default = tolerations_of({"tolerations": chosen.default})
        self._allowed_everywhere = tolerations_of({"tolerations": chosen.whitelist})

    async def mutate(self, request: AdmissionRequest) -> None:
        added: list[Toleration] = []
        if request.operation is Operation.CREATE:
            added += await self._annotated(request, DEFAULTS, self._default)
        if resources.qos_class(request.new) != resources.BEST_EFFORT:
            added.append(MEMORY_PRESSURE)
        if added:
            spec = request.new.setdefault("spec", {})
            spec["tolerations"] = merge([*tolerations_of(spec), *added])

    async def validate(self, request: AdmissionRequest) -> None:
        present = tolerations_of(request.new["spec"])
        allowed = await self._annotated(request, ALLOWED, self._allowed_everywhere) if present else []
        if allowed and not all(map(TolerationSet(allowed).covers, present)):
            scope = "cluster" if allowed is self._allowed_everywhere else "namespace"
            whose = "pod tolerations (possibly merged with namespace default tolerations)"
            raise errors.bad_request(f"{whose} conflict with its {scope} whitelist")

    async def _annotated(
        self, request: AdmissionRequest, annotation: str, without: Sequence[Toleration]
    ) -> Sequence[Toleration]:
        namespace = await find_namespace(self._objects, request.namespace)
        text = (namespace["metadata"].get("annotations") or {}).get(annotation)
        if not text:
            return without if text is None else []
        try:
            return msgspec.json.decode(text, type=list[Toleration])
        except msgspec.DecodeError as error:
            raise errors.bad_request(f"annotation {annotation} of namespace {request.namespace}: {error}") from None
