"""Streams without a task at either end: each message is processed as soon as it is read, and sent at once."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable

import pytest

from component_base.http2.channel import Http2Channel, RequestStream
from component_base.http2.server import GrpcServer
from component_base.rpc import Code, DirectStream, RpcError, RpcService
from skiff_pb.raft import peer_pb2

PEER = peer_pb2.DESCRIPTOR.services_by_name["Peer"]


class Handler:
    """Responds to every tenth message; it rejects number 13 and fails at 14."""

    def __init__(self) -> None:
        self.seen: list[int] = []

    def exchange(self, requests: object, context: object) -> None:
        raise AssertionError("the stream is taken without a task")

    def open_exchange(self, stream: DirectStream) -> Callable[[bytes], None]:
        def take(data: bytes) -> None:
            envelope = peer_pb2.Envelope.FromString(data)
            if envelope.sequence == 13:
                raise RpcError(Code.FAILED_PRECONDITION, "not this one")
            if envelope.sequence == 14:
                raise ValueError("a secret")
            self.seen.append(envelope.sequence)
            if envelope.sequence % 10 == 0:
                stream.send(peer_pb2.Receipt(sequence=envelope.sequence).SerializeToString())

        return take


class ClientAndServer:
    def __init__(self, handler: Handler, channel: Http2Channel) -> None:
        self.handler = handler
        self.channel = channel
        self.requests: RequestStream
        self.opened = asyncio.Event()

    def open(self, *numbers: int, size: int = 0) -> AsyncIterator[peer_pb2.Receipt]:
        def opened(requests: RequestStream) -> None:
            self.requests = requests
            for number in numbers:
                self.send(number, size)
            self.opened.set()

        return self.channel.stream(PEER, "Exchange", opened)

    def send(self, number: int, size: int = 0) -> None:
        self.requests.send(peer_pb2.Envelope(sequence=number, messages=[bytes(size)]).SerializeToString())

    def is_blocked(self) -> bool:
        return self.requests.is_blocked


@pytest.fixture
async def ends() -> AsyncIterator[ClientAndServer]:
    handler = Handler()
    host = GrpcServer([RpcService(PEER, handler)])
    port = host.add_listener("127.0.0.1:0")
    await host.start()
    channel = Http2Channel(f"127.0.0.1:{port}")
    yield ClientAndServer(handler, channel)
    await channel.close()
    await host.stop(0)


async def test_messages_are_ordered_and_responses_optional(ends: ClientAndServer) -> None:
    receipts = ends.open(1, 2, 10)
    assert (await anext(receipts)).sequence == 10
    ends.send(11)
    ends.send(20)
    assert (await anext(receipts)).sequence == 20
    assert ends.handler.seen == [1, 2, 10, 11, 20]


async def test_error_closes_stream_with_code(ends: ClientAndServer) -> None:
    for number, code, text in ((13, Code.FAILED_PRECONDITION, "not this one"), (14, Code.INTERNAL, "Exchange failed")):
        with pytest.raises(RpcError) as caught:
            await anext(ends.open(1, number, 2))
        assert caught.value.code is code
        assert text in caught.value.message
        assert "secret" not in caught.value.message
        assert 2 not in ends.handler.seen


@pytest.mark.slow
async def test_backpressure_blocks_stream(ends: ClientAndServer) -> None:
    receipts = ends.open(1, 10, size=40_000_000)
    arriving = asyncio.ensure_future(anext(receipts))
    await ends.opened.wait()
    assert ends.is_blocked()
    await ends.requests.drain()
    assert not ends.is_blocked()
    assert (await arriving).sequence == 10


async def test_departed_client_is_sent_nothing(ends: ClientAndServer) -> None:
    receipts = ends.open(1, 10)
    await anext(receipts)
    await receipts.aclose()  # type: ignore[attr-defined]
    ends.send(11)
    assert (await anext(ends.open(20))).sequence == 20
    assert 11 not in ends.handler.seen
