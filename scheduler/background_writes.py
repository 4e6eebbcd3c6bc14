"""API writes that do not block scheduling: PodScheduled conditions, nominations and deletion of preemption victims."""

import asyncio
import logging
from collections.abc import Callable, Sequence

from apimachinery.errors import tolerate
from component_base.clock import Clock
from component_base.tasks import for_each, spawn
from kubeclient.failures import failures
from scheduler.binding import SchedulerClient
from scheduler.cache import Nomination
from scheduler.preemption import Preemption
from scheduler.views import Pod

log = logging.getLogger(__name__)

#: The most concurrent condition writes, each on its own connection. Bindings matter more and have a higher limit.
MAX_REPORTING = 8
#: The most concurrent preemptions, and the most concurrent victim deletions of each.
MAX_PREEMPTING, MAX_VICTIMS = 32, 4


class PodConditionWriter:
    """Writes PodScheduled=False conditions, serially per pod. Only a pod's latest update is queued, to bound the
    backlog.
    """

    def __init__(self, cluster: SchedulerClient, clock: Clock) -> None:
        self._cluster = cluster
        self._clock = clock
        self._waiting: dict[str, tuple[Pod, str, str]] = {}
        #: UIDs of the pods whose conditions are being written.
        self._writing: set[str] = set()

    def put(self, pod: Pod, message: str, reason: str = "Unschedulable") -> None:
        self._waiting[pod.metadata.uid] = pod, message, reason
        self._start()

    def drop(self, uid: str) -> None:
        """Discards the queued update of a pod that no longer needs scheduling."""
        self._waiting.pop(uid, None)

    def _start(self) -> None:
        while len(self._writing) < MAX_REPORTING:
            uid = next((uid for uid in self._waiting if uid not in self._writing), None)
            if uid is None:
                return
            pod, message, reason = self._waiting.pop(uid)
            self._writing.add(uid)
            spawn(self._write(pod, message, reason), f"report {pod.key}")

    async def _write(self, pod: Pod, message: str, reason: str) -> None:
        try:
            await self._cluster.mark_unschedulable(pod, message, self._clock.now(), reason)
        except failures() as error:
            log.debug("failed to update the PodScheduled condition of %s: %s", pod.key, error)
        finally:
            self._writing.discard(pod.metadata.uid)
            self._start()


class PreemptionExecutor:
    """Writes nominatedNodeName and deletes preemption victims.

    `nominated` maps pod UIDs to nominations. `on_failure` is called when a pod loses its nomination because preemption
    failed.
    """

    def __init__(
        self, cluster: SchedulerClient, clock: Clock, nominated: dict[str, Nomination], failed: Callable[[], None]
    ) -> None:
        self._cluster = cluster
        self._clock = clock
        self._nominated = nominated
        self._failed = failed
        self._slots = asyncio.Semaphore(MAX_PREEMPTING)

    def put(self, pod: Pod, chosen: Preemption | None, losers: Sequence[Pod]) -> None:
        """In the background, clears the nominations of `displaced`, and deletes the victims if `pod` is still
        nominated.
        """
        nomination = self._nominated.get(pod.metadata.uid)
        spawn(self._make_room(pod, nomination, chosen, losers), f"preempt for {pod.key}")

    async def _make_room(
        self, pod: Pod, nomination: Nomination | None, chosen: Preemption | None, losers: Sequence[Pod]
    ) -> None:
        uid = pod.metadata.uid
        async with self._slots:
            try:
                for other in losers:
                    if other.metadata.uid not in self._nominated:  # it may have found another node since
                        with tolerate(404, 409):  # it is gone, or another pod has its name
                            await self._cluster.nominate(other, "")
                if chosen is not None and self._nominated.get(uid) is nomination:
                    await self._cluster.nominate(pod, chosen.node)
                    await for_each(chosen.victims, lambda one: self._evict(one.pod, pod, chosen.node), MAX_VICTIMS)
            except failures() as error:
                log.debug("preemption failed for %s: %s", pod.key, error)
                if nomination is not None and self._nominated.get(uid) is nomination:
                    del self._nominated[uid]  # perhaps no victim was deleted: start anew
                    self._failed()

    async def _evict(self, victim: Pod, by: Pod, node: str) -> None:
        with tolerate(404):  # already deleted
            await self._cluster.evict(victim, by, self._clock.now())
            self._cluster.event(victim, "Normal", "Preempted", f"Preempted by pod {by.metadata.uid} on node {node}", by)
