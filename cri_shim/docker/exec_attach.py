"""Exec and attach on Docker."""

import asyncio
import contextlib
import os
import signal
from collections.abc import Mapping, Sequence
from functools import partial

from component_base.backoff import Backoff
from component_base.rpc import Code, RpcError
from component_base.task_groups import background_tasks
from cri_shim.docker.engine_api import DockerEngineClient
from cri_shim.docker.output import DockerLogCopier, StreamDemuxer
from cri_shim.records import ContainerRecord
from cri_shim.shim_context import ShimContext
from cri_shim.streaming.channels import CommandChannels

READ_SIZE = 64 << 10
#: A background process may keep the output open, so reading stops this long after the exit.
DRAIN_SECONDS = 10.0
#: Docker is polled for the exit of an exec process, starting at this interval.
FIRST_POLL_SECONDS = 0.01
MAX_POLL_SECONDS = 1.0
#: The exit code after SIGKILL, also for processes that are killed with their container.
SIGKILL_EXIT_CODE = 128 + signal.SIGKILL
#: An unlikely detach sequence. Docker's default begins with ctrl-p, which it would swallow from the user's input.
DETACH_KEYS = "ctrl-^,ctrl-@,ctrl-^,ctrl-@"
#: If a process cannot start, Docker writes this to the output instead of returning an error.
EXEC_FAILED_PREFIX = b"OCI runtime exec failed"


class DockerExecBackend:
    def __init__(self, shim: ShimContext, docker: DockerEngineClient) -> None:
        self._shim = shim
        self._docker = docker
        self._clock = shim.clock

    async def execute(
        self, record: ContainerRecord, command: Sequence[str], channels: CommandChannels, *, tty: bool
    ) -> int:
        body = {
            "Cmd": list(command),
            "AttachStdin": channels.stdin is not None,
            "AttachStdout": True,
            "AttachStderr": not tty,
            "Tty": tty,
            "Env": ["TERM=xterm"] if tty else [],
            "DetachKeys": DETACH_KEYS,
        }
        exec_id = (await self._docker.call("POST", f"/containers/{record.id}/exec", body=body))["Id"]
        reader, writer = await self._docker.connect(f"/exec/{exec_id}/start", body={"Detach": False, "Tty": tty})
        output = CommandOutput(channels, tty)
        try:
            async with background_tasks() as start:
                copy_task = start(output.copy(reader))
                start(_feed_stdin(writer, channels))
                if tty:
                    start(channels.forward_resizes(partial(self._resize, f"/exec/{exec_id}")))
                    start(channels.hang_up_on_disconnect(partial(self._kill, exec_id)))
                code = await self._wait_for_exit(record, exec_id, copy_task)
                await channels.wait_output_sent([copy_task], DRAIN_SECONDS)
        except BaseException:
            await asyncio.shield(self._kill(exec_id, signal.SIGKILL))
            raise
        finally:
            writer.close()
        if output.start_error:
            raise RpcError(Code.UNKNOWN, output.start_error.decode("utf-8", "replace").strip())
        if code is None:
            raise RpcError(Code.UNKNOWN, f"Docker did not start {command[0]!r} in container {record.id}")
        return code

    async def _wait_for_exit(self, record: ContainerRecord, exec_id: str, copy_task: asyncio.Task[None]) -> int | None:
        """Waits for an exec process to exit. Returns the exit code, or None if it never started."""
        backoff = Backoff(FIRST_POLL_SECONDS, MAX_POLL_SECONDS)
        while True:
            await asyncio.wait([copy_task], timeout=DRAIN_SECONDS)
            state = await self._docker.call("GET", f"/exec/{exec_id}/json")
            if not state["Running"]:
                return state["ExitCode"]
            if copy_task.done():
                # Docker notices the exit a little later, and a process may close its output and keep running.
                if record.finished_at:
                    return SIGKILL_EXIT_CODE
                await self._clock.sleep(backoff.step())

    async def _resize(self, path: str, width: int, height: int) -> None:
        await self._docker.call("POST", f"{path}/resize", {"w": width, "h": height})

    async def _kill(self, exec_id: str, signum: int) -> None:
        """Signals an exec process by its host PID, since Docker has no API for that."""
        with contextlib.suppress(RpcError, ProcessLookupError):
            state = await self._docker.call("GET", f"/exec/{exec_id}/json")
            if state["Running"] and state["Pid"]:
                os.kill(state["Pid"], signum)

    async def attach(self, record: ContainerRecord, channels: CommandChannels, log_offset: int = -1) -> None:
        config = record.container_config()
        parameters: dict[str, str | int] = {
            "stream": 1,
            "stdin": int(config.stdin and channels.stdin is not None),
            "stdout": 1,
            "stderr": 1,
            # The only client of `kubectl run -i` also gets what was written before it came.
            "logs": int(config.stdin_once),
            "detachKeys": DETACH_KEYS,
        }
        path = f"/containers/{record.id}"
        output = self._shim.store.transient_state(record.id).io
        skip_bytes = {}
        if config.stdin_once and log_offset > 0 and isinstance(output, DockerLogCopier):
            skip_bytes = await asyncio.to_thread(output.stream_offsets, log_offset)
        reader, writer = await self._docker.connect(f"{path}/attach", parameters)
        try:
            async with background_tasks() as start:
                copy_task = start(CommandOutput(channels, config.tty, skip_bytes).copy(reader))
                exit_conditions = [copy_task, start(channels.disconnected.wait())]
                if config.stdin or config.tty:
                    stdin_task = start(_feed_stdin(writer, channels))
                    if channels.detaches_on_stdin_eof(config):
                        exit_conditions.append(stdin_task)
                if config.tty:
                    start(channels.forward_resizes(partial(self._resize, path)))
                await asyncio.wait(exit_conditions, return_when=asyncio.FIRST_COMPLETED)
        finally:
            writer.close()


class CommandOutput:
    """Copies Docker's exec or attach output to a client, omitting the first `skip_bytes` of each stream."""

    def __init__(self, channels: CommandChannels, tty: bool, skip_bytes: Mapping[str, int] | None = None) -> None:
        self._channels = channels
        self._skip_bytes = dict(skip_bytes or {})
        self._demuxer = None if tty else StreamDemuxer()
        #: Docker's reason if the process could not start.
        self.start_error = b""

    async def copy(self, reader: asyncio.StreamReader) -> None:
        first = True
        while data := await reader.read(READ_SIZE):
            for stream, chunk in self._demuxer.feed(data) if self._demuxer else [("stdout", data)]:
                if first and chunk.startswith(EXEC_FAILED_PREFIX):
                    self.start_error = chunk
                    continue
                first = False
                skipped = min(self._skip_bytes.get(stream, 0), len(chunk))
                if skipped:
                    self._skip_bytes[stream] -= skipped
                if skipped < len(chunk):
                    await self._channels.write_output(stream, chunk[skipped:])


async def _feed_stdin(writer: asyncio.StreamWriter, channels: CommandChannels) -> None:
    if channels.stdin is None:
        return
    with contextlib.suppress(ConnectionError):
        while data := await channels.stdin():
            writer.write(data)
            await writer.drain()
        writer.write_eof()
