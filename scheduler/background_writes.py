"""API writes that do not block scheduling: PodScheduled conditions, nominations and deletion of preemption victims."""

import asyncio
import logging
from collections.abc import Callable, Sequence

from apimachinery.errors import tolerate
from component_base.clock import Clock
from component_base.tasks import for_each_concurrently, spawn
from kubeclient.request_errors import failures
from scheduler.binding import SchedulerClient
from scheduler.cache import Nomination
from scheduler.preemption import PreemptionCandidate
from scheduler.views import Pod

log = logging.getLogger(__name__)

#: The most concurrent condition writes, each on its own connection. Bindings matter more and have a higher limit.
MAX_CONCURRENT_WRITES = 8
#: The most concurrent preemptions, and the most concurrent victim deletions of each.
MAX_CONCURRENT_PREEMPTIONS, MAX_CONCURRENT_DELETIONS = 32, 4


class PodConditionWriter:
    """Writes PodScheduled=False conditions, serially per pod. Only a pod's latest update is queued, to bound the
    backlog.
    """

    def __init__(self, client: SchedulerClient, clock: Clock) -> None:
        self._client = client
        self._clock = clock
        self._pending: dict[str, tuple[Pod, str, str]] = {}
        #: UIDs of the pods whose conditions are being written.
        self._in_flight: set[str] = set()

    def put(self, pod: Pod, message: str, reason: str = "Unschedulable") -> None:
        self._pending[pod.metadata.uid] = pod, message, reason
        self._dispatch()

    def drop(self, uid: str) -> None:
        """Discards the queued update of a pod that no longer needs scheduling."""
        self._pending.pop(uid, None)

    def _dispatch(self) -> None:
        while len(self._in_flight) < MAX_CONCURRENT_WRITES:
            uid = next((uid for uid in self._pending if uid not in self._in_flight), None)
            if uid is None:
                return
            pod, message, reason = self._pending.pop(uid)
            self._in_flight.add(uid)
            spawn(self._write(pod, message, reason), f"report {pod.key}")

    async def _write(self, pod: Pod, message: str, reason: str) -> None:
        try:
            await self._client.mark_unschedulable(pod, message, self._clock.now(), reason)
        except failures() as error:
            log.debug("failed to update the PodScheduled condition of %s: %s", pod.key, error)
        finally:
            self._in_flight.discard(pod.metadata.uid)
            self._dispatch()


class PreemptionExecutor:
    """Writes nominatedNodeName and deletes preemption victims.

    `nominated` maps pod UIDs to nominations. `on_failure` is called when a pod loses its nomination because preemption
    failed.
    """

    def __init__(
        self, client: SchedulerClient, clock: Clock, nominated: dict[str, Nomination], on_failure: Callable[[], None]
    ) -> None:
        self._client = client
        self._clock = clock
        self._nominated = nominated
        self._on_failure = on_failure
        self._semaphore = asyncio.Semaphore(MAX_CONCURRENT_PREEMPTIONS)

    def submit(self, pod: Pod, preemption: PreemptionCandidate | None, displaced: Sequence[Pod]) -> None:
        """Starts the API writes for a preemption in the background.

        They clear nominatedNodeName of the `displaced` pods, and delete the victims if the preemptor `pod` is still
        nominated.
        """
        nomination = self._nominated.get(pod.metadata.uid)
        spawn(self._preempt(pod, nomination, preemption, displaced), f"preempt for {pod.key}")

    async def _preempt(
        self, pod: Pod, nomination: Nomination | None, preemption: PreemptionCandidate | None, displaced: Sequence[Pod]
    ) -> None:
        uid = pod.metadata.uid
        async with self._semaphore:
            try:
                for other in displaced:
                    if other.metadata.uid not in self._nominated:  # it may have found another node since
                        with tolerate(404, 409):  # it is gone, or another pod has its name
                            await self._client.nominate(other, "")
                if preemption is not None and self._nominated.get(uid) is nomination:
                    await self._client.nominate(pod, preemption.node)
                    await for_each_concurrently(
                        preemption.victims,
                        lambda victim: self._evict(victim.pod, pod, preemption.node),
                        MAX_CONCURRENT_DELETIONS,
                    )
            except failures() as error:
                log.debug("preemption failed for %s: %s", pod.key, error)
                if nomination is not None and self._nominated.get(uid) is nomination:
                    del self._nominated[uid]  # perhaps no victim was deleted: start over
                    self._on_failure()

    async def _evict(self, victim: Pod, preemptor: Pod, node: str) -> None:
        with tolerate(404):  # already deleted
            await self._client.evict(victim, preemptor, self._clock.now())
            self._client.event(
                victim, "Normal", "Preempted", f"Preempted by pod {preemptor.metadata.uid} on node {node}", preemptor
            )
