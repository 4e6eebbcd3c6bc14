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
    arrived: float
    active_since: float | None = None  # when it first entered the active queue
    attempts: int = 0
    place: QueueState | None = None
    ready_at: float = 0.0
    explained_at: float = -inf  # when a full cycle last rejected it, if unchanged since
    blocked_by: frozenset[str] = frozenset()  # the plugins that rejected it
    events_seen: int | None = None  # the event count when it was popped; None if it has changed since
    compared: int = 0  # queueing hints evaluated since its last attempt
    ticket: int = 0  # number of its newest heap entry; older ones are ignored


@dataclass(slots=True)
class SchedulingQueue:
    #: The initial and the maximum backoff, in seconds.
    backoff: tuple[float, float] = 1.0, 10.0
    waiting: dict[str, QueuedPod] = field(default_factory=dict)  # by uid
    _active: list[tuple[int, float, int, str]] = field(default_factory=list)
    _timed: list[tuple[float, int, str]] = field(default_factory=list)  # backing off, or unschedulable for long
    _held: dict[frozenset[str], dict[str, QueuedPod]] = field(default_factory=dict)  # by `blocked_by`
    _events: int = 0
    _counts: dict[QueueState, int] = field(default_factory=lambda: dict.fromkeys(QueueState, 0))
    _tickets: "count[int]" = field(default_factory=lambda: count(1))

    def set_pod(self, pod: PodInfo, now: float) -> None:
        """Adds or updates an unscheduled pod. An unschedulable pod is retried if its spec or labels changed."""
        known = self.waiting.setdefault(pod.uid, QueuedPod(pod, now))
        changed = known.pod.pod.spec != pod.pod.spec or known.pod.pod.metadata.labels != pod.pod.metadata.labels
        known.pod = pod
        if changed:
            known.explained_at, known.events_seen = -inf, None
        if known.place in (None, QueueState.GATED) or (changed and known.place is QueueState.UNSCHEDULABLE):
            self._enter(known, now)

    def remove(self, uid: str) -> None:
        found = self.waiting.pop(uid, None)
        if found is not None:
            self._put(found, None)

    def pop(self, now: float) -> QueuedPod | None:
        """Returns the next pod to schedule, or None if no pod is ready."""
        while self._timed and self._timed[0][0] <= now:
            _, ticket, uid = heapq.heappop(self._timed)
            if self._is_current(ticket, uid):
                self._enter(self.waiting[uid], now)
        while self._active:
            _, _, ticket, uid = heapq.heappop(self._active)
            if self._is_current(ticket, uid) and (found := self.waiting[uid]).place is QueueState.ACTIVE:
                self._put(found, QueueState.IN_FLIGHT)
                found.attempts += 1
                found.events_seen = self._events
                return found
        return None

    def failed(self, uid: str, blocked_by: frozenset[str], now: float, is_explained: bool = True) -> None:
        """Requeues a pod after a failed attempt. With empty `blocked_by` (binding failed), it only backs off."""
        queued = self.waiting.get(uid)
        if queued is None or queued.place is not QueueState.IN_FLIGHT:
            return
        first, longest = self.backoff
        queued.ready_at = now + min(longest, first * 2.0 ** min(queued.attempts - 1, 30))  # more may overflow
        queued.blocked_by, queued.compared = blocked_by, 0
        queued.explained_at = now if is_explained else queued.explained_at
        if blocked_by and queued.events_seen == self._events:
            self._put(queued, QueueState.UNSCHEDULABLE)
            self._wake_at(queued, queued.explained_at + UNSCHEDULABLE_SECONDS)
        else:
            self._enter(queued, now)

    def move(self, now: float, plugins: frozenset[str] | None = None, only: Callable[[QueuedPod], bool] = bool) -> None:
        """Requeues the unschedulable pods that any of `plugins` rejected (None: all) after a cluster event.

        `hint` is the queueing hint that selects the affected pods (KEP-4247).
        """
        self._events += 1
        helped = [group for by, group in self._held.items() if plugins is None or not plugins.isdisjoint(by)]
        for found in [one for group in helped for one in group.values() if only(one)]:
            self._enter(found, now)

    def next_due(self) -> float | None:
        """Returns the time at which the next backoff or unschedulable timeout expires, or None."""
        while self._timed and not self._is_current(*self._timed[0][1:]):
            heapq.heappop(self._timed)
        return self._timed[0][0] if self._timed else None

    def counts(self) -> dict[str, int]:
        return {place.value: number for place, number in self._counts.items()}

    def _enter(self, queued: QueuedPod, now: float) -> None:
        if queued.pod.pod.spec.schedulingGates or queued.pod.awaits_claims:
            self._put(queued, QueueState.GATED)
        elif queued.ready_at <= now:
            self._put(queued, QueueState.ACTIVE)
            queued.active_since = now if queued.active_since is None else queued.active_since
            queued.ticket = next(self._tickets)
            heapq.heappush(self._active, (-queued.pod.priority, queued.arrived, queued.ticket, queued.pod.uid))
        else:
            self._put(queued, QueueState.BACKOFF)
            self._wake_at(queued, queued.ready_at)

    def _put(self, queued: QueuedPod, place: QueueState | None) -> None:
        """Moves a pod to another sub-queue; None removes it."""
        uid = queued.pod.uid
        if queued.place is not None:
            self._counts[queued.place] -= 1
        if queued.place is QueueState.UNSCHEDULABLE:
            del self._held[queued.blocked_by][uid]
            if not self._held[queued.blocked_by]:
                del self._held[queued.blocked_by]
        queued.place = place
        if place is not None:
            self._counts[place] += 1
        if place is QueueState.UNSCHEDULABLE:
            self._held.setdefault(queued.blocked_by, {})[uid] = queued

    def _wake_at(self, found: QueuedPod, due: float) -> None:
        found.ticket = next(self._tickets)
        heapq.heappush(self._timed, (due, found.ticket, found.pod.uid))

    def _is_current(self, ticket: int, uid: str) -> bool:
        found = self.waiting.get(uid)
        return found is not None and found.ticket == ticket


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
SELECTIVE = frozenset({"NodePorts", "PodTopologySpread", "InterPodAffinity"})
#: Another pod's claim or volume has changed, or an attachment.
OTHERS_STORAGE_CHANGED = frozenset({"NodeVolumeLimits", "Extender"})
STORAGE_CHANGED = OTHERS_STORAGE_CHANGED | {"VolumeBinding", "VolumeZone"}
DEVICES_CHANGED = frozenset({"DynamicResources", "Extender"})
DEVICE_CLASS_CHANGED = DEVICES_CHANGED | {"NodeResourcesFit"}
#: Frees the pod's assumed resources, volumes and devices, which no watch event reports.
BINDING_FAILED = POD_REMOVED | STORAGE_CHANGED | DEVICES_CHANGED
