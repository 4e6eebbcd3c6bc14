"""Tracks the resources allocated to pods, for in-place resize. A resize is deferred until it fits the node.

After a restart, the kubelet restores allocations from pod statuses.
"""

import json
import math
from collections.abc import Callable, Iterable

from msgspec import structs

from apimachinery import Obj
from apimachinery.conditions import condition
from apimachinery.quantity import ZERO
from kinds.podspec.resources import aggregate_containers, amounts
from kubelet.containers.resources import qos_class, resources_text
from kubelet.events import NORMAL, WARNING, Events, pod_reference
from kubelet.pod import Container, Pod, Resources
from kubelet.sync.admit import NodeAdmissionInfo, PodFailure, check_resource_fit, pod_requests


class PodAllocation:
    """A pod's desired and allocated resources. `pod` carries the allocated resources, and other
    components act on it.
    """

    def __init__(self, pod: Pod) -> None:
        #: The pod as it is in the API.
        self.wanted = pod
        self.pod = _with_resources(pod, *_resources_from_status(pod))
        #: (`Deferred` or `Infeasible`, message) while a resize is pending, and since when.
        self.pending: tuple[str, str] | None = None
        self.since = math.inf
        self._generation = 0
        #: A resize was accepted, and its completion has not been reported yet.
        self._granted = False

    @property
    def is_due(self) -> bool:
        """Whether the desired resources differ from the allocated resources."""
        return self.wanted is not self.pod

    @property
    def is_untried(self) -> bool:
        """Whether a resize is requested and has not been evaluated yet."""
        return self.is_due and (self.pending is None or self.wanted.metadata.generation != self._generation)

    def update(self, pod: Pod, *, admitted: bool) -> None:
        """Records a new version of the pod.

        Until it is admitted, a new pod gets whatever it requests. A pod from before a kubelet restart keeps the
        resources in its status.
        """
        before, self.wanted = self.pod, pod
        members = {container.name: container.resources for container in before.lasting}
        self.pod = _with_resources(
            pod, *((members, before.spec.resources) if admitted else _resources_from_status(pod))
        )
        if not self.is_due:
            self.pending, self.since = None, math.inf

    def has_completed(self, before: Obj, after: Obj) -> bool:
        """Returns whether a resize was under way at the time of the pod's last status, and is not in the next one."""
        was, is_now = (condition({"status": one}, "PodResizeInProgress") for one in (before, after))
        if is_now or not (was or self._granted):
            return False
        self._granted = False
        return bool(after["phase"] == "Running")

    def grant(self, events: Events) -> None:
        self.pod, self.pending, self.since, self._granted = self.wanted, None, math.inf, True
        events.event(pod_reference(self.pod), NORMAL, "ResizeStarted", f"Pod resize started: {summary(self.pod)}")

    def defer(self, refusal: PodFailure, now: float, events: Events) -> bool:
        """Marks the resize as Deferred or Infeasible. Returns whether the pod's status must change."""
        is_new = self.is_untried
        reason = "Infeasible" if refusal.reason == "Infeasible" else "Deferred"
        before, self.pending = self.pending, (reason, refusal.message)
        self.since = min(self.since, now)
        self._generation = self.wanted.metadata.generation
        if is_new:
            text = f"Pod resize {reason}: {summary(self.wanted, refusal.message)}"
            events.event(pod_reference(self.wanted), WARNING, f"Resize{reason}", text)
        return is_new or self.pending != before

    @property
    def urgency(self) -> tuple[bool, int, bool, float]:
        """The sort key for pending resizes: non-increasing first, then by priority, QoS class and waiting time."""
        now, then = pod_requests(self.pod), pod_requests(self.wanted)
        grows = any(then.get(name, ZERO) > now.get(name, ZERO) for name in ("cpu", "memory"))
        return grows, -(self.wanted.spec.priority or 0), qos_class(self.wanted) != "Guaranteed", self.since


class NodeResourcePool:
    """The node's allocatable resources and its pods' requests, summed once for all pending resizes."""

    def __init__(self, pods: Iterable[Pod], node: NodeAdmissionInfo) -> None:
        self._node = node
        self._requests = {pod.uid: pod_requests(pod) for pod in pods}
        self._used = aggregate_containers(self._requests.values(), ())

    def give(self, pod: Pod) -> PodFailure | None:
        """Replaces a pod's reservation with its new requests. If they do not fit, changes nothing and returns why."""
        had = self._requests[pod.uid]
        if self._node.static_cpus and qos_class(pod) == "Guaranteed" and pod_requests(pod).get("cpu") != had.get("cpu"):
            text = 'Resize is infeasible for Guaranteed Pods alongside CPU Manager policy "static"'
            return PodFailure("Infeasible", text)
        others = {name: amount - had.get(name, ZERO) for name, amount in self._used.items()}
        rejection = check_resource_fit(pod, others, len(self._requests) - 1, self._node)
        if rejection is None:
            self._requests[pod.uid] = pod_requests(pod)
            self._used = aggregate_containers((others, self._requests[pod.uid]), ())
        return rejection


def grant_resizes(
    waiting: Iterable[PodAllocation], give: Callable[[Pod], PodFailure | None], now: float, events: Events
) -> list[PodAllocation]:
    """Accepts the pending resizes that fit. Returns the allocations that changed.

    `reserve` takes a pod's resources, or returns why it cannot. A resize may grow one resource and shrink another, so
    the rest are retried after each success.
    """
    left = sorted(waiting, key=lambda allocation: allocation.urgency)
    rejections: dict[int, PodFailure] = {}
    granted: list[PodAllocation] = []
    known = -1
    while known < len(granted):
        known = len(granted)
        for one in left:
            rejection = give(one.wanted)
            if rejection is None:
                one.grant(events)
                granted.append(one)
            else:
                rejections[id(one)] = rejection
        left = [one for one in left if one.is_due]
    return granted + [one for one in left if one.defer(rejections[id(one)], now, events)]


def summary(pod: Pod, error: str = "") -> str:
    """Returns a pod's resources as JSON for resize events."""

    def told(containers: Iterable[Container]) -> list[Obj]:
        return [{"name": one.name, "resources": _tables(one.resources)} for one in containers]

    found: Obj = {"initContainers": told(pod.spec.initContainers or ()), "containers": told(pod.spec.containers)}
    found |= {"generation": pod.metadata.generation, "error": error}
    return json.dumps({key: value for key, value in found.items() if value}, separators=(",", ":"))


def _tables(resources: Resources) -> Obj:
    return {name: table for name in ("limits", "requests") if (table := getattr(resources, name))}


def _with_resources(pod: Pod, members: dict[str, Resources], whole: Resources | None) -> Pod:
    """Returns the pod with its resources replaced, or the same object if nothing differs.

    `container_resources` is keyed by container name; other containers keep their resources.
    """

    def given(containers: list[Container]) -> list[Container]:
        return [structs.replace(one, resources=members.get(one.name, one.resources)) for one in containers]

    spec = pod.spec
    known = [one for one in pod.lasting if one.name in members]
    same = all(
        resources_text(one) == resources_text(structs.replace(one, resources=members[one.name])) for one in known
    )
    if same and whole == spec.resources:
        return pod
    inits = given(spec.initContainers) if spec.initContainers is not None else None
    changed = structs.replace(spec, containers=given(spec.containers), initContainers=inits, resources=whole)
    return structs.replace(pod, spec=changed)


def _resources_from_status(pod: Pod) -> tuple[dict[str, Resources], Resources | None]:
    """Returns the container and pod-level resources recorded in the pod's status."""
    names = {container.name for container in pod.lasting}
    entries = [*(pod.status.get("initContainerStatuses") or ()), *(pod.status.get("containerStatuses") or ())]
    members = {
        entry["name"]: Resources(limits=entry["resources"].get("limits"), requests=entry["resources"].get("requests"))
        for entry in entries
        if entry["name"] in names and entry.get("resources") is not None
    }
    whole = pod.spec.resources
    if whole is None or not condition({"status": pod.status}, "PodResizePending"):
        return members, whole
    tables, overhead = pod.status.get("resources") or {}, amounts(pod.spec.overhead)

    def had(name: str) -> dict[str, int | str | float] | None:
        desired, reported = getattr(whole, name), amounts(tables.get(name))  # the status counts the overhead, too
        own = {key: str(amount - overhead.get(key, ZERO)) for key, amount in reported.items()}
        return {key: own.get(key, amount) for key, amount in desired.items()} if desired else desired

    return members, Resources(limits=had("limits"), requests=had("requests"))
