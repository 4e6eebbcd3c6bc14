"""Records how containers and sandboxes end, and announces changes to those who watch."""

import logging

from component_base.rpc import RpcError
from cri_shim import views
from cri_shim.core import Core
from cri_shim.records import ContainerRecord
from skiff_pb.cri import runtime_pb2 as cri

logger = logging.getLogger(__name__)

UNKNOWN_EXIT = 255


class Lifecycle:
    def __init__(self, core: Core) -> None:
        self._core = core

    async def finish(self, record: ContainerRecord, status: int, at_ns: int, reason: str = "") -> None:
        """The caller holds the container's lock."""
        running = self._core.store.running(record.id)
        if running.io is not None:
            await running.io.wait_drained()
            running.io.close(remove=True)
            running.io = None
        record.pid, record.exit_code, record.finished_at = 0, status, max(at_ns, record.started_at)
        record.reason = reason
        await self.note(record)
        running.exited.set()
        self.announce(record.id, record.sandbox_id, cri.CONTAINER_STOPPED_EVENT)

    async def note(self, record: ContainerRecord) -> None:
        """Saves an end. If that fails, the state in memory is right; later, the missing process shows the end."""
        try:
            await self._core.store.save(record)
        except RpcError as error:
            logger.warning("the end of container %s could not be saved: %s", record.id, error.message)

    async def lost(self, record: ContainerRecord) -> None:
        """Records the end of a container whose process the runtime no longer knows."""
        async with self._core.store.running(record.id).lock:
            if not record.finished_at and record.id in self._core.store.containers:
                code, reason = (record.exit_code, "") if record.exited_at else (UNKNOWN_EXIT, "Unknown")
                await self.finish(record, code, record.exited_at or self._core.now_ns(), reason)

    def sandbox_ended(self, sandbox_id: str) -> None:
        core = self._core
        if sandbox_id in core.store.live_sandboxes:
            logger.warning("sandbox %s ended by itself", sandbox_id)
            core.store.live_sandboxes.discard(sandbox_id)
        self.announce(sandbox_id, sandbox_id, cri.CONTAINER_STOPPED_EVENT)

    def announce(self, container_id: str, sandbox_id: str, kind: cri.ContainerEventType) -> None:
        """Sends an event with the pod's whole state to all subscribers, as the kubelet's event-driven mode expects."""
        core = self._core
        if not core.feed.wanted:
            return
        event = cri.ContainerEventResponse(
            container_id=container_id, container_event_type=kind, created_at=core.now_ns()
        )
        sandbox = core.store.sandboxes.get(sandbox_id)
        if sandbox is not None:
            event.pod_sandbox_status.CopyFrom(views.sandbox_status(sandbox, sandbox_id in core.store.live_sandboxes))
        event.containers_statuses.extend(views.container_status(each) for each in core.store.containers_of(sandbox_id))
        core.feed.publish(event)
