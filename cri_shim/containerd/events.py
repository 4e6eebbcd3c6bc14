"""Detects container exits from containerd's events, and from its task list after a disconnect or shim restart."""

import asyncio
import logging
from collections.abc import AsyncIterator

from google.protobuf.timestamp_pb2 import Timestamp

from component_base import tasks as background
from component_base.backoff import Backoff
from component_base.rpc import RpcError
from cri_shim import linux_syscalls
from cri_shim.cgroups import CgroupReader
from cri_shim.containerd import task_shim
from cri_shim.containerd.containers import ContainerdContainers
from cri_shim.containerd_client import MARK_TOPIC, ContainerdClient
from cri_shim.records import ContainerRecord
from cri_shim.shim_context import ContainerTransientState, ShimContext
from cri_shim.stdio.container_io import ContainerIO
from skiff_pb.containerd import containerd_pb2 as pb

logger = logging.getLogger(__name__)

RETRY_SECONDS = 0.5
MAX_RETRY_SECONDS = 10.0
#: While containerd is down, its shims retry the report of an exit, at most every five seconds.
LATE_EVENT_SECONDS = 6.0


class ContainerdEvents:
    def __init__(
        self,
        shim: ShimContext,
        containerd: ContainerdClient,
        containers: ContainerdContainers,
        cgroups: CgroupReader,
        containerd_socket: str = "",
    ) -> None:
        self._shim = shim
        self._containerd = containerd
        self._containers = containers
        self._cgroups = cgroups
        self._containerd_socket = containerd_socket
        #: The containers whose exit is awaited at their containerd-shim.
        self._watched_directly: set[str] = set()
        self.connected = asyncio.Event()

    async def watch(self) -> None:
        """Handles containerd's events until cancelled. After a disconnect, resubscribes and reconciles with the task
        list.
        """
        backoff = Backoff(RETRY_SECONDS, MAX_RETRY_SECONDS)
        while True:
            try:
                async for envelope in self._subscribe():
                    if envelope.topic == MARK_TOPIC:
                        await self.reconcile()
                        self.connected.set()
                        backoff.reset()
                    else:
                        self._dispatch(envelope)
            except RpcError as error:
                logger.warning("containerd event stream failed (%s); retrying in %.1f s", error.message, backoff.delay)
            for record in self._shim.store.containers.values():
                if record.started_at and not record.finished_at and record.id not in self._watched_directly:
                    self._watched_directly.add(record.id)
                    background.spawn(self._keep_exit_code(record), f"exit code of {record.id[:12]}")
            await self._shim.clock.sleep(backoff.step())

    async def _keep_exit_code(self, record: ContainerRecord) -> None:
        """Notes a container's exit code without containerd, for `container_lost`. Else a Job would run again."""
        result = await task_shim.wait_for_exit(self._containerd_socket, self._containerd.namespace, record.id)
        self._watched_directly.discard(record.id)
        if result is not None and not record.exited_at and not record.finished_at:
            record.exit_code, record.exited_at = result.exit_status, result.exited_at.ToNanoseconds()

    async def _subscribe(self) -> AsyncIterator[pb.Envelope]:
        """Yields containerd's events, including our own marker event once. After the marker, none can be missed."""
        marker = f"{self._shim.rng.getrandbits(64):016x}"
        marker_seen = False
        marker_task = background.spawn(self._publish_marker(marker), "mark the event stream")
        try:
            async for envelope in self._containerd.events():
                if envelope.topic == MARK_TOPIC:
                    if envelope.event.value != marker.encode() or marker_seen:
                        continue
                    marker_seen = True
                    marker_task.cancel()
                yield envelope
        finally:
            marker_task.cancel()

    async def _publish_marker(self, marker: str) -> None:
        """Publishes the marker event until cancelled; its arrival is the only sign that the subscription is active."""
        while True:
            try:
                await self._containerd.publish_marker(marker)
            except RpcError as error:
                logger.debug("containerd does not accept events yet: %s", error.message)
            await self._shim.clock.sleep(0.05)

    def _dispatch(self, envelope: pb.Envelope) -> None:
        if envelope.topic == "/tasks/oom":
            oom = pb.ProcessId.FromString(envelope.event.value)
            if record := self._shim.store.containers.get(oom.container_id):
                record.oom_killed = True
            return
        exit_event = pb.TaskExit.FromString(envelope.event.value)
        if exit_event.id != exit_event.container_id:
            return
        if exit_event.container_id in self._shim.store.containers:
            work = self.container_exited(exit_event.container_id, exit_event.exit_status, exit_event.exited_at)
        elif exit_event.container_id in self._shim.store.sandboxes:
            work = self.sandbox_exited(exit_event.container_id)
        else:
            return
        background.spawn(work, f"exit of {exit_event.container_id[:12]}")

    async def container_exited(self, container_id: str, status: int, exited_at: Timestamp) -> None:
        shim = self._shim
        transient = shim.store.transient_state(container_id)
        async with transient.lock:
            record = shim.store.containers.get(container_id)
            if record is None or record.finished_at or not record.started_at:
                return
            if isinstance(transient.io, ContainerIO):
                transient.io.process_exited()
            if not record.oom_killed:
                sandbox = shim.store.sandboxes.get(record.sandbox_id)
                parent = sandbox.pod_config().linux.cgroup_parent if sandbox else ""
                record.oom_killed = await asyncio.to_thread(self._cgroups.oom_kills, parent, record.id) > 0
            record.exit_code, record.exited_at = (
                status,
                exited_at.ToNanoseconds() if exited_at.seconds else shim.now_ns(),
            )
            await self._shim.save_exit(record)  # first: only the task knows the code, and this process may be killed
            await self._delete_task(container_id)
            await self._shim.record_container_exit(record, status, record.exited_at)

    async def sandbox_exited(self, sandbox_id: str) -> None:
        unexpected = sandbox_id in self._shim.store.live_sandboxes
        self._shim.record_sandbox_exit(sandbox_id)
        if unexpected:
            await self._delete_task(sandbox_id)

    async def _delete_task(self, task_id: str) -> None:
        backoff = Backoff(RETRY_SECONDS)
        for _ in range(5):
            try:
                await self._containerd.delete_task(task_id)
                return
            except RpcError as error:
                logger.warning("cannot delete exited task %s, retrying: %s", task_id, error.message)
            await self._shim.clock.sleep(backoff.step())

    async def reconcile(self) -> None:
        """Reconciles the shim's records with containerd's tasks."""
        started = {record.id for record in self._shim.store.containers.values() if record.started_at}
        live = set(self._shim.store.live_sandboxes)
        shim, tasks = self._shim, await self._containerd.tasks()
        for sandbox in list(shim.store.sandboxes.values()):
            if sandbox.id in shim.store.live_sandboxes and sandbox.id not in live:  # started after listing
                continue
            task = tasks.get(sandbox.id)
            is_running = task is not None and sandbox.pid and task.status not in (pb.CREATED, pb.STOPPED)
            # After a reboot the files may still exist, but the namespaces are no longer mounted on them.
            pinned = sandbox.pinned and all(
                linux_syscalls.is_namespace_pinned(path) for path in sandbox.pinned.values()
            )
            if (is_running or pinned) and not sandbox.stopped:
                shim.store.live_sandboxes.add(sandbox.id)
                continue
            shim.store.live_sandboxes.discard(sandbox.id)
            if task is not None and task.status == pb.STOPPED:
                await self._delete_task(sandbox.id)
        for record in list(shim.store.containers.values()):
            if record.started_at and record.id not in started:  # the list may be older than its start
                tasks = await self._containerd.tasks()
            await self._reconcile_container(record, tasks.get(record.id))

    async def _reconcile_container(self, record: ContainerRecord, task: pb.Process | None) -> None:
        transient = self._shim.store.transient_state(record.id)
        if record.finished_at:
            transient.exited.set()
            if task is not None and not record.started_at:  # containerd went down while it started the process
                await self._kill_and_delete(record)
            return
        if transient.lock.locked() or (task is not None and task.status == pb.UNKNOWN):
            # A request is starting or stopping it right now, or its containerd-shim is too slow to tell its state.
            background.spawn(self._recheck(record, transient), f"state of {record.id[:12]}")
        elif task is None:
            if record.started_at and self.connected.is_set():
                background.spawn(self._wait_for_exit(record), f"end of {record.id[:12]}")
            elif record.started_at:
                await self._shim.container_lost(record)
        elif task.status == pb.CREATED and not record.started_at:
            await self._kill_and_delete(record)
        else:
            if not record.started_at:  # the previous shim died between starting the task and recording it
                record.started_at = self._shim.now_ns()
                record.pid = task.pid
            if transient.io is None:
                await self._resume_logging(record, transient)
            if task.status == pb.STOPPED:
                await self.container_exited(record.id, task.exit_status, task.exited_at)

    async def _kill_and_delete(self, record: ContainerRecord) -> None:
        await self._containers.signal(record.id, 9)
        await self._delete_task(record.id)

    async def _recheck(self, record: ContainerRecord, transient: ContainerTransientState) -> None:
        try:
            async with transient.lock:
                task = await self._containerd.task(record.id)
            if task is not None and task.status == pb.UNKNOWN:
                await self._shim.clock.sleep(RETRY_SECONDS)
            if record.id in self._shim.store.containers:
                await self._reconcile_container(record, task)
        except RpcError as error:
            logger.info("containerd is unavailable (%s); will reconcile after reconnecting", error.message)

    async def _resume_logging(self, record: ContainerRecord, transient: ContainerTransientState) -> None:
        """Reattaches to a container's output. Errors are only logged, so that other containers are unaffected."""
        io = self._containers.create_io(record)
        try:
            await asyncio.to_thread(io.prepare)
        except OSError as error:
            # Read its output anyway: the container would block on full pipes.
            logger.warning("the output of container %s is lost until its log can be opened: %s", record.id, error)
        try:
            io.resume()
        except OSError as error:
            io.close()
            logger.warning("the output of container %s cannot be read: %s", record.id, error)
            return
        transient.io = io
        logger.info("resumed logging for container %s", record.id)

    async def _wait_for_exit(self, record: ContainerRecord) -> None:
        """Waits for a late exit event, then marks the container as lost.

        Since 1.7, containerd drops tasks that exited while it was down, and reports their exits later if the
        pod has a pause container. For other pods, see `_keep_exit_code`.
        """
        await self._shim.clock.sleep(LATE_EVENT_SECONDS)
        await self._shim.container_lost(record)
