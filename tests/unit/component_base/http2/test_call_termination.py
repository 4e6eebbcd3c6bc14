"""Calls that end while something of them is still on its way."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator

import pytest

from component_base.http2 import headers as hpack
from component_base.http2.channel import Http2Channel, RequestStream, _ClientConnection
from component_base.http2.connection import DATA, END_HEADERS, END_STREAM, HEADERS, encode_frame
from component_base.http2.server import GrpcServer
from component_base.rpc import Code, RpcError, RpcService
from skiff_pb.etcd import rpc_pb2
from tests.support.waiting import until
from tests.unit.component_base.http2.test_calls import KV, Handler
from tests.unit.component_base.http2.test_untrusted_peers import Wire, asking_for, window


async def run_ready_tasks() -> None:
    for _ in range(10):
        await asyncio.sleep(0)


@pytest.fixture
async def client() -> AsyncIterator[_ClientConnection]:
    connection = _ClientConnection(30.0)
    connection.connection_made(Wire())  # type: ignore[arg-type]
    yield connection
    connection.connection_lost(None)


async def test_rejected_call_unblocks_pending_requests(client: _ClientConnection) -> None:
    call, _ = client.open(b"")
    requests = RequestStream(client, call)
    requests.send(bytes(1_000_000))
    waiting = asyncio.ensure_future(requests.drain())
    await run_ready_tasks()
    client.data_received(
        encode_frame(HEADERS, END_HEADERS | END_STREAM, call.id, hpack.encode((("grpc-status", "8"),)))
    )
    await run_ready_tasks()
    assert call.status == (Code.RESOURCE_EXHAUSTED, "")
    assert waiting.done()
    assert not client._blocked, "the request would stay in memory as long as the connection"


async def test_proxy_error_page_leaks_no_call(client: _ClientConnection) -> None:
    call, _ = client.open(b"")
    client.data_received(encode_frame(HEADERS, END_HEADERS, call.id, hpack.encode(((":status", "502"),))))
    client.data_received(encode_frame(DATA, END_STREAM, call.id, b"<html>Bad Gateway</html>"))
    assert call.status == (Code.UNAVAILABLE, "unexpected HTTP status 502 instead of a gRPC response")
    assert not client.streams


async def test_deadline_with_slow_reader_leaks_no_task() -> None:
    before, wire = asyncio.all_tasks(), Wire()
    connection = asking_for(bytes(1_000_000), wire)
    await run_ready_tasks()
    call = connection.streams[1]
    connection.time_out(call)
    await run_ready_tasks()
    connection.data_received(window(1 << 30))
    await run_ready_tasks()
    connection.connection_lost(None)
    await run_ready_tasks()
    assert asyncio.all_tasks() == before
    assert wire.written.count(b"grpc-status") == 1
    assert call.method.handled == {Code.OK: 0, Code.DEADLINE_EXCEEDED: 1}


async def test_closing_channel_cancels_calls_after_goaway() -> None:
    handler = Handler()
    host = GrpcServer([RpcService(KV, handler)])
    channel = Http2Channel(f"127.0.0.1:{host.add_listener('127.0.0.1:0')}")
    await host.start()
    try:
        hanging = asyncio.ensure_future(channel.unary(KV, "Put", rpc_pb2.PutRequest(key=b"hang")))
        await handler.hangs.wait()
        first = channel._connection
        assert first is not None
        next(iter(host.connections)).go_away()
        await until(lambda: first.is_draining)
        await channel.unary(KV, "Put", rpc_pb2.PutRequest(key=b"next"))
        assert len(host.connections) == 2
        assert not hanging.done()
        await channel.close()
        assert first.is_closed
        with pytest.raises(RpcError, match="the connection was lost"):
            await hanging
        await handler.cancelled.wait()
    finally:
        await host.stop(0)
