"""Calls of every kind between our HTTP/2 ends and grpcio's: each host with each channel."""

from __future__ import annotations

import asyncio
import gc
import uuid
import weakref
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import aclosing, asynccontextmanager, suppress
from enum import IntEnum
from pathlib import Path
from typing import Any, cast

import grpc
import pytest
import uvloop

from component_base import pki
from component_base.http2.channel import Http2Channel
from component_base.http2.plain import NonGrpcRequest, NonGrpcResponse
from component_base.http2.server import GrpcServer
from component_base.rpc import CallContext, ClientTls, Code, RpcError, RpcService, ServerTls
from skiff_pb.etcd import rpc_pb2
from skiff_pb.raft import peer_pb2
from tests.unit.component_base.http2.grpc_channel import GrpcChannel
from tests.unit.component_base.http2.grpc_host import GrpcHost

KV = rpc_pb2.DESCRIPTOR.services_by_name["KV"]
LEASE = rpc_pb2.DESCRIPTOR.services_by_name["Lease"]
PEER = peer_pb2.DESCRIPTOR.services_by_name["Peer"]
MAINTENANCE = rpc_pb2.DESCRIPTOR.services_by_name["Maintenance"]


class Odd(IntEnum):
    ODD = 99


class Handler:
    """The request's key decides the response."""

    def __init__(self) -> None:
        self.hangs = asyncio.Event()
        self.cancelled = asyncio.Event()
        self.certificate: bytes | None = None
        self.received = 0

    async def install_snapshot(
        self, requests: AsyncIterator[peer_pb2.SnapshotPart], context: CallContext
    ) -> peer_pb2.Empty:
        async for part in requests:
            self.received += len(part.chunk)
        return peer_pb2.Empty()

    async def put(self, request: rpc_pb2.PutRequest, context: CallContext) -> Any:
        self.certificate = context.peer_certificate
        if request.key == b"refuse":
            raise RpcError(Code.NOT_FOUND, "not höre: 100%")
        if request.key == b"long":
            raise RpcError(Code.NOT_FOUND, f"begin {request.value.decode('utf-8', 'surrogateescape')} end")
        if request.key == b"odd":
            raise RpcError(cast(Code, Odd.ODD), "not in the list")
        if request.key == b"break":
            raise ValueError("a secret")
        if request.key == b"hang":
            self.hangs.set()
            try:
                await asyncio.Event().wait()
            finally:
                self.cancelled.set()
        if request.key == b"metadata":
            return rpc_pb2.PutResponse(prev_kv={"value": context.metadata["hasleader"].encode()})
        return rpc_pb2.PutResponse(prev_kv={"value": request.value}).SerializeToString()

    async def lease_keep_alive(
        self, requests: AsyncIterator[rpc_pb2.LeaseId], context: CallContext
    ) -> AsyncIterator[rpc_pb2.LeaseKeepAliveResponse]:
        try:
            async for request in requests:
                if request.ID == 13:
                    raise RpcError(Code.OUT_OF_RANGE, "thirteen")
                yield rpc_pb2.LeaseKeepAliveResponse(ID=request.ID)
        finally:
            self.cancelled.set()

    async def snapshot(self, request: rpc_pb2.Empty, context: CallContext) -> AsyncIterator[rpc_pb2.SnapshotResponse]:
        for _ in range(20):
            yield rpc_pb2.SnapshotResponse(blob=bytes(300_000))


class ClientAndServer:
    def __init__(self, channel: Any, handler: Handler) -> None:
        self.channel = channel
        self.handler = handler

    async def put(self, key: bytes, value: bytes = b"", **options: Any) -> bytes:
        request = rpc_pb2.PutRequest(key=key, value=value)
        return bytes((await self.channel.unary(KV, "Put", request, **options)).prev_kv.value)

    def keep_alive(self, *ids: int, then: Awaitable[Any] | None = None) -> Any:
        async def requests() -> AsyncIterator[rpc_pb2.LeaseId]:
            for lease_id in ids:
                yield rpc_pb2.LeaseId(ID=lease_id)
            if then is not None:
                await then

        return self.channel.stream(LEASE, "LeaseKeepAlive", requests())


def hosted(host_type: type, handler: Handler) -> Any:
    return host_type(
        [
            RpcService(KV, handler),
            RpcService(LEASE, handler),
            RpcService(MAINTENANCE, handler),
            RpcService(PEER, handler),
        ]
    )


@asynccontextmanager
async def meeting(host_type: type, channel_type: type) -> AsyncIterator[ClientAndServer]:
    handler = Handler()
    host = hosted(host_type, handler)
    port = host.add_listener("127.0.0.1:0")
    await host.start()
    channel = channel_type(f"127.0.0.1:{port}")
    yield ClientAndServer(channel, handler)
    await channel.close()
    await host.stop(0)


@pytest.fixture(params=[(GrpcServer, Http2Channel), (GrpcHost, Http2Channel), (GrpcServer, GrpcChannel)])
async def ends(request: pytest.FixtureRequest) -> AsyncIterator[ClientAndServer]:
    async with meeting(*request.param) as both:
        yield both


async def test_unary_call(ends: ClientAndServer) -> None:
    assert await ends.put(b"k", b"value") == b"value"
    assert await ends.put(b"metadata", metadata={"hasleader": "true"}) == b"true"


async def test_many_calls_share_the_connection(ends: ClientAndServer) -> None:
    responses = await asyncio.gather(*(ends.put(b"k", b"%d" % number) for number in range(300)))
    assert responses == [b"%d" % number for number in range(300)]


async def test_messages_larger_than_all_windows(ends: ClientAndServer) -> None:
    for size in (16_379, 65_536, 9_000_000):
        value = bytes([size % 251]) * size
        assert await ends.put(b"k", value) == value


async def test_errors_keep_code_and_message(ends: ClientAndServer) -> None:
    with pytest.raises(RpcError) as caught:
        await ends.put(b"refuse")
    assert (caught.value.code, caught.value.message) == (Code.NOT_FOUND, "not höre: 100%")
    with pytest.raises(RpcError) as caught:
        await ends.put(b"break")
    assert caught.value.code is Code.INTERNAL
    assert "secret" not in caught.value.message
    with pytest.raises(RpcError) as caught:
        await ends.channel.unary(KV, "Range", rpc_pb2.RangeRequest())
    assert caught.value.code is Code.UNIMPLEMENTED


async def test_long_error_affects_only_its_call(ends: ClientAndServer) -> None:
    other = asyncio.create_task(ends.put(b"hang", timeout=30))
    await ends.handler.hangs.wait()
    for text in ("x" * 100_000, "\N{PILE OF POO}" * 20_000):
        with pytest.raises(RpcError, match="begin") as caught:
            await ends.put(b"long", text.encode())
        assert caught.value.code is Code.NOT_FOUND
        assert await ends.put(b"k", b"value") == b"value"
    assert not other.done()
    other.cancel()


async def test_large_headers_affect_only_their_call() -> None:
    async with meeting(GrpcServer, Http2Channel) as ends:
        other = asyncio.create_task(ends.put(b"hang"))
        await ends.handler.hangs.wait()
        with pytest.raises(RpcError, match="RESOURCE_EXHAUSTED"):
            await ends.put(b"k", metadata={"much": "x" * 70_000})
        with pytest.raises(RpcError, match=r"begin \? .* end"):
            await ends.put(b"long", b"\xff " + b"x" * 100_000)
        assert await ends.put(b"k", b"value", timeout=2.0**63) == b"value"
        assert not other.done()
        other.cancel()


async def test_a_status_that_does_not_exist_is_unknown() -> None:
    async with meeting(GrpcServer, Http2Channel) as ends:
        with pytest.raises(RpcError, match="UNKNOWN: not in the list"):
            await ends.put(b"odd")
        assert await ends.put(b"k", b"still") == b"still"


async def test_deadline_cancels_both_sides(ends: ClientAndServer) -> None:
    while not ends.handler.hangs.is_set():  # On a busy machine a deadline may pass before the call has arrived.
        with pytest.raises(RpcError) as caught:
            await ends.put(b"hang", timeout=0.05)
        assert caught.value.code is Code.DEADLINE_EXCEEDED
    await asyncio.wait_for(ends.handler.cancelled.wait(), 30)
    assert await ends.put(b"k", b"still") == b"still"


async def test_a_caller_that_leaves_cancels_the_handler(ends: ClientAndServer) -> None:
    call = asyncio.ensure_future(ends.put(b"hang"))
    await ends.handler.hangs.wait()
    call.cancel()
    await asyncio.wait_for(ends.handler.cancelled.wait(), 30)


async def test_streams_in_both_directions(ends: ClientAndServer) -> None:
    assert [response.ID async for response in ends.keep_alive(1, 2, 3)] == [1, 2, 3]
    # Send nothing after a request that is rejected: grpcio may report its own failed write instead of the error.
    responses = ends.keep_alive(1, 13, then=asyncio.Event().wait())
    assert (await anext(responses)).ID == 1
    with pytest.raises(RpcError) as caught:
        await anext(responses)
    assert (caught.value.code, caught.value.message) == (Code.OUT_OF_RANGE, "thirteen")


async def test_a_stream_of_requests_with_one_response(ends: ClientAndServer) -> None:
    async def parts() -> AsyncIterator[peer_pb2.SnapshotPart]:
        for _ in range(30):
            yield peer_pb2.SnapshotPart(chunk=bytes(300_000))

    receipt = await ends.channel.unary(PEER, "InstallSnapshot", parts(), timeout=30)
    assert receipt == peer_pb2.Empty()
    assert ends.handler.received == 9_000_000


async def test_the_caller_gets_the_error_of_its_own_requests(caplog: pytest.LogCaptureFixture) -> None:
    """A pull passes a registry's bytes on to containerd, and has to know why they broke off."""

    async def parts() -> AsyncIterator[peer_pb2.SnapshotPart]:
        yield peer_pb2.SnapshotPart(chunk=b"some")
        raise ConnectionResetError("the source has gone")

    async with meeting(GrpcServer, Http2Channel) as ends:
        with pytest.raises(ConnectionResetError, match="the source has gone"):
            await ends.channel.unary(PEER, "InstallSnapshot", parts(), timeout=30)
        assert await ends.put(b"k", b"still") == b"still"
    assert not caplog.records


async def test_closing_a_stream_cancels_the_handler(ends: ClientAndServer) -> None:
    async with aclosing(ends.keep_alive(1, then=asyncio.Event().wait())) as responses:
        assert (await anext(responses)).ID == 1
    await asyncio.wait_for(ends.handler.cancelled.wait(), 30)


async def test_a_stream_larger_than_the_window_waits_for_its_reader(ends: ClientAndServer) -> None:
    total = 0
    async for part in ends.channel.stream(MAINTENANCE, "Snapshot", rpc_pb2.Empty()):
        total += len(part.blob)
        await asyncio.sleep(0.001)
    assert total == 6_000_000


@pytest.mark.parametrize(
    "scenario",
    [
        test_unary_call,
        test_many_calls_share_the_connection,
        test_messages_larger_than_all_windows,
        test_errors_keep_code_and_message,
        test_deadline_cancels_both_sides,
        test_a_caller_that_leaves_cancels_the_handler,
        test_streams_in_both_directions,
        test_a_stream_of_requests_with_one_response,
        test_closing_a_stream_cancels_the_handler,
        test_a_stream_larger_than_the_window_waits_for_its_reader,
    ],
    ids=lambda scenario: scenario.__name__.removeprefix("test_"),
)
def test_all_this_over_uvloop(scenario: Callable[[ClientAndServer], Awaitable[None]]) -> None:
    """The same tests on uvloop, which the services use: its transports buffer differently and call back at other
    times.
    """

    async def tell() -> None:
        async with meeting(GrpcServer, Http2Channel) as both:
            await scenario(both)

    uvloop.run(tell())


@pytest.mark.parametrize("channel_type", [Http2Channel, GrpcChannel])
async def test_certificates_on_both_sides(tmp_path: Path, channel_type: type) -> None:
    ca = pki.CertificateAuthority.create("ca")
    server = ca.issue("server", usages=pki.CertificateUsage.SERVER, ips=["127.0.0.1"])
    client = ca.issue("client", usages=pki.CertificateUsage.CLIENT)
    files = {}
    for name, content in {
        "ca": ca.certificate_pem,
        "server.crt": server.certificate,
        "server.key": server.key,
        "client.crt": client.certificate,
        "client.key": client.key,
    }.items():
        files[name] = tmp_path / name
        files[name].write_bytes(content)
    handler = Handler()
    host = hosted(GrpcServer, handler)
    port = host.add_listener(
        "127.0.0.1:0", ServerTls(files["server.crt"], files["server.key"], files["ca"], require_client_certificate=True)
    )
    await host.start()
    channel = channel_type(f"127.0.0.1:{port}", ClientTls(files["ca"], files["client.crt"], files["client.key"]))
    ends = ClientAndServer(channel, handler)
    assert await ends.put(b"k", b"value" * 100_000) == b"value" * 100_000
    assert handler.certificate
    await channel.close()
    untrusted = Http2Channel(f"127.0.0.1:{port}", ClientTls(files["ca"]))
    with pytest.raises(RpcError):
        await ClientAndServer(untrusted, handler).put(b"k")
    await untrusted.close()
    host.is_peer_allowed = lambda certificate: certificate is None
    unwanted = channel_type(f"127.0.0.1:{port}", ClientTls(files["ca"], files["client.crt"], files["client.key"]))
    with pytest.raises(RpcError):
        await ClientAndServer(unwanted, handler).put(b"k", timeout=30.0)
    await unwanted.close()
    await host.stop(0)


async def test_connect_failure_reports_nothing_sent(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Also if another call begins the next attempt in the same moment: only then may a write be repeated."""
    monkeypatch.setattr("component_base.http2.channel._RETRY_SECONDS", 0.0)
    ends = ClientAndServer(Http2Channel(f"unix://{tmp_path / 'socket'}"), Handler())

    async def insist() -> None:
        for _ in range(10):
            with pytest.raises(RpcError, match="failed to connect to all addresses"):
                await ends.put(b"k")

    await asyncio.gather(*(insist() for _ in range(3)))


async def test_an_abstract_socket_is_reached_from_the_loop_of_services() -> None:
    name, handler = uuid.uuid4(), Handler()
    host = hosted(GrpcHost, handler)
    host.add_listener(f"unix-abstract:{name}")
    await host.start()

    async def ask() -> None:
        channel = Http2Channel(f"unix:///@{name}")
        assert await ClientAndServer(channel, handler).put(b"k", b"v") == b"v"
        await channel.close()

    try:
        await asyncio.to_thread(uvloop.run, ask())
    finally:
        await host.stop(0)


async def test_reconnects_after_server_restart(tmp_path: Path) -> None:
    address = f"unix://{tmp_path / 'socket'}"
    channel = Http2Channel(address)
    ends = ClientAndServer(channel, Handler())
    with pytest.raises(RpcError, match="failed to connect to all addresses"):
        await ends.put(b"k")
    for _ in range(2):
        host = hosted(GrpcServer, ends.handler)
        host.add_listener(address)
        assert (tmp_path / "socket").stat().st_mode & 0o777 == 0o600
        await host.start()
        await asyncio.sleep(0.11)
        assert await ends.put(b"k", b"v") == b"v"
        await host.stop(0)
        await asyncio.sleep(0.01)
    await channel.close()


async def test_stop_drains_then_aborts_calls() -> None:
    handler = Handler()
    host = hosted(GrpcServer, handler)
    port = host.add_listener("127.0.0.1:0")
    await host.start()
    channel = Http2Channel(f"127.0.0.1:{port}")
    hanging = asyncio.ensure_future(ClientAndServer(channel, handler).put(b"hang"))
    await handler.hangs.wait()
    await host.stop(0.05)
    with pytest.raises(RpcError) as caught:
        await hanging
    assert caught.value.code is Code.UNAVAILABLE
    assert handler.cancelled.is_set()
    await channel.close()


async def test_http1_on_the_same_port() -> None:
    async def answer(request: NonGrpcRequest) -> NonGrpcResponse:
        return NonGrpcResponse(200, "text/plain", request.path.encode())

    host = GrpcServer([], http_handler=answer)
    port = host.add_listener("127.0.0.1:0")
    await host.start()
    reader, writer = await asyncio.open_connection("127.0.0.1", port)
    writer.write(b"GET /health HTTP/1.0\r\n\r\n")
    reply = await reader.read()
    writer.close()
    assert reply.startswith(b"HTTP/1.1 200 OK\r\n")
    assert reply.endswith(b"\r\n\r\n/health")
    await host.stop(0)


async def test_nothing_is_left_of_a_connection_that_is_over() -> None:
    host = hosted(GrpcServer, Handler())
    port = host.add_listener("127.0.0.1:0")
    await host.start()
    channel = Http2Channel(f"127.0.0.1:{port}")
    gc.collect()
    gc.disable()
    try:
        with pytest.raises(RpcError):
            await channel.unary(KV, "Compact", rpc_pb2.CompactionRequest())
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        writer.write(b"GET /health HTTP/1.1\r\n\r\n")
        await reader.readline()
        known = [weakref.ref(connection) for connection in host.connections]
        assert len(known) == 2
        writer.close()
        await channel.close()
        for _ in range(1000):
            if all(ref() is None for ref in known):
                break
            await asyncio.sleep(0.01)
        assert [ref() for ref in known] == [None, None]
    finally:
        gc.enable()
    await host.stop(0)


@pytest.mark.parametrize(
    "garbage",
    [
        b"\0\0\1\1\5\0\0\0\1\xff",
        b"\xff\xff\xff\0\0\0\0\0\1",
        b"\0\0\1\1\4\0\0\0\2\x82",
        b"\0\0\0\x09\4\0\0\0\1",
        b"\0\0\4\x08\0\0\0\0\0\x7f\xff\xff\xff",
    ],
)
async def test_protocol_violation_closes_connection(garbage: bytes) -> None:
    host = hosted(GrpcServer, Handler())
    port = host.add_listener("127.0.0.1:0")
    await host.start()
    reader, writer = await asyncio.open_connection("127.0.0.1", port)
    writer.write(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\4\0\0\0\0\0" + garbage)
    reply = await asyncio.wait_for(reader.read(), 30)
    assert b"\x07\0\0\0\0\0" in reply
    writer.close()
    await host.stop(0)


async def grpcio_put(port: int, key: bytes, value: bytes, compression: grpc.Compression) -> bytes:
    async with grpc.aio.insecure_channel(f"127.0.0.1:{port}", compression=compression) as channel:
        put = channel.unary_unary(
            "/etcdserverpb.KV/Put",
            request_serializer=rpc_pb2.PutRequest.SerializeToString,
            response_deserializer=rpc_pb2.PutResponse.FromString,
        )
        return bytes((await put(rpc_pb2.PutRequest(key=key, value=value))).prev_kv.value)


async def test_compressed_requests_are_understood_and_bounded() -> None:
    host = GrpcServer([RpcService(KV, Handler())], max_message_bytes=500_000)
    port = host.add_listener("127.0.0.1:0")
    await host.start()
    assert await grpcio_put(port, b"k", b"v" * 100_000, grpc.Compression.Gzip) == b"v" * 100_000
    with pytest.raises(grpc.aio.AioRpcError) as caught:
        await grpcio_put(port, b"k", b"v" * 10_000_000, grpc.Compression.Gzip)
    assert caught.value.code() is grpc.StatusCode.RESOURCE_EXHAUSTED
    assert "received message larger than max" in str(caught.value.details())
    with pytest.raises(grpc.aio.AioRpcError) as caught:
        await grpcio_put(port, b"k", b"v" * 10_000, grpc.Compression.Deflate)
    assert caught.value.code() is grpc.StatusCode.UNIMPLEMENTED
    await host.stop(0)


async def test_calls_are_counted() -> None:
    handler = Handler()
    host = hosted(GrpcServer, handler)
    port = host.add_listener("127.0.0.1:0")
    await host.start()
    channel = Http2Channel(f"127.0.0.1:{port}")
    ends = ClientAndServer(channel, handler)
    await ends.put(b"k")
    with pytest.raises(RpcError):
        await ends.put(b"refuse")
    hanging = asyncio.ensure_future(ends.put(b"hang"))
    await handler.hangs.wait()
    hanging.cancel()
    await handler.cancelled.wait()
    assert [r.ID async for r in ends.keep_alive(1, 2)] == [1, 2]
    put, renew = host.methods["/etcdserverpb.KV/Put"], host.methods["/etcdserverpb.Lease/LeaseKeepAlive"]
    assert (put.started, put.received, put.sent) == (3, 3, 1)
    assert put.handled == {Code.OK: 1, Code.NOT_FOUND: 1, Code.CANCELLED: 1}
    assert (renew.started, renew.received, renew.sent, renew.handled) == (1, 2, 2, {Code.OK: 1})
    await channel.close()
    await host.stop(0)
    received, sent = host.traffic()
    assert received > 100
    assert sent > 100


async def test_a_channel_shows_the_certificate_that_its_file_holds_now(tmp_path: Path) -> None:
    authority = pki.CertificateAuthority.create("ca")
    ca, certificate, key = tmp_path / "ca", tmp_path / "client.crt", tmp_path / "client.key"
    ca.write_bytes(authority.certificate_pem)
    authority.issue("server", usages=pki.CertificateUsage.SERVER, ips=["127.0.0.1"]).write(
        tmp_path / "s.crt", tmp_path / "s.key"
    )
    authority.issue("first", usages=pki.CertificateUsage.CLIENT).write(certificate, key)
    handler = Handler()
    tls = ServerTls(tmp_path / "s.crt", tmp_path / "s.key", ca, require_client_certificate=True)
    host = hosted(GrpcServer, handler)
    port = host.add_listener("127.0.0.1:0", tls)
    await host.start()
    channel = Http2Channel(f"127.0.0.1:{port}", ClientTls(ca, certificate, key))
    await ClientAndServer(channel, handler).put(b"k")
    first = handler.certificate
    await host.stop(0)
    authority.issue("second", usages=pki.CertificateUsage.CLIENT).write(certificate, key)
    host = hosted(GrpcServer, handler)
    host.add_listener(f"127.0.0.1:{port}", tls)
    await host.start()
    async with asyncio.timeout(30):
        while handler.certificate == first:
            with suppress(RpcError):  # the client is just noticing that the old connection is gone
                await ClientAndServer(channel, handler).put(b"k")
            await asyncio.sleep(0.01)
    await channel.close()
    await host.stop(0)


async def test_a_new_certificate_is_used_without_a_restart(tmp_path: Path) -> None:
    old, new = pki.CertificateAuthority.create("old"), pki.CertificateAuthority.create("new")
    certificate, key = tmp_path / "server.crt", tmp_path / "server.key"
    for name, ca in (("old", old), ("new", new)):
        (tmp_path / name).write_bytes(ca.certificate_pem)
    old.issue("server", usages=pki.CertificateUsage.SERVER, ips=["127.0.0.1"]).write(certificate, key)
    handler = Handler()
    host = hosted(GrpcServer, handler)
    port = host.add_listener("127.0.0.1:0", ServerTls(certificate, key))
    await host.start()
    first = Http2Channel(f"127.0.0.1:{port}", ClientTls(tmp_path / "old"))
    assert await ClientAndServer(first, handler).put(b"k", b"1") == b"1"
    pair = new.issue("server", usages=pki.CertificateUsage.SERVER, ips=["127.0.0.1"])
    certificate.write_bytes(pair.certificate)  # Only the certificate without its key, so the old pair stays in use.
    second = Http2Channel(f"127.0.0.1:{port}", ClientTls(tmp_path / "old"))
    assert await ClientAndServer(second, handler).put(b"k", b"2") == b"2"
    key.write_bytes(pair.key)
    third = Http2Channel(f"127.0.0.1:{port}", ClientTls(tmp_path / "new"))
    assert await ClientAndServer(third, handler).put(b"k", b"3") == b"3"
    assert await ClientAndServer(first, handler).put(b"k", b"4") == b"4", "connections that exist go on"
    for channel in (first, second, third):
        await channel.close()
    await host.stop(0)


def test_error_messages_match_go() -> None:
    assert RpcError(Code.NOT_FOUND, "no pod").go_message == "rpc error: code = NotFound desc = no pod"
    assert [code.display_name for code in (Code.OK, Code.CANCELLED, Code.DATA_LOSS)] == ["OK", "Canceled", "DataLoss"]
