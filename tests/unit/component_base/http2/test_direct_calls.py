"""Calls that their handler answers without a task, alongside calls that it passes to the ordinary method."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator

import pytest

from component_base.http2.channel import Http2Channel
from component_base.http2.server import GrpcServer
from component_base.rpc import CallContext, Code, DirectCall, RpcError, RpcService
from skiff_pb.etcd import rpc_pb2

KV = rpc_pb2.DESCRIPTOR.services_by_name["KV"]


class Handler:
    """Handles requests without a task, except those that request one; the test answers the calls in `hold`."""

    def __init__(self) -> None:
        self.held: list[DirectCall] = []
        self.holds = asyncio.Event()

    async def put(self, request: rpc_pb2.PutRequest, context: CallContext) -> bytes:
        return rpc_pb2.PutResponse(prev_kv={"value": b"by a task"}).SerializeToString()

    def begin_put(self, message: bytes, call: DirectCall) -> bool:
        request = rpc_pb2.PutRequest.FromString(message)
        if request.key == b"task":
            return False
        if request.key == b"refuse":
            raise RpcError(Code.NOT_FOUND, "not here")
        if request.key == b"break":
            raise ValueError("a secret")
        if request.key == b"hold":
            self.held.append(call)
            self.holds.set()
        elif request.key == b"refuse later":
            asyncio.get_running_loop().call_soon(call.fail, RpcError(Code.ABORTED, "not now"))
        else:
            asyncio.get_running_loop().call_soon(call.respond, make_response(request.value))
        return True


def make_response(value: bytes) -> bytes:
    return rpc_pb2.PutResponse(prev_kv={"value": value}).SerializeToString()


class ClientAndServer:
    def __init__(self, handler: Handler, host: GrpcServer, channel: Http2Channel) -> None:
        self.handler = handler
        self.host = host
        self.channel = channel

    async def put(self, key: bytes, value: bytes = b"", timeout: float | None = None) -> bytes:
        request = rpc_pb2.PutRequest(key=key, value=value)
        return bytes((await self.channel.unary(KV, "Put", request, timeout)).prev_kv.value)

    async def refusal(self, key: bytes) -> tuple[Code, str]:
        with pytest.raises(RpcError) as caught:
            await self.put(key)
        return caught.value.code, caught.value.message


@pytest.fixture
async def ends() -> AsyncIterator[ClientAndServer]:
    handler = Handler()
    host = GrpcServer([RpcService(KV, handler)])
    port = host.add_listener("127.0.0.1:0")
    await host.start()
    channel = Http2Channel(f"127.0.0.1:{port}")
    both = ClientAndServer(handler, host, channel)
    yield both
    await channel.close()
    await host.stop(0)


async def test_handler_responds_inline_or_defers(ends: ClientAndServer) -> None:
    assert await ends.put(b"k", b"value") == b"value"
    assert await ends.put(b"k", bytes(200_000)) == bytes(200_000), "also what is larger than all windows"
    assert await ends.put(b"task") == b"by a task"


async def test_immediate_and_deferred_errors(ends: ClientAndServer) -> None:
    assert await ends.refusal(b"refuse") == (Code.NOT_FOUND, "not here")
    assert await ends.refusal(b"refuse later") == (Code.ABORTED, "not now")
    code, text = await ends.refusal(b"break")
    assert code is Code.INTERNAL
    assert "secret" not in text


async def test_immediate_error_sends_no_reset(ends: ClientAndServer) -> None:
    """Clients leave a server that resets often, so the end of our requests comes in a separate frame."""
    await ends.refusal(b"refuse")
    await ends.put(b"k")
    connection = ends.channel._connection
    assert connection is not None
    assert connection._resets == 0


async def test_response_to_departed_client_is_dropped(ends: ClientAndServer) -> None:
    asking = asyncio.ensure_future(ends.put(b"hold"))
    await ends.handler.holds.wait()
    [call] = ends.handler.held
    assert not call.cancelled()
    asking.cancel()
    assert await ends.put(b"k", b"behind the reset") == b"behind the reset"
    assert call.cancelled()
    call.respond(make_response(b"late"))
    call.fail(RpcError(Code.ABORTED, "late"))
    assert await ends.put(b"k", b"still") == b"still"


async def test_response_after_deadline(ends: ClientAndServer) -> None:
    while not ends.handler.held:  # On a busy machine a deadline may pass before the call has arrived.
        with pytest.raises(RpcError) as caught:
            await ends.put(b"hold", timeout=0.05)
        assert caught.value.code is Code.DEADLINE_EXCEEDED
    for call in ends.handler.held:
        call.respond(make_response(b"late"))
    assert await ends.put(b"k", b"still") == b"still"


async def test_stop_waits_for_response(ends: ClientAndServer) -> None:
    asking = asyncio.ensure_future(ends.put(b"hold"))
    await ends.handler.holds.wait()
    stopping = asyncio.ensure_future(ends.host.stop(60))
    for _ in range(10):
        await asyncio.sleep(0)
    assert ends.host.is_stopping
    assert not stopping.done()
    ends.handler.held[0].respond(make_response(b"in time"))
    assert await asyncio.wait_for(asking, 30) == b"in time"
    await asyncio.wait_for(stopping, 30)


async def test_stop_aborts_slow_calls(ends: ClientAndServer) -> None:
    asking = asyncio.ensure_future(ends.put(b"hold"))
    await ends.handler.holds.wait()
    await ends.host.stop(0)
    with pytest.raises(RpcError) as caught:
        await asking
    assert caught.value.code in (Code.CANCELLED, Code.UNAVAILABLE)


async def test_no_byte_leaves_a_host_that_was_cut_off(ends: ClientAndServer) -> None:
    """Not even the response to a call that was answered just before."""
    await ends.put(b"connects")
    requested = [asyncio.ensure_future(ends.put(b"hold")) for _ in range(2)]
    await asyncio.sleep(0)
    await ends.put(b"comes after them")
    assert len(ends.handler.held) == 2
    ends.handler.held[0].respond(make_response(b"a secret"))
    ends.host.abort()
    for pending_call in requested:
        with pytest.raises(RpcError) as caught:
            await pending_call
        assert caught.value.code is Code.UNAVAILABLE
    assert (await ends.refusal(b"other"))[0] is Code.UNAVAILABLE
