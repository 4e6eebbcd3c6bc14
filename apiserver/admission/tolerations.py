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
from kinds.parts.resource_validation import is_extended_resource
from kinds.podspec import node_matching, resources, scheduling_validation
from serving.config_file import StrictConfig, decode

NOT_READY = "node.kubernetes.io/not-ready"
UNREACHABLE = "node.kubernetes.io/unreachable"


class DefaultTolerationSeconds(Plugin):
    """Adds not-ready and unreachable tolerations, for five minutes by default, to pods that have none."""

    handles = PODS

    def __init__(self, dependencies: PluginDependencies) -> None:
        super().__init__(dependencies)
        self._toleration_seconds = {
            NOT_READY: dependencies.values["default-not-ready-toleration-seconds"],
            UNREACHABLE: dependencies.values["default-unreachable-toleration-seconds"],
        }

    async def mutate(self, request: AdmissionRequest) -> None:
        spec = request.new.setdefault("spec", {})
        existing: list[dict[str, Any]] = spec.get("tolerations") or []
        tolerated_keys = {
            toleration.get("key") or ""
            for toleration in existing
            if toleration.get("effect") in ("NoExecute", "", None)
        }
        added = [
            {"key": key, "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": seconds}
            for key, seconds in self._toleration_seconds.items()
            if not tolerated_keys & {key, ""}
        ]
        if added:
            spec["tolerations"] = [*existing, *added]


class ExtendedResourceToleration(Plugin):
    """Adds a toleration for each extended resource that a pod requests, as such nodes are often tainted.

    Off by default, as in upstream.
    """

    handles = PODS
    enabled_by_default = False

    async def mutate(self, request: AdmissionRequest) -> None:
        spec = request.new.setdefault("spec", {})
        requested = {
            name
            for container in (*(spec.get("containers") or ()), *(spec.get("initContainers") or ()))
            for name in (container.get("resources") or {}).get("requests") or ()
            if is_extended_resource(name)
        }
        existing = spec.get("tolerations") or []
        known = frozenset(tolerations_of(spec)) if requested else ()
        required = [Toleration(name, "Exists", effect="NoSchedule") for name in sorted(requested)]
        if added := [toleration for toleration in required if toleration not in known]:
            spec["tolerations"] = [*existing, *msgspec.to_builtins(added)]


class Toleration(node_matching.Toleration, frozen=True):
    #: Stays absent if the pod has none.
    operator: str = ""


#: Key, effect, operator and value.
_TolerationKey = tuple[str, str, str, str]


class TolerationSet:
    """A set of tolerations, indexed to find a superset of a given toleration: same taints, for at least as long."""

    def __init__(self, tolerations: Iterable[Toleration]) -> None:
        self._all = frozenset(tolerations)
        self._max_seconds: dict[_TolerationKey, float] = {}
        for toleration in self._all:
            key = _toleration_key(toleration)
            self._max_seconds[key] = max(_effective_seconds(toleration), self._max_seconds.get(key, -inf))

    def covers(self, toleration: Toleration) -> bool:
        """Returns whether the set has an equal or broader toleration.

        Allow-list entries are not validated: a value with `Exists`, or tolerationSeconds without `NoExecute`, is
        ignored.
        """
        if toleration in self._all or self.has_broader(toleration):
            return True
        return toleration.operator in ("Equal", "Exists") and self._max_seconds.get(
            _toleration_key(toleration), -inf
        ) >= _effective_seconds(toleration)

    def has_broader(self, toleration: Toleration) -> bool:
        """Returns whether the set has a strictly broader toleration."""
        own_key = _toleration_key(toleration)
        seconds = _effective_seconds(toleration)
        if toleration.operator in ("Equal", "Exists") and self._max_seconds.get(own_key, -inf) > seconds:
            return True
        return any(key != own_key and self._max_seconds.get(key, -inf) >= seconds for key in _broader_keys(toleration))


def _toleration_key(toleration: Toleration) -> _TolerationKey:
    return (
        toleration.key,
        toleration.effect,
        toleration.operator,
        "" if toleration.operator == "Exists" else toleration.value,
    )


def _effective_seconds(toleration: Toleration) -> float:
    return (
        inf
        if toleration.tolerationSeconds is None or toleration.effect != "NoExecute"
        else toleration.tolerationSeconds
    )


def _broader_keys(toleration: Toleration) -> Iterator[_TolerationKey]:
    """Yields the index keys that may cover a toleration.

    An empty key or effect matches all, and an empty operator means `Equal`.
    """
    for effect in (toleration.effect, ""):
        yield toleration.key, effect, "Exists", ""
        yield "", effect, "Exists", ""
        if toleration.operator == "Equal":
            yield toleration.key, effect, "Equal", toleration.value
            yield toleration.key, effect, "", toleration.value


def tolerations_of(holder: Obj) -> list[Toleration]:
    """Returns the tolerations of a pod's `spec` or a RuntimeClass's `scheduling`."""
    return msgspec.convert(holder.get("tolerations") or [], list[Toleration])


def merge_tolerations(tolerations: Iterable[Toleration]) -> list[dict[str, Any]]:
    """Returns the tolerations as JSON objects, without duplicates and without any that a broader one covers."""
    unique = dict.fromkeys(tolerations)
    index = TolerationSet(unique)
    return msgspec.to_builtins([toleration for toleration in unique if not index.has_broader(toleration)])


DEFAULT_TOLERATIONS_ANNOTATION = "scheduler.alpha.kubernetes.io/defaultTolerations"
WHITELIST_ANNOTATION = "scheduler.alpha.kubernetes.io/tolerationsWhitelist"

#: Added to pods that request CPU or memory: they may run on nodes that are short of memory, as in upstream.
MEMORY_PRESSURE = Toleration("node.kubernetes.io/memory-pressure", "Exists", effect="NoSchedule")


class TolerationRestrictionConfig(StrictConfig, frozen=True):
    """PodTolerationRestriction's cluster-wide settings, for namespaces without the annotations."""

    apiVersion: str
    kind: str
    default: tuple[Obj, ...] = ()
    whitelist: tuple[Obj, ...] = ()


class PodTolerationRestriction(Plugin):
    """Applies the default and allowed tolerations from a namespace's annotations. Off by default, as in upstream."""

    handles = PODS
    enabled_by_default = False
    _default: Sequence[Toleration] = ()
    _cluster_whitelist: Sequence[Toleration] = ()

    def configure(self, data: bytes) -> None:
        group = "podtolerationrestriction.admission.k8s.io"
        config = decode(data, "Configuration", ("v1alpha1",), TolerationRestrictionConfig, group)
        for name, listed in (("default", config.default), ("whitelist", config.whitelist)):
            if field_errors := scheduling_validation.validate_tolerations(listed, Path(name)):
                raise ValueError(aggregate(field_errors))
        self._default = tolerations_of({"tolerations": config.default})
        self._cluster_whitelist = tolerations_of({"tolerations": config.whitelist})

    async def mutate(self, request: AdmissionRequest) -> None:
        added: list[Toleration] = []
        if request.operation is Operation.CREATE:
            added += await self._namespace_tolerations(request, DEFAULT_TOLERATIONS_ANNOTATION, self._default)
        if resources.qos_class(request.new) != resources.BEST_EFFORT:
            added.append(MEMORY_PRESSURE)
        if added:
            spec = request.new.setdefault("spec", {})
            spec["tolerations"] = merge_tolerations([*tolerations_of(spec), *added])

    async def validate(self, request: AdmissionRequest) -> None:
        existing = tolerations_of(request.new["spec"])
        allowed = (
            await self._namespace_tolerations(request, WHITELIST_ANNOTATION, self._cluster_whitelist)
            if existing
            else []
        )
        if allowed and not all(map(TolerationSet(allowed).covers, existing)):
            scope = "cluster" if allowed is self._cluster_whitelist else "namespace"
            subject = "pod tolerations (possibly merged with namespace default tolerations)"
            raise errors.bad_request(f"{subject} conflict with its {scope} whitelist")

    async def _namespace_tolerations(
        self, request: AdmissionRequest, annotation: str, default: Sequence[Toleration]
    ) -> Sequence[Toleration]:
        namespace = await find_namespace(self._objects, request.namespace)
        text = (namespace["metadata"].get("annotations") or {}).get(annotation)
        if not text:
            return default if text is None else []
        try:
            return msgspec.json.decode(text, type=list[Toleration])
        except msgspec.DecodeError as error:
            raise errors.bad_request(f"annotation {annotation} of namespace {request.namespace}: {error}") from None
