"""Pods that wait for a node: ready ones sorted by priority, and failed ones until something has changed and their
backoff is over.

Pure: `now` is an argument. A pod is in exactly one of

    active         a heap by (highest priority, earliest arrival)
    backing off    until its time comes: 1 s after the first failure, doubled each time, 10 s at most, or as configured
    unschedulable  until an event that may help moves it, or five minutes have passed
    gated          while spec.schedulingGates is not empty (KEP-3521)
    in flight      popped, being decided; cluster events that arrive meanwhile are tracked

Unschedulable pods are grouped by the plugins that excluded them. For an event, one check decides for a whole group, so
the cost depends on the number of pods in the groups that it may help.
"""

import heapq
from collections.abc import Callable
from dataclasses import dataclass, field
from enum import Enum
from itertools import count
from math import inf

from component_base.backoff import exponential_delay
from scheduler.pod_info import PodInfo

UNSCHEDULABLE_SECONDS = 300.0


class QueueState(Enum):
    ACTIVE = "active"
    BACKOFF = "backoff"
    UNSCHEDULABLE = "unschedulable"
    GATED = "gated"
    IN_FLIGHT = "in flight"


@dataclass(slots=True)
class QueuedPod:
    """A pod in the scheduling queue, with its attempts and backoff. Upstream: QueuedPodInfo."""

    pod: PodInfo
    enqueued_at: float
    active_since: float | None = None  # when it first entered the active queue
    attempts: int = 0
    state: QueueState | None = None
    backoff_until: float = 0.0
    diagnosed_at: float = -inf  # when a full cycle last rejected it, if unchanged since
    blocked_by: frozenset[str] = frozenset()  # the plugins that rejected it
    events_seen: int | None = None  # the event count when it was popped; None if it has changed since
    hint_evaluations: int = 0  # queueing hints evaluated since its last attempt
    sequence: int = 0  # number of its newest heap entry; older ones are ignored


@dataclass(slots=True)
class SchedulingQueue:
    #: The initial and the maximum backoff, in seconds.
    backoff: tuple[float, float] = 1.0, 10.0
    pods: dict[str, QueuedPod] = field(default_factory=dict)  # by uid
    _active: list[tuple[int, float, int, str]] = field(default_factory=list)
    _timers: list[tuple[float, int, str]] = field(default_factory=list)  # backing off, or unschedulable for long
    _unschedulable: dict[frozenset[str], dict[str, QueuedPod]] = field(default_factory=dict)  # by `blocked_by`
    _event_count: int = 0
    _counts: dict[QueueState, int] = field(default_factory=lambda: dict.fromkeys(QueueState, 0))
    _sequences: "count[int]" = field(default_factory=lambda: count(1))

    def set_pod(self, pod: PodInfo, now: float) -> None:
        """Adds or updates an unscheduled pod. An unschedulable pod is retried if its spec or labels changed."""
        queued = self.pods.setdefault(pod.uid, QueuedPod(pod, now))
        changed = queued.pod.pod.spec != pod.pod.spec or queued.pod.pod.metadata.labels != pod.pod.metadata.labels
        queued.pod = pod
        if changed:
            queued.diagnosed_at = -inf
            queued.events_seen = None
        if queued.state in (None, QueueState.GATED) or (changed and queued.state is QueueState.UNSCHEDULABLE):
            self._enqueue(queued, now)

    def remove(self, uid: str) -> None:
        queued = self.pods.pop(uid, None)
        if queued is not None:
            self._set_state(queued, None)

    def pop(self, now: float) -> QueuedPod | None:
        """Returns the next pod to schedule, or None if no pod is ready."""
        while self._timers and self._timers[0][0] <= now:
            _, sequence, uid = heapq.heappop(self._timers)
            if self._is_current(sequence, uid):
                self._enqueue(self.pods[uid], now)
        while self._active:
            _, _, sequence, uid = heapq.heappop(self._active)
            if self._is_current(sequence, uid) and (queued := self.pods[uid]).state is QueueState.ACTIVE:
                self._set_state(queued, QueueState.IN_FLIGHT)
                queued.attempts += 1
                queued.events_seen = self._event_count
                return queued
        return None

    def requeue_failed(self, uid: str, blocked_by: frozenset[str], now: float, is_diagnosed: bool = True) -> None:
        """Requeues a pod after a failed attempt. With empty `blocked_by` (binding failed), it only backs off."""
        queued = self.pods.get(uid)
        if queued is None or queued.state is not QueueState.IN_FLIGHT:
            return
        initial, maximum = self.backoff
        queued.backoff_until = now + exponential_delay(queued.attempts - 1, initial, maximum)
        queued.blocked_by = blocked_by
        queued.hint_evaluations = 0
        queued.diagnosed_at = now if is_diagnosed else queued.diagnosed_at
        if blocked_by and queued.events_seen == self._event_count:
            self._set_state(queued, QueueState.UNSCHEDULABLE)
            self._wake_at(queued, queued.diagnosed_at + UNSCHEDULABLE_SECONDS)
        else:
            self._enqueue(queued, now)

    def move_unschedulable(
        self, now: float, plugins: frozenset[str] | None = None, hint: Callable[[QueuedPod], bool] = bool
    ) -> None:
        """Requeues the unschedulable pods that any of `plugins` rejected (None: all) after a cluster event.

        `hint` is the queueing hint that selects the affected pods (KEP-4247).
        """
        self._event_count += 1
        groups = [
            group
            for blocked_by, group in self._unschedulable.items()
            if plugins is None or not plugins.isdisjoint(blocked_by)
        ]
        for queued in [pod for group in groups for pod in group.values() if hint(pod)]:
            self._enqueue(queued, now)

    def next_due(self) -> float | None:
        """Returns the time at which the next backoff or unschedulable timeout expires, or None."""
        while self._timers and not self._is_current(*self._timers[0][1:]):
            heapq.heappop(self._timers)
        return self._timers[0][0] if self._timers else None

    def counts(self) -> dict[str, int]:
        return {state.value: total for state, total in self._counts.items()}

    def _enqueue(self, queued: QueuedPod, now: float) -> None:
        if queued.pod.pod.spec.schedulingGates or queued.pod.awaits_resource_claims:
            self._set_state(queued, QueueState.GATED)
        elif queued.backoff_until <= now:
            self._set_state(queued, QueueState.ACTIVE)
            queued.active_since = now if queued.active_since is None else queued.active_since
            queued.sequence = next(self._sequences)
            heapq.heappush(self._active, (-queued.pod.priority, queued.enqueued_at, queued.sequence, queued.pod.uid))
        else:
            self._set_state(queued, QueueState.BACKOFF)
            self._wake_at(queued, queued.backoff_until)

    def _set_state(self, queued: QueuedPod, state: QueueState | None) -> None:
        """Moves a pod to another sub-queue; None removes it."""
        uid = queued.pod.uid
        if queued.state is not None:
            self._counts[queued.state] -= 1
        if queued.state is QueueState.UNSCHEDULABLE:
            del self._unschedulable[queued.blocked_by][uid]
            if not self._unschedulable[queued.blocked_by]:
                del self._unschedulable[queued.blocked_by]
        queued.state = state
        if state is not None:
            self._counts[state] += 1
        if state is QueueState.UNSCHEDULABLE:
            self._unschedulable.setdefault(queued.blocked_by, {})[uid] = queued

    def _wake_at(self, queued: QueuedPod, due: float) -> None:
        queued.sequence = next(self._sequences)
        heapq.heappush(self._timers, (due, queued.sequence, queued.pod.uid))

    def _is_current(self, sequence: int, uid: str) -> bool:
        queued = self.pods.get(uid)
        return queued is not None and queued.sequence == sequence


#: The plugins whose result a new or relabelled pod may change. Extenders declare no events, so they are always
#: included.
POD_ADDED = frozenset({"PodTopologySpread", "InterPodAffinity", "Extender"})
#: A pod terminates, is resized or is bound to another node.
POD_REMOVED = POD_ADDED | {
    "NodeResourcesFit",
    "NodePorts",
    "VolumeRestrictions",
    "NodeVolumeLimits",
    "DefaultPreemption",
}
#: For these, only pods with certain ports, labels or terms matter.
HINTED_PLUGINS = frozenset({"NodePorts", "PodTopologySpread", "InterPodAffinity"})
#: Another pod's claim or volume has changed, or an attachment.
OTHERS_STORAGE_CHANGED = frozenset({"NodeVolumeLimits", "Extender"})
STORAGE_CHANGED = OTHERS_STORAGE_CHANGED | {"VolumeBinding", "VolumeZone"}
DEVICES_CHANGED = frozenset({"DynamicResources", "Extender"})
DEVICE_CLASS_CHANGED = DEVICES_CHANGED | {"NodeResourcesFit"}
#: Frees the pod's assumed resources, volumes and devices, which no watch event reports.
BINDING_FAILED = POD_REMOVED | STORAGE_CHANGED | DEVICES_CHANGED
