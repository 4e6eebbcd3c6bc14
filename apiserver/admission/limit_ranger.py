"""The LimitRanger plugin: defaults containers' requests and limits, and denies values outside a LimitRange."""

from collections.abc import Iterable, Iterator, Sequence
from typing import Any

from apimachinery import Obj
from apimachinery.fields import aggregate
from apimachinery.quantity import Quantity
from apiserver.admission.chain import CORE, PODS, Plugin, admission_denied
from apiserver.interfaces import AdmissionRequest, Operation
from kinds.podspec import resources as pod_resources
from kinds.podspec.resources import ResourceList, parse_resource_list
from kinds.resources import require

ANNOTATION = "kubernetes.io/limit-ranger"


class LimitRanger(Plugin):
    configured_by = (CORE, "limitranges")
    handles = PODS | {(CORE, "persistentvolumeclaims")}
    subresources = frozenset({"", "resize"})

    async def mutate(self, request: AdmissionRequest) -> None:
        if request.info.plural == "pods":
            for limit_range in self._applicable_limits(request):
                set_defaults(request.new, limit_range)

    async def validate(self, request: AdmissionRequest) -> None:
        for limit_range in self._applicable_limits(request):
            find_violations = pod_violations if request.info.plural == "pods" else pvc_violations
            if violations := list(find_violations(request.new, limit_range)):
                raise admission_denied(request, aggregate(violations))

    def _applicable_limits(self, request: AdmissionRequest) -> Iterator[list[Obj]]:
        """The limits of each LimitRange of the namespace; none if this request cannot change anything they limit."""
        if request.info.plural == "pods" and request.operation is Operation.UPDATE and not request.subresource:
            return
        if request.old is not None and "deletionTimestamp" in request.old["metadata"]:
            return
        # A LimitRange that is newer than a PVC must not block its other updates (upstream PR 142170, for 1.38).
        if request.info.plural == "persistentvolumeclaims" and _keeps_pvc_requests(request):
            return
        for limit_range in self._objects.list(require("v1", "limitranges"), request.namespace):
            yield (limit_range.get("spec") or {}).get("limits") or []


def set_defaults(pod: Obj, limit_range: list[Obj]) -> None:
    """Sets missing requests and limits of a pod's containers to the defaults of one LimitRange.

    As upstream does, it first merges the defaults of all the LimitRange's entries of type Container.
    """
    requests: dict[str, Any] = {}
    limits: dict[str, Any] = {}
    for limit in limit_range:
        if limit.get("type") == "Container":
            requests |= limit.get("defaultRequest") or {}
            limits |= limit.get("default") or {}
    notes: list[str] = []
    spec = pod.get("spec") or {}
    for label, key in (("container", "containers"), ("init container", "initContainers")):
        for container in spec.get(key) or ():
            for kind, field, defaults in (("request", "requests", requests), ("limit", "limits", limits)):
                present = (container.get("resources") or {}).get(field) or {}
                if added := {name: amount for name, amount in defaults.items() if name not in present}:
                    container["resources"] = {**(container.get("resources") or {}), field: {**present, **added}}
                    notes.append(f"{', '.join(sorted(added))} {kind} for {label} {container['name']}")
    if notes:
        if spec.get("resources"):
            pod_resources.set_pod_level_defaults(spec)  # the containers' new requests count for the whole pod, too
        text = f"LimitRanger plugin set: {'; '.join(notes)}"
        pod["metadata"]["annotations"] = {**(pod["metadata"].get("annotations") or {}), ANNOTATION: text}


def pod_violations(pod: Obj, limit_range: list[Obj]) -> Iterator[str]:
    """Yields a message for each LimitRange constraint that the pod or one of its containers violates."""
    spec = pod.get("spec") or {}
    for limit in limit_range:
        if limit.get("type") == "Container":
            for container in (*(spec.get("containers") or ()), *(spec.get("initContainers") or ())):
                resources = container.get("resources") or {}
                yield from _violations(
                    limit, parse_resource_list(resources.get("requests")), parse_resource_list(resources.get("limits"))
                )
        elif limit.get("type") == "Pod":
            requests = pod_resources.requests(pod, with_overhead=False)
            yield from _violations(limit, requests, pod_resources.limits(pod, with_overhead=False))


def pvc_violations(claim: Obj, limit_range: list[Obj]) -> Iterator[str]:
    """Yields a message for each LimitRange constraint that the PVC violates."""
    for limit in limit_range:
        if limit.get("type") == "PersistentVolumeClaim":
            yield from _violations(limit, _pvc_requests(claim), None)


def _pvc_requests(claim: Obj) -> ResourceList:
    return parse_resource_list(((claim.get("spec") or {}).get("resources") or {}).get("requests"))


def _keeps_pvc_requests(request: AdmissionRequest) -> bool:
    return request.old is not None and _pvc_requests(request.old) == _pvc_requests(request.new)


def _violations(limit: Obj, requests: ResourceList, limits: ResourceList | None) -> Iterator[str]:
    """Yields the violations of one LimitRange item. `limits` is None for PVCs, which have only requests."""
    for field in ("min", "max"):
        for name, bound in _bounds(limit, field):
            quantities = [("request", requests.get(name)), *([] if limits is None else [("limit", limits.get(name))])]
            yield from _bound_violations(
                field, limit["type"], name, bound, quantities if field == "min" else quantities[::-1]
            )
    if limits is not None:
        for name, bound in _bounds(limit, "maxLimitRequestRatio"):
            yield from _ratio_violations(limit["type"], name, bound, requests, limits)


def _bounds(limit: Obj, key: str) -> Iterable[tuple[str, Quantity]]:
    return sorted(parse_resource_list(limit.get(key)).items())


def _bound_violations(
    field: str, kind: str, name: str, bound: Quantity, quantities: Sequence[tuple[str, Quantity | None]]
) -> Iterator[str]:
    """Reports the first quantity that is out of bounds. The first of `quantities` must be set."""
    bound_name = "minimum" if field == "min" else "maximum"
    text = f"{bound_name} {name} usage per {kind} is {bound}"
    if quantities[0][1] is None:
        yield f"{text}.  No {quantities[0][0]} is specified"
        return
    for label, amount in quantities:
        if amount is not None and (amount < bound if field == "min" else amount > bound):
            yield f"{text}, but {label} is {amount}"
            return


def _ratio_violations(
    kind: str, name: str, bound: Quantity, requests: ResourceList, limits: ResourceList
) -> Iterator[str]:
    request = requests.get(name)
    limit = limits.get(name)
    text = f"{name} max limit to request ratio per {kind} is {bound}"
    if not request:
        yield f"{text}, but no request is specified or request is 0"
    elif not limit:
        yield f"{text}, but no limit is specified or limit is 0"
    elif limit.milli_value() * 1000 > request.milli_value() * bound.milli_value():  # as floats, 2.1 / 0.7 is over 3
        yield f"{text}, but provided ratio is {float(limit) / float(request):f}"
