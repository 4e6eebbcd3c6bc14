"""The grpcio channel and server, where grpcio's defaults differ from what components expect."""

import asyncio
import secrets
from collections.abc import AsyncIterator
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest

from component_base.grpcio.channel import GrpcioChannel
from component_base.grpcio.server import serve_unix
from component_base.http2.server import GrpcServer
from component_base.rpc import CallContext, Code, RpcError, RpcService
from skiff_pb.etcd import rpc_pb2
from tests.support.waiting import SECONDS
from tests.unit.component_base.http2.grpc_host import GrpcHost

KV = rpc_pb2.DESCRIPTOR.services_by_name["KV"]
MAINTENANCE = rpc_pb2.DESCRIPTOR.services_by_name["Maintenance"]


class Handler:
    def __init__(self) -> None:
        self.blocked = asyncio.Event()
        self.cancelled = asyncio.Event()
        self.services = [RpcService(KV, self), RpcService(MAINTENANCE, self)]

    async def block(self) -> None:
        self.blocked.set()
        try:
            await asyncio.Event().wait()
        finally:
            self.cancelled.set()

    async def put(self, request: rpc_pb2.PutRequest, context: CallContext) -> Any:
        if request.key == b"block":
            await self.block()
        if request.key == b"long error":
            raise RpcError(Code.NOT_FOUND, "begin \udc80" + "ö" * 20_000 + " end")
        if request.key == b"malformed":
            return b"plain text"
        return rpc_pb2.PutResponse(prev_kv={"value": context.metadata.get(":authority", "").encode()})

    async def snapshot(self, request: Any, context: CallContext) -> AsyncIterator[bytes]:
        yield b""
        await self.block()


async def put(channel: GrpcioChannel, key: bytes = b"", timeout: float = SECONDS) -> Any:
    return await channel.unary(KV, "Put", rpc_pb2.PutRequest(key=key), timeout)


async def read_stream(channel: GrpcioChannel) -> Any:
    return [response async for response in channel.stream(MAINTENANCE, "Snapshot", rpc_pb2.Empty())]


@pytest.fixture
def path(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tmp_path_factory.mktemp("grpc") / "a b#.sock"


@pytest.fixture
async def channel(path: Path) -> AsyncIterator[GrpcioChannel]:
    channel = GrpcioChannel(f"unix://{path}")
    yield channel
    await channel.close()


async def test_errors_of_calls(path: Path, channel: GrpcioChannel) -> None:
    async with serve_unix(str(path), Handler().services):
        assert (await asyncio.to_thread(path.stat)).st_mode & 0o777 == 0o600
        with pytest.raises(RpcError, match=r"NOT_FOUND: begin .* end$"):
            await put(channel, b"long error")
        with pytest.raises(RpcError, match="INTERNAL: Put returned a malformed"):
            await put(channel, b"malformed")
        with pytest.raises(RpcError, match="DEADLINE_EXCEEDED: context deadline exceeded"):
            await put(channel, b"block", timeout=0.05)
        with pytest.raises(RpcError, match="UNIMPLEMENTED"):
            await channel.unary(KV, "Range", rpc_pb2.RangeRequest())


@pytest.mark.parametrize("is_stream", [False, True])
@pytest.mark.parametrize("end", ["channel closed", "task cancelled", "server stopped"])
async def test_only_its_own_cancellation_cancels_the_caller(
    path: Path, channel: GrpcioChannel, is_stream: bool, end: str
) -> None:
    handler = Handler()
    async with asyncio.timeout(SECONDS), serve_unix(str(path), handler.services):
        call = asyncio.create_task(read_stream(channel) if is_stream else put(channel, b"block"))
        await handler.blocked.wait()
        if end == "channel closed":
            await channel.close()
        elif end == "task cancelled":
            call.cancel()
        if end != "server stopped":
            await handler.cancelled.wait()
    with pytest.raises(asyncio.CancelledError if end == "task cancelled" else RpcError):
        await call


async def test_channel_reconnects_and_names_localhost(path: Path, channel: GrpcioChannel) -> None:
    with pytest.raises(RpcError, match="UNAVAILABLE"):
        await put(channel)
    server = GrpcServer(Handler().services)
    server.add_listener(f"unix://{path}")
    await server.start()
    response = None
    async with asyncio.timeout(SECONDS):
        while response is None:
            await asyncio.sleep(0.05)
            with suppress(RpcError):
                response = await put(channel)
    assert response.prev_kv.value == b"localhost"
    await server.stop(0)


async def test_abstract_socket() -> None:
    name = f"kms/{secrets.token_hex(8)}"
    server = GrpcHost(Handler().services)
    server.add_listener(f"unix-abstract:{name}")
    await server.start()
    channel = GrpcioChannel(f"unix:///@{name}")
    assert (await put(channel)).HasField("prev_kv")
    await channel.close()
    await server.stop(0)


async def test_missing_directory_is_an_os_error(path: Path) -> None:
    with pytest.raises(OSError, match="cannot listen on"):
        await serve_unix(str(path / "socket"), []).__aenter__()
