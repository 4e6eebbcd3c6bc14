"""exec and attach on both backends: no output is lost, and input ends when its client does."""

from __future__ import annotations

import asyncio
import os
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock

import pytest

from component_base.rng import system_rng
from component_base.rpc import Code, RpcError
from cri_shim.containerd.exec_attach import ContainerdExecBackend
from cri_shim.containers.processes import ContainerCommandRunner, OutputBuffer
from cri_shim.docker.exec_attach import DockerExecBackend
from cri_shim.records import ContainerRecord
from cri_shim.shim_context import SandboxContainerStore
from cri_shim.stdio.container_io import ContainerIO
from cri_shim.stdio.fifos import ExecStreams
from cri_shim.stdio.log_file import log_line
from cri_shim.streaming.channels import (
    CommandChannels,
    RequestedStreams,
)
from cri_shim.streaming.server import StreamRequest
from skiff_pb.cri import runtime_pb2 as cri
from tests.support.manual_clock import ManualClock
from tests.support.waiting import until


async def test_early_output_waits_until_the_client_listens(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Up to 1.33, kubectl reads before its streams exist: one `kubectl run -i` in 250 lost what was sent at once."""
    monkeypatch.setattr("cri_shim.streaming.channels.CLIENT_READY_TIMEOUT", 1000.0)
    log, config = tmp_path / "pod" / "0.log", cri.ContainerConfig(stdin_once=True, log_path="0.log").SerializeToString()
    record = ContainerRecord(id="c", sandbox_id="s", config=config, log_path=str(log), started_at=1)
    core: Any = SimpleNamespace(store=SimpleNamespace(container=lambda _: record))
    heard, spoken = OutputBuffer(), asyncio.Event()
    ticket = StreamRequest("attach", "c", RequestedStreams(True, True, False, False))
    attach = asyncio.ensure_future(
        ContainerCommandRunner(core, core).attach(ticket, CommandChannels(stdout=heard.write, client_ready=spoken))
    )
    await asyncio.sleep(0.01)
    assert not attach.done()
    log.parent.mkdir()
    log.write_bytes(log_line("stdout", 0, b"short\n"))
    record.finished_at = 2  # a short command ends meanwhile
    spoken.set()
    assert (await attach, bytes(heard.data)) == (0, b"short\n")


async def test_container_may_exit_before_stdin_closes() -> None:
    """That is no error, after which `kubectl run -i` would print the log, and so all output twice."""

    async def close_stdin(container_id: str) -> None:
        raise RpcError(Code.NOT_FOUND, "no running task found")

    async def at_its_end() -> bytes:
        return b""

    ended: Any = SimpleNamespace(close_stdin=close_stdin)
    io: Any = SimpleNamespace(close_stdin=lambda: None)
    config = cri.ContainerConfig(stdin=True, stdin_once=True)
    await ContainerdExecBackend(ended, ended)._attach_stdin("c", io, config, CommandChannels(stdin=at_its_end))


def commands_on(
    backend: str, directory: Path, said: bytes, *, stays_open: bool
) -> ContainerdExecBackend | DockerExecBackend:
    """Each command says this and ends at once."""
    runtime, reader = AsyncMock(), asyncio.StreamReader()
    settings = SimpleNamespace(state=str(directory))
    core: Any = SimpleNamespace(
        store=SandboxContainerStore(runtime), rng=system_rng(), settings=settings, clock=ManualClock()
    )
    if backend == "docker":
        reader.feed_data(said)
        if not stays_open:
            reader.feed_eof()
        runtime.call.return_value = {"Id": "e", "Running": False, "ExitCode": 0}
        runtime.connect.return_value = reader, SimpleNamespace(close=lambda: None)
        return DockerExecBackend(core, runtime)

    def run(streams: ExecStreams, _: object) -> None:
        output = os.open(streams.stdout, os.O_RDWR | os.O_NONBLOCK)
        assert os.write(output, said) == len(said)
        if stays_open:
            runtime.delete_process.side_effect = lambda *_: os.close(output)
        else:
            os.close(output)

    runtime.spec.return_value, runtime.wait.return_value = {"process": {}}, SimpleNamespace(exit_status=0)
    runtime.exec.side_effect = run
    return ContainerdExecBackend(core, runtime)


@pytest.mark.parametrize("stays_open", [False, True])
@pytest.mark.parametrize("backend", ["containerd", "docker"])
async def test_slow_client_gets_all_output_after_exit(
    backend: str, stays_open: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Only a background process that keeps the output open is not waited for."""
    monkeypatch.setattr(f"cri_shim.{backend}.exec_attach.DRAIN_SECONDS", 0.001)
    received = bytearray()

    async def slowly(data: bytes) -> None:
        await asyncio.sleep(0.05)
        received.extend(data)

    commands = commands_on(backend, tmp_path, bytes(200_000), stays_open=stays_open)
    record = ContainerRecord(id="c", sandbox_id="s", config=b"")
    async with asyncio.timeout(10):
        assert await commands.execute(record, ["cat"], CommandChannels(stdout=slowly), tty=True) == 0
    assert len(received) == 200_000


def attach_to(directory: Path, containerd: Any, channels: CommandChannels) -> tuple[ContainerIO, asyncio.Task[None]]:
    """As `kubectl run -i` does."""
    core: Any = SimpleNamespace(store=SandboxContainerStore(containerd))
    io = core.store.transient_state("c").io = ContainerIO(
        str(directory), ManualClock(), stdin=True, tty=False, log_path=""
    )
    io.prepare()
    io.open()
    config = cri.ContainerConfig(stdin=True, stdin_once=True).SerializeToString()
    record = ContainerRecord(id="c", sandbox_id="s", config=config)
    return io, asyncio.create_task(ContainerdExecBackend(core, containerd).attach(record, channels))


@pytest.mark.parametrize("unread", [0, 1 << 20])
async def test_stdin_closes_when_only_client_disconnects(unread: int, tmp_path: Path) -> None:
    closed = []

    async def close_stdin(container_id: str) -> None:
        await asyncio.sleep(0.01)  # containerd drops a call that is cancelled
        closed.append(container_id)

    typed: asyncio.Queue[bytes] = asyncio.Queue()
    channels = CommandChannels(stdin=typed.get)
    io, attach = attach_to(tmp_path, SimpleNamespace(close_stdin=close_stdin), channels)
    typed.put_nowait(b"x" + bytes(unread))
    await until(typed.empty)
    channels.disconnected.set()
    typed.put_nowait(b"")
    await attach
    io.close()
    assert closed == ["c"]


async def test_slow_attach_client_gets_error_instead_of_gap(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("cri_shim.stdio.container_io.BACKLOG", 3)
    monkeypatch.setattr("cri_shim.stdio.container_io.STALL_SECONDS", 0.0)
    heard, reads = bytearray(), asyncio.Event()

    async def late(data: bytes) -> None:
        await reads.wait()
        heard.extend(data)

    io, attach = attach_to(tmp_path, None, CommandChannels(stdout=late))
    await asyncio.sleep(0)
    output = os.open(io.stdout_path, os.O_RDWR)
    for number in range(8):
        quick = io.subscribe()
        os.write(output, b"%d" % number)
        await quick.queue.get()
    reads.set()
    (failure,) = await asyncio.gather(attach, return_exceptions=True)
    os.close(output)
    io.close()
    assert (bytes(heard), "too slow" in str(failure)) == (b"0123", True)


async def test_attach_fails_if_the_shim_stops_before_the_container(tmp_path: Path) -> None:
    io, attach = attach_to(tmp_path, None, CommandChannels())
    await asyncio.sleep(0)
    io.close()
    with pytest.raises(RuntimeError, match="shutting down"):
        await attach
