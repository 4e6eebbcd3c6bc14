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

RELIST = 1.0
EVENTED_RELIST = 300.0
HEALTHY_WITHIN = 180.0

#: uid -> (id, state) of its sandboxes and containers.
RuntimeSnapshot = Mapping[str, set[tuple[str, int]]]


class Pleg:
    """The pod lifecycle event generator: wakes a pod's worker when its containers change state."""

    def __init__(self, runtime: CriClient, clock: Clock, changed: Callable[[str], None]) -> None:
        self._runtime, self._clock, self._changed = runtime, clock, changed
        self._last: RuntimeSnapshot = {}
        #: When the runtime last responded, or last had an open stream.
        self._active_at = clock.monotonic()
        self._streaming = False
        self._failing = False
        self._looked_at: float | None = None

    @property
    def healthy(self) -> bool:
        return self.silent_for < HEALTHY_WITHIN

    @property
    def silent_for(self) -> float:
        return 0.0 if self._streaming else self._clock.monotonic() - self._active_at

    async def run(self) -> None:
        supported = True
        while True:
            if await self.relist() and supported:
                supported = await self._stream()
            await self._clock.sleep(RELIST)

    async def relist(self) -> bool:
        """Lists sandboxes and containers, and wakes the pods that changed. Returns False if the runtime call fails."""
        began = self._clock.monotonic()
        if self._looked_at is not None:
            metrics.RELIST_INTERVAL.observe(began - self._looked_at)
        self._looked_at = began
        try:
            found: dict[str, set[tuple[str, int]]] = {}
            for one in (await self._runtime.list_sandboxes()) + (await self._runtime.list_containers()):
                found.setdefault(one.labels.get(POD_UID, ""), set()).add((one.id, one.state))
        except CriError as failure:
            if not self._failing:
                log.warning("cannot list the runtime's containers: %s", failure)
            self._failing = True
            return False
        self._failing = False
        self._active_at = self._clock.monotonic()
        metrics.RELIST_SECONDS.observe(self._active_at - began)
        found.pop("", None)
        before, self._last = self._last, found
        for uid in before.keys() | found.keys():
            if before.get(uid) != found.get(uid):
                self._changed(uid)
        return True

    async def _look_again(self) -> None:
        """Lists again after the stream has begun, to find changes since the first list."""
        await self._clock.sleep(RELIST)
        await self.relist()

    async def _stream(self) -> bool:
        """Runs until the stream ends or the next full list is due. Returns False if the runtime has no event stream."""
        self._streaming = True
        again = spawn(self._look_again(), "pleg: relist after the event stream started")
        try:
            async with asyncio.timeout(EVENTED_RELIST), contextlib.aclosing(self._runtime.events()) as events:
                async for event in events:
                    uid = event.pod_sandbox_status.metadata.uid
                    if uid:
                        self._changed(uid)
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
            again.cancel()
        return True
