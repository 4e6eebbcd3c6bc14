"""Pauses pods with the cgroup freezer while a backup captures their volumes; see `contracts/pod_pause.py`."""

import asyncio
import logging
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager, closing, suppress
from pathlib import Path

import msgspec

from component_base import cgroup_freezer
from component_base.clock import Clock
from component_base.linux import bind_private_socket
from component_base.tasks import wait_for_first
from contracts.pod_pause import PauseRequest, PauseResponse
from kubelet.containers.cgroups import CgroupManager

log = logging.getLogger(__name__)
POLL_SECONDS = 0.002


class PodPauser:
    """Serves requests to pause pods, one at a time. `suspend_probes` takes the pods' UIDs."""

    def __init__(
        self,
        cgroups: CgroupManager,
        cgroup_root: str,
        suspend_probes: Callable[[Sequence[str]], AbstractContextManager[object]],
        clock: Clock,
    ) -> None:
        self._cgroups = cgroups
        self._cgroup_root = cgroup_root
        self._suspend_probes = suspend_probes
        self._clock = clock
        self._lock = asyncio.Lock()

    async def serve(self, path: Path) -> None:
        """Resumes the pods that a killed kubelet has left paused, then serves until cancelled."""
        for cgroup in self._pod_cgroups().values():
            cgroup_freezer.thaw(cgroup)
        async with await asyncio.start_unix_server(self._handle, sock=bind_private_socket(path)) as server:
            await server.serve_forever()

    def _pod_cgroups(self) -> dict[str, Path]:
        paths = self._cgroups.list_pod_cgroups(self._cgroup_root)
        return {uid: self._cgroups.directory("freezer", path) for uid, path in paths.items()}

    async def _handle(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        def respond(response: PauseResponse) -> None:
            writer.write(msgspec.json.encode(response) + b"\n")

        async def wait_for_client() -> None:
            with suppress(ConnectionError):
                await reader.read(1)

        with closing(writer):
            try:
                request = msgspec.json.decode(await reader.readline(), type=PauseRequest)
                cgroups = [cgroup for uid, cgroup in self._pod_cgroups().items() if uid in request.pod_uids]
                if request.seconds:
                    await wait_for_first(self._pause(request, cgroups, respond), wait_for_client())
                else:
                    respond(PauseResponse(tuple(map(str, cgroups))))
            except (OSError, ValueError, msgspec.DecodeError) as error:
                respond(PauseResponse(error=str(error)))

    async def _pause(
        self, request: PauseRequest, cgroups: Sequence[Path], respond: Callable[[PauseResponse], None]
    ) -> None:
        async with self._lock:
            started = self._clock.monotonic()
            try:
                with self._suspend_probes(request.pod_uids):
                    for cgroup in cgroups:
                        cgroup_freezer.freeze(cgroup)
                    while not all(map(cgroup_freezer.is_frozen, cgroups)):
                        if self._clock.monotonic() - started >= request.seconds:
                            raise TimeoutError(f"a process did not stop within {request.seconds:g}s")
                        await self._clock.sleep(POLL_SECONDS)
                    respond(PauseResponse(tuple(map(str, cgroups))))
                    await self._clock.sleep(started + request.seconds - self._clock.monotonic())
            finally:
                for cgroup in cgroups:
                    cgroup_freezer.thaw(cgroup)
                seconds = self._clock.monotonic() - started
                log.info("paused pods %s for %.3f s", ", ".join(request.pod_uids), seconds)
