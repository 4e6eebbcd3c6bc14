"""The pod lifecycle event generator (PLEG): uses the runtime's event stream, or else relists every second."""

import asyncio
import contextlib
import logging
from collections.abc import Callable, Mapping

from component_base.clock import Clock
from component_base.rpc import Code
from component_base.tasks import spawn
from kubelet import metrics
from kubelet.containers.config import POD_UID
from kubelet.cri.client import CriClient, CriError

log = logging.getLogger(__name__)

RELIST_PERIOD = 1.0
EVENTED_RELIST_PERIOD = 300.0
RELIST_THRESHOLD = 180.0

#: uid -> (id, state) of its sandboxes and containers.
RuntimeSnapshot = Mapping[str, set[tuple[str, int]]]


class Pleg:
    """The pod lifecycle event generator: wakes a pod's worker when its containers change state."""

    def __init__(self, runtime: CriClient, clock: Clock, on_change: Callable[[str], None]) -> None:
        self._runtime = runtime
        self._clock = clock
        self._on_change = on_change
        self._snapshot: RuntimeSnapshot = {}
        #: When the runtime last responded, or last had an open stream.
        self._active_at = clock.monotonic()
        self._streaming = False
        self._failing = False
        self._relisted_at: float | None = None

    @property
    def healthy(self) -> bool:
        return self.seconds_since_active < RELIST_THRESHOLD

    @property
    def seconds_since_active(self) -> float:
        return 0.0 if self._streaming else self._clock.monotonic() - self._active_at

    async def run(self) -> None:
        supported = True
        while True:
            if await self.relist() and supported:
                supported = await self._watch_events()
            await self._clock.sleep(RELIST_PERIOD)

    async def relist(self) -> bool:
        """Lists sandboxes and containers, and wakes the pods that changed. Returns False if the runtime call fails."""
        start = self._clock.monotonic()
        if self._relisted_at is not None:
            metrics.RELIST_INTERVAL.observe(start - self._relisted_at)
        self._relisted_at = start
        try:
            snapshot: dict[str, set[tuple[str, int]]] = {}
            for item in (await self._runtime.list_sandboxes()) + (await self._runtime.list_containers()):
                snapshot.setdefault(item.labels.get(POD_UID, ""), set()).add((item.id, item.state))
        except CriError as failure:
            if not self._failing:
                log.warning("cannot list the runtime's containers: %s", failure)
            self._failing = True
            return False
        self._failing = False
        self._active_at = self._clock.monotonic()
        metrics.RELIST_SECONDS.observe(self._active_at - start)
        snapshot.pop("", None)
        previous = self._snapshot
        self._snapshot = snapshot
        for uid in previous.keys() | snapshot.keys():
            if previous.get(uid) != snapshot.get(uid):
                self._on_change(uid)
        return True

    async def _delayed_relist(self) -> None:
        """Lists again after the stream has begun, to find changes since the first list."""
        await self._clock.sleep(RELIST_PERIOD)
        await self.relist()

    async def _watch_events(self) -> bool:
        """Runs until the stream ends or the next full list is due. Returns False if the runtime has no event stream."""
        self._streaming = True
        relist_task = spawn(self._delayed_relist(), "pleg: relist after the event stream started")
        try:
            async with asyncio.timeout(EVENTED_RELIST_PERIOD), contextlib.aclosing(self._runtime.events()) as events:
                async for event in events:
                    uid = event.pod_sandbox_status.metadata.uid
                    if uid:
                        self._on_change(uid)
        except TimeoutError:
            return True
        except CriError as failure:
            if failure.code is Code.UNIMPLEMENTED:
                return False
            if not self._failing:
                log.warning("the runtime's event stream broke: %s", failure)
        finally:
            # The last list is as old as the stream; without this the node would be NotReady until the next one.
            self._streaming, self._active_at = False, self._clock.monotonic()
            relist_task.cancel()
        return True
