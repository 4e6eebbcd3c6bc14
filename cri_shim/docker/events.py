"""Detects container exits from Docker's events, and by inspecting all containers after a disconnect."""

import asyncio
import json
import logging
import signal
from typing import Any

from component_base import tasks
from component_base.rpc import RpcError, ignore_missing
from cri_shim.core import UNKNOWN_EXIT, ShimContext, TransientState
from cri_shim.docker.containers import DockerContainers
from cri_shim.docker.docker_records import DockerRecords
from cri_shim.docker.engine_api import Docker
from cri_shim.docker.exec_attach import KILLED
from cri_shim.docker.output import DockerOutput, nanoseconds
from cri_shim.records import ContainerRecord

logger = logging.getLogger(__name__)

RETRY_SECONDS = 0.5
MAX_RETRY_SECONDS = 10.0
#: How long to wait for Docker's OOM event, which may arrive after the container's exit event.
LATE_SECONDS = 0.3


class DockerEvents:
    def __init__(self, core: ShimContext, docker: Docker, records: DockerRecords, containers: DockerContainers) -> None:
        self._core, self._docker = core, docker
        self._records, self._containers = records, containers
        self.connected = asyncio.Event()

    async def follow(self) -> None:
        """Handles Docker's events until cancelled. After a reconnect, reconciles all records with its containers."""
        delay = RETRY_SECONDS
        while True:
            # Request the last second, too, so that no event is missed before Docker begins to send them.
            since = int(self._core.clock.now()) - 1
            filters = {"type": ["container"], "event": ["die", "oom"], **self._records.filters}
            left = b""
            try:
                async for piece in self._docker.stream(
                    "GET", "/events", {"since": since, "filters": json.dumps(filters)}
                ):
                    if not piece:
                        await self.reconcile()
                        self.connected.set()
                        delay = RETRY_SECONDS
                    *lines, left = (left + piece).split(b"\n")
                    for line in filter(None, lines):
                        self._dispatch(json.loads(line))
            except RpcError as error:
                logger.warning("Docker event stream failed (%s); retrying in %.1f s", error.message, delay)
            await self._core.clock.sleep(delay)
            delay = min(delay * 2, MAX_RETRY_SECONDS)

    def _dispatch(self, event: dict[str, Any]) -> None:
        identity = event["Actor"]["ID"]
        if event["Action"] == "oom":
            if record := self._core.store.containers.get(identity):
                record.oom_killed = True
        elif identity in self._core.store.containers:
            killed = event["Actor"].get("Attributes", {}).get("exitCode") == str(KILLED)
            tasks.spawn(self._container_ended(identity, LATE_SECONDS if killed else 0.0), f"exit of {identity[:12]}")
        elif identity in self._core.store.sandboxes:
            self._core.sandbox_ended(identity)

    async def reconcile(self) -> None:
        for sandbox in list(self._core.store.sandboxes.values()):
            state = await self._state(sandbox.id)
            if state is not None and state["Running"] and state["Pid"] == sandbox.pid and not sandbox.stopped:
                self._core.store.live_sandboxes.add(sandbox.id)
            else:
                self._core.store.live_sandboxes.discard(sandbox.id)
        for container in list(self._core.store.containers.values()):
            await self._reconcile_container(container)

    async def _state(self, identity: str) -> dict[str, Any] | None:
        """Returns Docker's `State` of a container; None if it has been removed."""
        found = await ignore_missing(self._docker.call("GET", f"/containers/{identity}/json"))
        return found["State"] if found is not None else None

    async def _reconcile_container(self, record: ContainerRecord) -> None:
        running = self._core.store.running(record.id)
        if record.finished_at:
            running.exited.set()
            if not record.started_at:  # Docker may have gone away while it started the process
                await self._containers.signal(record.id, signal.SIGKILL)
            return
        if running.lock.locked():
            # A request is starting or stopping it right now, but its exit event may still have been missed.
            tasks.spawn(self._container_ended(record.id), f"recheck {record.id[:12]}")
            return
        state = await self._state(record.id)
        if state is not None and nanoseconds(state["StartedAt"]) and not record.started_at:
            # The previous shim died between starting it and recording the start.
            record.started_at, record.pid = nanoseconds(state["StartedAt"]), state["Pid"]
        if not record.started_at:
            return
        if state is not None and (not isinstance(running.io, DockerOutput) or running.io.has_ended):
            await self._follow_output(record, running)
        if state is not None and state["Running"]:
            await self._containers.watch_memory(record)
        else:
            await self._container_ended(record.id)

    async def _follow_output(self, record: ContainerRecord, running: TransientState) -> None:
        """Resumes copying a container's log. Errors are only logged, so that other containers are unaffected."""
        if running.io is not None:
            running.io.close()
            running.io = None
        output = DockerOutput(self._docker, record)
        try:
            await asyncio.to_thread(output.open)
            output.follow()
        except OSError as error:
            output.close()
            logger.warning("the output of container %s stays in Docker's log only: %s", record.id, error)
            return
        running.io = output

    async def _container_ended(self, container_id: str, wait: float = 0.0) -> None:
        await self._core.clock.sleep(wait)
        async with self._core.store.running(container_id).lock:
            record = self._core.store.containers.get(container_id)
            if record is None or record.finished_at or not record.started_at:
                return
            state = await self._state(container_id)
            if state is None:
                await self._core.container_ended(record, UNKNOWN_EXIT, self._core.now_ns(), "Unknown")
            elif not state["Running"]:
                killed = await self._containers.was_oom_killed(container_id, state["ExitCode"])
                record.oom_killed = record.oom_killed or killed or state["OOMKilled"]
                await self._core.container_ended(record, state["ExitCode"], nanoseconds(state["FinishedAt"]))
