"""Tracks the resources allocated to pods, for in-place resize. A resize is deferred until it fits the node.

After a restart, the kubelet restores allocations from pod statuses.
"""

import json
import math
from collections.abc import Callable, Iterable

from msgspec import structs

from apimachinery import Obj
from apimachinery.conditions import find_condition
from apimachinery.quantity import ZERO
from kinds.podspec.resources import aggregate_containers, parse_resource_list
from kubelet.containers.resources import qos_class, serialize_resources
from kubelet.events import NORMAL, WARNING, KubeletEventRecorder, pod_reference
from kubelet.pod import Container, Pod, Resources
from kubelet.sync.admit import NodeAdmissionInfo, PodFailure, check_resource_fit, pod_requests


class PodAllocation:
    """Tracks a pod's desired and allocated resources for in-place resize.

    `desired` is the pod as it is in the API. `pod` is the same pod with its allocated resources, which the rest of the
    kubelet acts on.
    """

    def __init__(self, pod: Pod) -> None:
        #: The pod as it is in the API.
        self.desired = pod
        self.pod = _with_resources(pod, *_resources_from_status(pod))
        #: (`Deferred` or `Infeasible`, message) while a resize is pending, and since when.
        self.pending: tuple[str, str] | None = None
        self.pending_since = math.inf
        self._generation = 0
        #: A resize was accepted, and its completion has not been reported yet.
        self._is_resize_accepted = False

    @property
    def needs_resize(self) -> bool:
        """Whether the desired resources differ from the allocated resources."""
        return self.desired is not self.pod

    @property
    def is_new_resize(self) -> bool:
        """Whether a resize is requested and has not been evaluated yet."""
        return self.needs_resize and (self.pending is None or self.desired.metadata.generation != self._generation)

    def update(self, pod: Pod, *, admitted: bool) -> None:
        """Records a new version of the pod.

        Until it is admitted, a new pod gets whatever it requests. A pod from before a kubelet restart keeps the
        resources in its status.
        """
        before = self.pod
        self.desired = pod
        container_resources = {container.name: container.resources for container in before.long_running_containers}
        self.pod = _with_resources(
            pod, *((container_resources, before.spec.resources) if admitted else _resources_from_status(pod))
        )
        if not self.needs_resize:
            self.pending = None
            self.pending_since = math.inf

    def has_completed(self, before: Obj, after: Obj) -> bool:
        """Returns whether an in-place pod resize finished between the pod statuses `before` and `after`."""
        was_resizing, is_resizing = (
            find_condition({"status": status}, "PodResizeInProgress") for status in (before, after)
        )
        if is_resizing or not (was_resizing or self._is_resize_accepted):
            return False
        self._is_resize_accepted = False
        return bool(after["phase"] == "Running")

    def accept_resize(self, events: KubeletEventRecorder) -> None:
        self.pod = self.desired
        self.pending = None
        self.pending_since = math.inf
        self._is_resize_accepted = True
        events.event(
            pod_reference(self.pod), NORMAL, "ResizeStarted", f"Pod resize started: {resize_summary(self.pod)}"
        )

    def defer(self, rejection: PodFailure, now: float, events: KubeletEventRecorder) -> bool:
        """Marks the resize as Deferred or Infeasible. Returns whether the pod's status must change."""
        is_new = self.is_new_resize
        reason = "Infeasible" if rejection.reason == "Infeasible" else "Deferred"
        before = self.pending
        self.pending = (reason, rejection.message)
        self.pending_since = min(self.pending_since, now)
        self._generation = self.desired.metadata.generation
        if is_new:
            message = f"Pod resize {reason}: {resize_summary(self.desired, rejection.message)}"
            events.event(pod_reference(self.desired), WARNING, f"Resize{reason}", message)
        return is_new or self.pending != before

    @property
    def sort_key(self) -> tuple[bool, int, bool, float]:
        """The sort key for pending resizes: non-increasing first, then by priority, QoS class and waiting time."""
        allocated = pod_requests(self.pod)
        desired = pod_requests(self.desired)
        grows = any(desired.get(name, ZERO) > allocated.get(name, ZERO) for name in ("cpu", "memory"))
        return grows, -(self.desired.spec.priority or 0), qos_class(self.desired) != "Guaranteed", self.pending_since


class NodeResourcePool:
    """The node's allocatable resources and its pods' requests, summed once for all pending resizes."""

    def __init__(self, pods: Iterable[Pod], node: NodeAdmissionInfo) -> None:
        self._node = node
        self._requests = {pod.uid: pod_requests(pod) for pod in pods}
        self._used = aggregate_containers(self._requests.values(), ())

    def try_reserve(self, pod: Pod) -> PodFailure | None:
        """Tries to reserve node resources for a resized pod in place of its previous requests.

        Returns None on success. If the new requests do not fit, nothing changes and the reason is returned.
        """
        previous = self._requests[pod.uid]
        if (
            self._node.static_cpus
            and qos_class(pod) == "Guaranteed"
            and pod_requests(pod).get("cpu") != previous.get("cpu")
        ):
            message = 'Resize is infeasible for Guaranteed Pods alongside CPU Manager policy "static"'
            return PodFailure("Infeasible", message)
        used_by_others = {name: amount - previous.get(name, ZERO) for name, amount in self._used.items()}
        rejection = check_resource_fit(pod, used_by_others, len(self._requests) - 1, self._node)
        if rejection is None:
            self._requests[pod.uid] = pod_requests(pod)
            self._used = aggregate_containers((used_by_others, self._requests[pod.uid]), ())
        return rejection


def grant_resizes(
    pending: Iterable[PodAllocation],
    reserve: Callable[[Pod], PodFailure | None],
    now: float,
    events: KubeletEventRecorder,
) -> list[PodAllocation]:
    """Accepts the pending resizes that fit. Returns the allocations that changed.

    `reserve` takes a pod's resources, or returns why it cannot. A resize may grow one resource and shrink another, so
    the rest are retried after each success.
    """
    remaining = sorted(pending, key=lambda allocation: allocation.sort_key)
    rejections: dict[int, PodFailure] = {}
    accepted: list[PodAllocation] = []
    accepted_before = -1
    while accepted_before < len(accepted):
        accepted_before = len(accepted)
        for candidate in remaining:
            rejection = reserve(candidate.desired)
            if rejection is None:
                candidate.accept_resize(events)
                accepted.append(candidate)
            else:
                rejections[id(candidate)] = rejection
        remaining = [candidate for candidate in remaining if candidate.needs_resize]
    return accepted + [candidate for candidate in remaining if candidate.defer(rejections[id(candidate)], now, events)]


def resize_summary(pod: Pod, error: str = "") -> str:
    """Returns a pod's resources as JSON for resize events."""

    def summarize(containers: Iterable[Container]) -> list[Obj]:
        return [
            {"name": container.name, "resources": _resources_to_json(container.resources)} for container in containers
        ]

    fields: Obj = {
        "initContainers": summarize(pod.spec.initContainers or ()),
        "containers": summarize(pod.spec.containers),
    }
    fields |= {"generation": pod.metadata.generation, "error": error}
    return json.dumps({key: value for key, value in fields.items() if value}, separators=(",", ":"))


def _resources_to_json(resources: Resources) -> Obj:
    return {name: resource_list for name in ("limits", "requests") if (resource_list := getattr(resources, name))}


def _with_resources(pod: Pod, container_resources: dict[str, Resources], pod_resources: Resources | None) -> Pod:
    """Returns the pod with its resources replaced, or the same object if nothing differs.

    `container_resources` is keyed by container name; other containers keep their resources.
    """

    def apply_resources(containers: list[Container]) -> list[Container]:
        return [
            structs.replace(container, resources=container_resources.get(container.name, container.resources))
            for container in containers
        ]

    spec = pod.spec
    affected = [container for container in pod.long_running_containers if container.name in container_resources]
    is_unchanged = all(
        serialize_resources(container)
        == serialize_resources(structs.replace(container, resources=container_resources[container.name]))
        for container in affected
    )
    if is_unchanged and pod_resources == spec.resources:
        return pod
    init_containers = apply_resources(spec.initContainers) if spec.initContainers is not None else None
    new_spec = structs.replace(
        spec, containers=apply_resources(spec.containers), initContainers=init_containers, resources=pod_resources
    )
    return structs.replace(pod, spec=new_spec)


def _resources_from_status(pod: Pod) -> tuple[dict[str, Resources], Resources | None]:
    """Returns the container and pod-level resources recorded in the pod's status."""
    names = {container.name for container in pod.long_running_containers}
    entries = [*(pod.status.get("initContainerStatuses") or ()), *(pod.status.get("containerStatuses") or ())]
    container_resources = {
        entry["name"]: Resources(limits=entry["resources"].get("limits"), requests=entry["resources"].get("requests"))
        for entry in entries
        if entry["name"] in names and entry.get("resources") is not None
    }
    pod_resources = pod.spec.resources
    if pod_resources is None or not find_condition({"status": pod.status}, "PodResizePending"):
        return container_resources, pod_resources
    status_resources = pod.status.get("resources") or {}
    overhead = parse_resource_list(pod.spec.overhead)

    def allocated(name: str) -> dict[str, int | str | float] | None:
        desired, reported = (
            getattr(pod_resources, name),
            parse_resource_list(status_resources.get(name)),
        )  # the status counts the overhead, too
        without_overhead = {key: str(amount - overhead.get(key, ZERO)) for key, amount in reported.items()}
        return {key: without_overhead.get(key, amount) for key, amount in desired.items()} if desired else desired

    return container_resources, Resources(limits=allocated("limits"), requests=allocated("requests"))
