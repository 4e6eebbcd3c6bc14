"""When further workers are started, and when clients move to them."""

import asyncio
import errno
import math
import os
import socket
import subprocess
from contextlib import AsyncExitStack
from unittest.mock import Mock

import pytest

from apiserver import workers
from component_base import processes
from component_base.linux import create_memfd
from component_base.listening.listener import listen
from component_base.tasks import FIRST_DELAY, spawn
from serving.http1_protocol import HttpServerState
from serving.http_server import HttpServer, asgi_app_from_handler
from tests.support.manual_clock import ManualClock
from tests.support.waiting import until

OWN = os.getpid()


class Host:
    """Workers on so many cores. The process id of a further one is its negative index."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch, cores: int, memory: float = math.inf) -> None:
        self.clock, self.used = ManualClock(), {OWN: 60.0}
        self.started, self.settled = list[int](), [0]

        async def run(others: workers.WorkerPool, index: int) -> None:
            self.started.append(index)
            others._cpu_seconds[-index] = self.used[-index] = 0.0
            await self.clock.sleep(1e9)

        monkeypatch.setattr(workers.WorkerPool, "_supervise", run)
        monkeypatch.setattr(processes, "cpu_seconds", self.used.__getitem__)
        monkeypatch.setattr(workers, "accepting_workers", lambda _: self.settled)
        monkeypatch.setattr(os, "sched_getaffinity", lambda _: range(cores))
        self.keeping = spawn(workers.WorkerPool(workers.Worker(), cores, self.clock, memory).run(), "keep")

    async def look(self, *busy: int, part: float = 1.0, times: int = 1) -> list[int]:
        """The started workers, after these processes have computed for this part of the time."""
        for _ in range(times):
            await asyncio.sleep(0)
            for pid in busy:
                self.used[pid] += part * workers.SAMPLE_SECONDS
            self.clock.advance(workers.SAMPLE_SECONDS)
            for _ in range(5):
                await asyncio.sleep(0)
        return [*self.started]


async def test_datastore_reads_do_not_count_as_load(monkeypatch: pytest.MonkeyPatch) -> None:
    """Otherwise each worker that begins would be the reason for one more, up to the last core."""
    host = Host(monkeypatch, 9)
    assert await host.look() == []  # what it computed before the first look was its own start
    assert await host.look(OWN) == [1]
    assert await host.look(OWN, -1, times=2) == [1]
    host.settled.append(1)
    assert await host.look(OWN, -1) == [1]
    assert await host.look(OWN, -1) == [1, 2]
    host.keeping.cancel()


async def test_a_worker_starts_only_if_its_memory_fits(monkeypatch: pytest.MonkeyPatch) -> None:
    size = processes.anonymous_bytes(OWN)
    assert 10 << 20 < size < 10 << 30
    host = Host(monkeypatch, 9, memory=1.5 * size)
    monkeypatch.setattr(processes, "anonymous_bytes", lambda _: size)
    host.settled += [1, 2]
    assert await host.look() == []
    assert await host.look(OWN) == [1]
    assert await host.look(OWN, -1, times=5) == [1]
    size //= 2
    assert await host.look(OWN, -1) == [1, 2]
    host.keeping.cancel()


async def test_the_last_core_is_only_for_a_lasting_load(monkeypatch: pytest.MonkeyPatch) -> None:
    host = Host(monkeypatch, 2)
    for _ in range(2):
        assert await host.look(OWN, part=0.6, times=20) == []
        assert await host.look(OWN, times=workers.SCALE_UP_SAMPLES - 1) == []
    assert await host.look(OWN) == [1]
    host.keeping.cancel()


@pytest.mark.parametrize(
    ("peaks", "others", "sent_away"),
    [
        pytest.param((100, 100), (0,), 20, id="another is idle"),
        pytest.param((2, 2), (0,), 1, id="two clients"),
        pytest.param((100, 100), (), 0, id="alone"),
        pytest.param((100, 100), (None,), 0, id="the other has ended"),
        pytest.param((100, 100), (None, 80), 0, id="all are busy"),
        pytest.param((10, 10), (100,), 0, id="another is busier"),
        pytest.param((0, 100), (0,), 0, id="a burst"),
        pytest.param((100, 100, 0), (0,), 0, id="the load is over"),
        pytest.param((1, 1), (0,) * 7, 0, id="a lone client"),
    ],
)
async def test_only_a_worker_with_more_than_its_part_sends_clients_away(
    peaks: tuple[int, ...], others: tuple[int | None, ...], sent_away: int
) -> None:
    clock, file = ManualClock(), create_memfd()
    state = HttpServerState(clock)
    for index, load in enumerate(others, 1):
        workers.Worker(index, loads=file).publish_load(load)
    balancing = spawn(workers.balance_connections(workers.Worker(loads=file), state), "balance")
    for state.peak_in_flight in peaks:
        clock.advance(workers.SAMPLE_SECONDS)
        for _ in range(5):
            await asyncio.sleep(0)
    assert not any(map(state.should_go_away, ["one"] * 10_000)), "a single connection cannot be shared out"
    assert sum(map(state.should_go_away, ["one", "another"] * 5000)) == sent_away
    assert state.accept_delay is not None
    assert state.accept_delay() == (workers.HIGH_LOAD_DELAY if sent_away else 0), "or they come back"
    balancing.cancel()
    await asyncio.wait([balancing])
    assert not vars(state)["accept_delay"], "or its next connection makes it count again"
    left = [load for load in others if load is not None]
    assert workers.Worker(9, loads=file).publish_load(None) == (sum(left) / max(1, len(left)), 0, len(left))
    os.close(file)


async def test_a_worker_leaves_new_connections_to_one_that_has_fewer(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(workers, "MANY_CONNECTIONS_DELAY", 3600.0)
    file, listener = create_memfd(), listen("127.0.0.1", 0)
    async with AsyncExitStack() as stack:
        stack.callback(os.close, file)
        servers = [HttpServer(asgi_app_from_handler(lambda *_: (200, b"", "text/plain")), "", 0) for _ in range(2)]

        async def connect() -> None:
            reader, writer = await asyncio.open_connection(*listener.getsockname())
            stack.callback(writer.close)
            writer.write(b"GET / HTTP/1.1\r\nHost: h\r\n\r\n")
            await asyncio.wait_for(reader.readline(), 60)

        await servers[0].start(listener)
        for _ in range(5):
            await connect()
        await servers[1].start(listener.dup())
        for index, server in enumerate(servers):
            stack.push_async_callback(server.stop)
            stack.callback(
                spawn(workers.balance_connections(workers.Worker(index, loads=file), server.state), "balance").cancel
            )
        for _ in range(5):
            await connect()
        assert [len(server.state.connections) for server in servers] == [5, 5]


async def test_a_long_queue_does_not_pay_the_delay_for_each_connection() -> None:
    server = HttpServer(asgi_app_from_handler(lambda *_: (200, b"", "text/plain")), "127.0.0.1", 0)
    server.state.accept_delay = delay = Mock(return_value=0.001)
    await server.start()
    async with AsyncExitStack() as stack:
        stack.push_async_callback(server.stop)
        for _ in range(100):
            stack.enter_context(socket.create_connection(("127.0.0.1", server.port)))
        await until(lambda: len(server.state.connections) == 100)
    assert 10 < delay.call_count < 50


@pytest.mark.odd_objects
async def test_a_worker_that_cannot_be_started_is_tried_again(monkeypatch: pytest.MonkeyPatch) -> None:
    clock, tries = ManualClock(), list[int]()

    def start(self: workers.WorkerPool, worker: workers.Worker) -> subprocess.Popen[bytes]:
        tries.append(worker.index)
        if len(tries) == 1:
            raise OSError(errno.ENOMEM, "no memory")
        return subprocess.Popen(["sleep", "60"])

    monkeypatch.setattr(workers.WorkerPool, "_start", start)
    keeping = spawn(workers.WorkerPool(workers.Worker(count=2), 2, clock).run(), "keep")
    await until(lambda: tries)
    clock.advance(FIRST_DELAY)
    await until(lambda: len(tries) == 2)
    keeping.cancel()
    await asyncio.wait([keeping])
