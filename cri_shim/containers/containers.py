"""The container lifecycle: create, start, update resources, stop and remove."""

import asyncio
import logging
import os

from component_base.rpc import Code, RpcError
from component_base.tasks import run_shielded
from cri_shim.backend import ContainerBackend, ContainerCreateRequest, ImageBackend
from cri_shim.oci.oci_resources import linux_resources
from cri_shim.records import ContainerRecord
from cri_shim.shim_context import ShimContext
from cri_shim.views import signal_number
from skiff_pb.cri import runtime_pb2 as cri

logger = logging.getLogger(__name__)

SIGKILL = 9
KILL_TIMEOUT = 60.0


class ContainerLifecycle:
    def __init__(self, shim: ShimContext, backend: ContainerBackend, images: ImageBackend) -> None:
        self._shim = shim
        self._backend = backend
        self._images = images
        self._reserved_names: set[str] = set()

    async def create(self, sandbox_id: str, config: cri.ContainerConfig, sandbox_config: cri.PodSandboxConfig) -> str:
        shim = self._shim
        sandbox = shim.store.sandbox(sandbox_id)
        if sandbox.id not in shim.store.live_sandboxes:
            raise RpcError(Code.FAILED_PRECONDITION, f"sandbox container {sandbox.id!r} is not running")
        if config.linux.security_context.privileged and not sandbox.pod_config().linux.security_context.privileged:
            raise RpcError(Code.INVALID_ARGUMENT, "no privileged container allowed in sandbox")
        name = _unique_name(sandbox.id, config)
        taken = {
            _unique_name(sandbox.id, sibling.container_config()) for sibling in shim.store.containers_of(sandbox.id)
        }
        if name in taken or name in self._reserved_names:
            raise RpcError(Code.ALREADY_EXISTS, f'failed to reserve container name "{name}": it is reserved')
        image = await self._images.find(config.image.image)
        if image is None:
            raise RpcError(Code.NOT_FOUND, f'failed to resolve image "{config.image.image}": not found')
        self._reserved_names.add(name)
        try:
            target = None
            options = config.linux.security_context.namespace_options
            if options.pid == cri.TARGET:
                target = shim.store.container(options.target_id)
                if target.state != cri.CONTAINER_RUNNING:
                    raise ValueError(f"the target container {target.id} is not running")
            if config.stop_signal != cri.RUNTIME_DEFAULT:
                stop_signal = cri.Signal.Name(config.stop_signal)
            else:
                stop_signal = str(image.process.get("StopSignal") or "SIGTERM")
                signal_number(stop_signal)  # raises ValueError for an unknown one
            record = ContainerRecord(
                id="",
                sandbox_id=sandbox.id,
                config=config.SerializeToString(),
                image_ref=image.reference(config.image.user_specified_image or config.image.image),
                image_id=image.id,
                log_path=os.path.join(sandbox_config.log_directory, config.log_path) if config.log_path else "",
                stop_signal=stop_signal,
                created_at=shim.now_ns(),
            )
            await self._backend.create(record, ContainerCreateRequest(sandbox, config, sandbox_config, image, target))
            shim.store.containers[record.id] = record
            return record.id
        except (ValueError, OSError) as error:
            raise RpcError(Code.INVALID_ARGUMENT, f"failed to create container: {error}") from error
        finally:
            self._reserved_names.discard(name)

    async def start(self, container_id: str) -> None:
        """Starts a container. Shielded from cancellation, so that the record always shows whether a process exists."""
        await run_shielded(self._start_locked(self._shim.store.container(container_id)))

    async def _start_locked(self, record: ContainerRecord) -> None:
        shim = self._shim
        transient = shim.store.transient_state(record.id)
        async with transient.lock:
            if record.state != cri.CONTAINER_CREATED:
                name = cri.ContainerState.Name(record.state)
                raise RpcError(Code.FAILED_PRECONDITION, f'container "{record.id}" is in {name} state')
            if record.sandbox_id not in shim.store.live_sandboxes:
                raise RpcError(Code.FAILED_PRECONDITION, f'sandbox container "{record.sandbox_id}" is not running')
            try:
                transient.io = await self._backend.start(record)
                record.started_at = shim.now_ns()
                await shim.store.save(record)
            except Exception as error:
                message = error.message if isinstance(error, RpcError) else str(error)
                record.pid, record.finished_at = 0, shim.now_ns()
                record.exit_code = 128
                record.reason = "StartError"
                record.message = message
                await shim.save_exit(record)
                try:
                    await self._backend.signal(record.id, SIGKILL)
                    await self._backend.release(record.id)
                except RpcError as failure:
                    text = "container %s did not start and could not be cleaned up: %s"
                    logger.warning(text, record.id, failure.message)
                if transient.io is not None:
                    transient.io.close(remove=True)
                    transient.io = None
                transient.exited.set()
                if isinstance(error, RpcError):
                    raise
                raise RpcError(Code.UNKNOWN, f"failed to start container: {error}") from error

    async def stop(self, container_id: str, timeout: float) -> None:
        """Sends the stop signal, waits `timeout` seconds, then sends SIGKILL. Returns when the container has exited."""
        record = self._shim.store.container(container_id)
        if timeout > 0 and await self._signal_and_wait(record, signal_number(record.stop_signal or "SIGTERM"), timeout):
            return
        if not await self._signal_and_wait(record, SIGKILL, KILL_TIMEOUT):
            raise RpcError(Code.DEADLINE_EXCEEDED, f"container {record.id} did not exit after SIGKILL")

    async def _signal_and_wait(self, record: ContainerRecord, signum: int, timeout: float) -> bool:
        transient = self._shim.store.transient_state(record.id)
        # Take the lock: containerd fails a signal while the task is being started or deleted.
        async with transient.lock:
            if record.state != cri.CONTAINER_RUNNING:
                return True
            if signum == SIGKILL or not transient.stop_signal_sent:
                await self._backend.signal(record.id, signum)
            transient.stop_signal_sent = True
        try:
            async with asyncio.timeout(timeout):
                await transient.exited.wait()
        except TimeoutError:
            logger.info("container %s did not exit within %g s of signal %d", record.id, timeout, signum)
        return transient.exited.is_set()

    async def remove(self, container_id: str) -> ContainerRecord:
        shim = self._shim
        record = shim.store.container(container_id)
        await self.stop(record.id, 0)
        transient = shim.store.transient_state(record.id)
        async with transient.lock:
            if transient.io is not None:
                transient.io.close()
            await self._backend.release(record.id)
            await self._backend.delete(record)
            shim.store.forget(record.id)
        return record

    async def update_resources(self, container_id: str, requested: cri.LinuxContainerResources) -> None:
        shim = self._shim
        record = shim.store.container(container_id)
        async with shim.store.transient_state(record.id).lock:
            if record.state == cri.CONTAINER_EXITED:
                raise RpcError(Code.FAILED_PRECONDITION, f'container "{record.id}" has exited')
            config = record.container_config()
            merged = config.linux.resources
            if requested.hugepage_limits:
                del merged.hugepage_limits[:]  # merging appends to lists, so they must be emptied first
            merged.MergeFrom(requested)
            await self._backend.update_resources(record, linux_resources(merged, shim.traits))
            record.config = config.SerializeToString()
            await shim.store.save(record)

    async def reopen_log(self, container_id: str) -> None:
        record = self._shim.store.container(container_id)
        io = self._shim.store.transient_state(record.id).io
        if record.state != cri.CONTAINER_RUNNING or io is None:
            raise RpcError(Code.FAILED_PRECONDITION, "container is not running")
        io.reopen_log()


def _unique_name(sandbox_id: str, config: cri.ContainerConfig) -> str:
    return "_".join([config.metadata.name, sandbox_id, str(config.metadata.attempt)])
