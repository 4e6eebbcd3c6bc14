"""Detects container exits from Docker's events, and by inspecting all containers after a disconnect."""

import asyncio
import json
import logging
import signal
from typing import Any

from component_base import tasks
from component_base.backoff import Backoff
from component_base.rpc import RpcError, ignore_missing
from cri_shim.docker.containers import DockerContainers
from cri_shim.docker.docker_records import DockerRecords
from cri_shim.docker.engine_api import DockerEngineClient
from cri_shim.docker.exec_attach import SIGKILL_EXIT_CODE
from cri_shim.docker.output import DockerLogCopier, parse_timestamp_ns
from cri_shim.records import ContainerRecord
from cri_shim.shim_context import UNKNOWN_EXIT, ContainerTransientState, ShimContext

logger = logging.getLogger(__name__)

RETRY_SECONDS = 0.5
MAX_RETRY_SECONDS = 10.0
#: How long to wait for Docker's OOM event, which may arrive after the container's exit event.
OOM_EVENT_DELAY = 0.3


class DockerEvents:
    def __init__(
        self, shim: ShimContext, docker: DockerEngineClient, records: DockerRecords, containers: DockerContainers
    ) -> None:
        self._shim = shim
        self._docker = docker
        self._records = records
        self._containers = containers
        self.connected = asyncio.Event()

    async def watch(self) -> None:
        """Handles Docker's events until cancelled. After a reconnect, reconciles all records with its containers."""
        backoff = Backoff(RETRY_SECONDS, MAX_RETRY_SECONDS)
        while True:
            # Request the last second, too, so that no event is missed before Docker begins to send them.
            since = int(self._shim.clock.now()) - 1
            filters = {"type": ["container"], "event": ["die", "oom"], **self._records.filters}
            partial_line = b""
            try:
                async for chunk in self._docker.stream(
                    "GET", "/events", {"since": since, "filters": json.dumps(filters)}
                ):
                    if not chunk:
                        await self.reconcile()
                        self.connected.set()
                        backoff.reset()
                    *lines, partial_line = (partial_line + chunk).split(b"\n")
                    for line in filter(None, lines):
                        self._dispatch(json.loads(line))
            except RpcError as error:
                logger.warning("Docker event stream failed (%s); retrying in %.1f s", error.message, backoff.delay)
            await self._shim.clock.sleep(backoff.step())

    def _dispatch(self, event: dict[str, Any]) -> None:
        container_id = event["Actor"]["ID"]
        if event["Action"] == "oom":
            if record := self._shim.store.containers.get(container_id):
                record.oom_killed = True
        elif container_id in self._shim.store.containers:
            killed = event["Actor"].get("Attributes", {}).get("exitCode") == str(SIGKILL_EXIT_CODE)
            tasks.spawn(
                self._handle_exit(container_id, OOM_EVENT_DELAY if killed else 0.0), f"exit of {container_id[:12]}"
            )
        elif container_id in self._shim.store.sandboxes:
            self._shim.record_sandbox_exit(container_id)

    async def reconcile(self) -> None:
        for sandbox in list(self._shim.store.sandboxes.values()):
            state = await self._inspect_state(sandbox.id)
            if state is not None and state["Running"] and state["Pid"] == sandbox.pid and not sandbox.stopped:
                self._shim.store.live_sandboxes.add(sandbox.id)
            else:
                self._shim.store.live_sandboxes.discard(sandbox.id)
        for container in list(self._shim.store.containers.values()):
            await self._reconcile_container(container)

    async def _inspect_state(self, container_id: str) -> dict[str, Any] | None:
        """Returns Docker's `State` of a container; None if it has been removed."""
        inspected = await ignore_missing(self._docker.call("GET", f"/containers/{container_id}/json"))
        return inspected["State"] if inspected is not None else None

    async def _reconcile_container(self, record: ContainerRecord) -> None:
        transient = self._shim.store.transient_state(record.id)
        if record.finished_at:
            transient.exited.set()
            if not record.started_at:  # Docker may have gone away while it started the process
                await self._containers.signal(record.id, signal.SIGKILL)
            return
        if transient.lock.locked():
            # A request is starting or stopping it right now, but its exit event may still have been missed.
            tasks.spawn(self._handle_exit(record.id), f"recheck {record.id[:12]}")
            return
        state = await self._inspect_state(record.id)
        if state is not None and parse_timestamp_ns(state["StartedAt"]) and not record.started_at:
            # The previous shim died between starting it and recording the start.
            record.started_at, record.pid = parse_timestamp_ns(state["StartedAt"]), state["Pid"]
        if not record.started_at:
            return
        if state is not None and (not isinstance(transient.io, DockerLogCopier) or transient.io.is_done):
            await self._resume_logging(record, transient)
        if state is not None and state["Running"]:
            await self._containers.watch_oom(record)
        else:
            await self._handle_exit(record.id)

    async def _resume_logging(self, record: ContainerRecord, transient: ContainerTransientState) -> None:
        """Resumes copying a container's log. Errors are only logged, so that other containers are unaffected."""
        if transient.io is not None:
            transient.io.close()
            transient.io = None
        output = DockerLogCopier(self._docker, record)
        try:
            await asyncio.to_thread(output.open)
            output.follow()
        except OSError as error:
            output.close()
            logger.warning("the output of container %s stays in Docker's log only: %s", record.id, error)
            return
        transient.io = output

    async def _handle_exit(self, container_id: str, delay: float = 0.0) -> None:
        await self._shim.clock.sleep(delay)
        async with self._shim.store.transient_state(container_id).lock:
            record = self._shim.store.containers.get(container_id)
            if record is None or record.finished_at or not record.started_at:
                return
            state = await self._inspect_state(container_id)
            if state is None:
                await self._shim.record_container_exit(record, UNKNOWN_EXIT, self._shim.now_ns(), "Unknown")
            elif not state["Running"]:
                killed = await self._containers.was_oom_killed(container_id, state["ExitCode"])
                record.oom_killed = record.oom_killed or killed or state["OOMKilled"]
                await self._shim.record_container_exit(
                    record, state["ExitCode"], parse_timestamp_ns(state["FinishedAt"])
                )
