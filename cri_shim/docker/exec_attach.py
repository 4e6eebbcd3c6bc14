"""Exec and attach on Docker."""

import asyncio
import contextlib
import os
import signal
from collections.abc import Mapping, Sequence
from functools import partial

from component_base.rpc import Code, RpcError
from component_base.task_groups import side_tasks
from cri_shim.core import ShimContext
from cri_shim.docker.engine_api import Docker
from cri_shim.docker.output import DockerOutput, StreamDemuxer
from cri_shim.records import ContainerRecord
from cri_shim.streaming.channels import CommandChannels

READ_SIZE = 64 << 10
#: A background process may keep the output open, so reading stops this long after the exit.
DRAIN_SECONDS = 10.0
#: Docker is polled for the exit of an exec process, starting at this interval.
FIRST_POLL_SECONDS = 0.01
MAX_POLL_SECONDS = 1.0
#: The exit code after SIGKILL, also for processes that are killed with their container.
KILLED = 128 + signal.SIGKILL
#: An unlikely detach sequence. Docker's default begins with ctrl-p, which it would swallow from the user's input.
DETACH_KEYS = "ctrl-^,ctrl-@,ctrl-^,ctrl-@"
#: If a process cannot start, Docker writes this to the output instead of returning an error.
NOT_STARTED = b"OCI runtime exec failed"


class DockerCommands:
    def __init__(self, core: ShimContext, docker: Docker) -> None:
        self._core, self._docker, self._clock = core, docker, core.clock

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
            async with side_tasks() as start:
                copying = start(output.copy(reader))
                start(_feed_stdin(writer, channels))
                if tty:
                    start(channels.pass_resizes(partial(self._resize, f"/exec/{exec_id}")))
                    start(channels.pass_hang_up(partial(self._kill, exec_id)))
                code = await self._ended(record, exec_id, copying)
                await channels.wait_output_sent([copying], DRAIN_SECONDS)
        except BaseException:
            await asyncio.shield(self._kill(exec_id, signal.SIGKILL))
            raise
        finally:
            writer.close()
        if output.refusal:
            raise RpcError(Code.UNKNOWN, output.refusal.decode("utf-8", "replace").strip())
        if code is None:
            raise RpcError(Code.UNKNOWN, f"Docker did not start {command[0]!r} in container {record.id}")
        return code

    async def _ended(self, record: ContainerRecord, exec_id: str, copying: asyncio.Task[None]) -> int | None:
        """Waits for an exec process to exit. Returns the exit code, or None if it never started."""
        delay = FIRST_POLL_SECONDS
        while True:
            await asyncio.wait([copying], timeout=DRAIN_SECONDS)
            state = await self._docker.call("GET", f"/exec/{exec_id}/json")
            if not state["Running"]:
                return state["ExitCode"]
            if copying.done():
                # Docker notices the exit a little later, and a process may close its output and keep running.
                if record.finished_at:
                    return KILLED
                await self._clock.sleep(delay)
                delay = min(2 * delay, MAX_POLL_SECONDS)

    async def _resize(self, path: str, width: int, height: int) -> None:
        await self._docker.call("POST", f"{path}/resize", {"w": width, "h": height})

    async def _kill(self, exec_id: str, number: int) -> None:
        """Signals an exec process by its host PID, since Docker has no API for that."""
        with contextlib.suppress(RpcError, ProcessLookupError):
            state = await self._docker.call("GET", f"/exec/{exec_id}/json")
            if state["Running"] and state["Pid"]:
                os.kill(state["Pid"], number)

    async def attach(self, record: ContainerRecord, channels: CommandChannels, heard: int = -1) -> None:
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
        path, output = f"/containers/{record.id}", self._core.store.running(record.id).io
        known = {}
        if config.stdin_once and heard > 0 and isinstance(output, DockerOutput):
            known = await asyncio.to_thread(output.heard, heard)
        reader, writer = await self._docker.connect(f"{path}/attach", parameters)
        try:
            async with side_tasks() as start:
                copying = start(CommandOutput(channels, config.tty, known).copy(reader))
                ends = [copying, start(channels.disconnected.wait())]
                if config.stdin or config.tty:
                    feeding = start(_feed_stdin(writer, channels))
                    if channels.ends_with_input(config):
                        ends.append(feeding)
                if config.tty:
                    start(channels.pass_resizes(partial(self._resize, path)))
                await asyncio.wait(ends, return_when=asyncio.FIRST_COMPLETED)
        finally:
            writer.close()


class CommandOutput:
    """Copies Docker's exec or attach output to a client, omitting the first `skip_bytes` of each stream."""

    def __init__(self, channels: CommandChannels, tty: bool, known: Mapping[str, int] | None = None) -> None:
        self._channels, self._known = channels, dict(known or {})
        self._frames = None if tty else StreamDemuxer()
        #: Docker's reason if the process could not start.
        self.refusal = b""

    async def copy(self, reader: asyncio.StreamReader) -> None:
        first = True
        while data := await reader.read(READ_SIZE):
            for name, piece in self._frames.feed(data) if self._frames else [("stdout", data)]:
                if first and piece.startswith(NOT_STARTED):
                    self.refusal = piece
                    continue
                first = False
                old = min(self._known.get(name, 0), len(piece))
                if old:
                    self._known[name] -= old
                if old < len(piece):
                    await self._channels.say(name, piece[old:])


async def _feed_stdin(writer: asyncio.StreamWriter, channels: CommandChannels) -> None:
    if channels.stdin is None:
        return
    with contextlib.suppress(ConnectionError):
        while data := await channels.stdin():
            writer.write(data)
            await writer.drain()
        writer.write_eof()
