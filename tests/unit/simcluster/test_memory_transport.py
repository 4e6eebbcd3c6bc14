"""Connections in memory, and a loop that continues to run in a fork."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Iterator

import pytest

from simcluster.memory_transport import HIGH_WATER, ForkableEventLoop


class Talker(asyncio.Protocol):
    def __init__(self) -> None:
        self.heard = b""
        self.events: list[str] = []
        self.transport: asyncio.Transport

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.Transport)
        self.transport = transport

    def data_received(self, data: bytes) -> None:
        self.heard += data
        self.events.append("data")

    def pause_writing(self) -> None:
        self.events.append("pause")

    def resume_writing(self) -> None:
        self.events.append("resume")

    def connection_lost(self, error: Exception | None) -> None:
        self.events.append("lost")


@pytest.fixture
def loop() -> Iterator[ForkableEventLoop]:
    created = ForkableEventLoop()
    yield created
    created.close()


async def connected(loop: ForkableEventLoop) -> tuple[Talker, Talker]:
    server = Talker()
    loop.register_server("there", lambda: server)
    _, client = await loop.create_connection(Talker, "there", 80)
    return client, server


def test_writes_in_same_iteration_are_coalesced(loop: ForkableEventLoop) -> None:
    async def talk() -> None:
        client, server = await connected(loop)
        client.transport.write(b"one ")
        client.transport.write(b"two")
        await loop.wait_until_idle()
        assert (server.heard, server.events) == (b"one two", ["data"])

    loop.run_until_complete(talk())


def test_slow_reader_pauses_writer(loop: ForkableEventLoop) -> None:
    async def talk() -> None:
        client, server = await connected(loop)
        server.transport.pause_reading()
        client.transport.write(bytes(HIGH_WATER + 1))
        await loop.wait_until_idle()
        assert (client.events, server.heard) == (["pause"], b"")
        server.transport.resume_reading()
        await loop.wait_until_idle()
        assert client.events == ["pause", "resume"]
        assert len(server.heard) == HIGH_WATER + 1

    loop.run_until_complete(talk())


def test_data_before_close_is_delivered(loop: ForkableEventLoop) -> None:
    async def talk() -> None:
        client, server = await connected(loop)
        client.transport.write(b"bye")
        client.transport.close()
        await loop.wait_until_idle()
        assert (server.heard, server.events, client.events) == (b"bye", ["data", "lost"], ["lost"])

    loop.run_until_complete(talk())


def test_fork_keeps_connections_timers_and_threads(loop: ForkableEventLoop) -> None:
    async def begin() -> tuple[Talker, Talker, asyncio.Future[None]]:
        late = asyncio.ensure_future(asyncio.sleep(0.01))
        return (*await connected(loop), late)

    async def go_on() -> bytes:
        client.transport.write(b"from the fork")
        await late
        return await asyncio.to_thread(lambda: server.heard)

    client, server, late = loop.run_until_complete(begin())
    loop.before_fork()
    reader, writer = os.pipe()
    child = os.fork()
    if child == 0:
        try:
            loop.after_fork()
            os.write(writer, loop.run_until_complete(go_on()))
        finally:
            os._exit(0)
    os.close(writer)
    with os.fdopen(reader, "rb") as responses:
        assert responses.read() == b"from the fork"
    os.waitpid(child, 0)
    assert server.heard == b""
    loop.after_fork()
    assert loop.run_until_complete(go_on()) == b"from the fork"
