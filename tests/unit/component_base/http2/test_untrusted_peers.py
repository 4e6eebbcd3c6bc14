"""Arbitrary bytes from a peer: the connection responds by the protocol or closes; it never raises."""

from __future__ import annotations

import asyncio
import random
import time
from collections.abc import AsyncIterator, Callable
from functools import partial
from typing import Any

import hypothesis.strategies as st
import pytest
from hpack import Decoder, Encoder
from hypothesis import HealthCheck, example, given, settings

from component_base.http2 import headers as hpack
from component_base.http2.connection import ACK, PREFACE, SETTINGS, encode_frame
from component_base.http2.headers import HeaderDecoder, HpackDecodingError
from component_base.http2.pings import KeepaliveSettings
from component_base.http2.server import GrpcServer, ServerConnection
from component_base.rpc import CallContext, RpcService
from skiff_pb.etcd import rpc_pb2


class Wire:
    """A transport that records the written data."""

    def __init__(self) -> None:
        self.written = bytearray()
        self.is_closed = False
        self._is_read = True
        self.room = 1 << 30
        self.when_full: Callable[[], None] = lambda: None

    def get_extra_info(self, name: str) -> Any:
        return ("127.0.0.1", 1) if name == "peername" else None

    def set_write_buffer_limits(self, high: int) -> None: ...

    def is_closing(self) -> bool:
        return self.is_closed

    def write(self, data: bytes) -> None:
        self.written += data
        if len(self.written) > self.room:
            self.when_full()

    def pause_reading(self) -> None:
        self._is_read = False

    def resume_reading(self) -> None:
        self._is_read = True

    def is_reading(self) -> bool:
        return self._is_read

    def close(self) -> None:
        self.is_closed = True

    abort = close


class Handler:
    async def put(self, request: rpc_pb2.PutRequest, context: CallContext) -> bytes:
        await asyncio.sleep(0)
        return request.value

    async def lease_keep_alive(
        self, requests: AsyncIterator[rpc_pb2.LeaseId], context: CallContext
    ) -> AsyncIterator[bytes]:
        async for request in requests:
            yield request.SerializeToString()


SERVICES = [RpcService(rpc_pb2.DESCRIPTOR.services_by_name[name], Handler()) for name in ("KV", "Lease")]


def begin(path: str, *more: tuple[str, str]) -> bytes:
    return hpack.encode(((":path", path), ("content-type", "application/grpc"), *more))


CALLS = st.sampled_from(
    [
        begin("/etcdserverpb.KV/Put"),
        begin("/etcdserverpb.KV/Put", ("grpc-timeout", "1n")),
        begin("/etcdserverpb.KV/Put", ("grpc-timeout", "x")),
        begin("/etcdserverpb.Lease/LeaseKeepAlive"),
        begin("/none"),
    ]
)
MESSAGES = st.sampled_from(
    [b"\0\0\0\0\0", b"\0\0\0\0\1\xff", b"\0\0\0\0\2\x08\1", b"\1\0\0\0\0", b"\0\xff\xff\xff\xff"]
)
WHOLES = st.builds(lambda block, more: len(block).to_bytes(2, "big") + block + more, CALLS, st.binary(max_size=4))
FRAMES = st.builds(
    encode_frame,
    st.integers(0, 12),
    st.sampled_from([0, 1, 4, 5, 8, 9, 12, 13, 32, 36, 44, 45, 255]),
    st.sampled_from([0, 1, 1, 3, 5, 2, 2**31 - 1]),
    st.one_of(st.binary(max_size=12), st.binary(max_size=200), CALLS, MESSAGES, WHOLES),
)


@pytest.mark.slow
@settings(max_examples=150, deadline=None, suppress_health_check=[HealthCheck.too_slow])
@given(parts=st.lists(st.one_of(FRAMES, st.binary(max_size=40)), max_size=8), cut=st.integers(1, 50))
@example(parts=[encode_frame(1, 4, 1, begin("/etcdserverpb.KV/Put")), encode_frame(0, 1, 1, b"\0\0\0\0\0")], cut=50)
@example(parts=[encode_frame(1, 12, 1)], cut=50)
@example(parts=[encode_frame(0, 8, 1)], cut=50)
@example(
    parts=[encode_frame(1, 4, 1, hpack.encode((("content-type", "application/grpc"),))), encode_frame(8, 0, 0, b"")],
    cut=3,
)
def test_nothing_that_arrives_makes_a_connection_raise(parts: list[bytes], cut: int) -> None:
    async def feed() -> None:
        wire = Wire()
        connection = ServerConnection(GrpcServer(SERVICES))
        connection.connection_made(wire)  # type: ignore[arg-type]
        stream = PREFACE + b"".join(parts)
        for start in range(0, len(stream), cut):
            if wire.is_closed:
                break
            connection.data_received(stream[start : start + cut])
            await asyncio.sleep(0)
        connection.connection_lost(None)

    asyncio.run(feed())


def test_a_peer_that_resets_call_after_call_is_left() -> None:
    async def feed() -> None:
        wire = Wire()
        connection = ServerConnection(GrpcServer([]))
        connection.connection_made(wire)  # type: ignore[arg-type]
        connection.data_received(PREFACE)
        for number in range(1, 6001, 2):
            connection.data_received(encode_frame(3, 0, number, bytes(4)))
        assert wire.is_closed
        connection.connection_lost(None)

    asyncio.run(feed())


def test_a_peer_that_sends_more_than_it_may_is_left() -> None:
    """Its messages would pile up if the handler is slow to read them."""

    async def feed() -> None:
        wire = Wire()
        connection = ServerConnection(GrpcServer(SERVICES))
        connection.connection_made(wire)  # type: ignore[arg-type]
        connection.data_received(PREFACE + encode_frame(1, 4, 1, begin("/etcdserverpb.Lease/LeaseKeepAlive")))
        message = b"\0" + (64 * 1024).to_bytes(4, "big") + bytes(64 * 1024)
        sent = 0
        while not wire.is_closed:
            connection.data_received(encode_frame(0, 0, 1, message))
            sent += len(message)
            assert sent < 8 << 20
        assert sent > 4 << 20
        assert wire.written.endswith(b"flow-control window exceeded")
        connection.connection_lost(None)
        await asyncio.sleep(0)

    asyncio.run(feed())


@pytest.mark.parametrize(
    ("seconds_apart", "has_call", "allowed"), [(4.9, True, 3), (5.0, True, 20), (5.0, False, 3), (7200.0, False, 20)]
)
def test_ping_flood_gets_enhance_your_calm(seconds_apart: float, has_call: bool, allowed: int) -> None:
    """As Go's server does for etcd's --grpc-keepalive-min-time=5s; without calls, the minimum is two hours."""

    async def feed() -> None:
        wire, clock = Wire(), [1000.0]
        connection = ServerConnection(GrpcServer(SERVICES, keepalive=KeepaliveSettings(min_ping_seconds=5.0)))
        connection._loop.time = lambda: clock[0]  # type: ignore[method-assign]
        connection.connection_made(wire)  # type: ignore[arg-type]
        connection.data_received(PREFACE)
        if has_call:
            connection.data_received(encode_frame(1, 4, 7, begin("/etcdserverpb.Lease/LeaseKeepAlive")))
        for count in range(1, 21):
            connection.data_received(encode_frame(6, 0, 0, b"are-you?"))
            is_over = count > allowed
            assert wire.is_closed == is_over
            if is_over:
                goaway = (7 if has_call else 0).to_bytes(4, "big") + (11).to_bytes(4, "big") + b"too_many_pings"
                assert bytes(wire.written).endswith(encode_frame(7, 0, 0, goaway))
                break
            clock[0] += seconds_apart
        connection.connection_lost(None)
        await asyncio.sleep(0)

    asyncio.run(feed())


def test_responses_reset_ping_strikes() -> None:
    async def feed() -> None:
        wire = Wire()
        connection = ServerConnection(GrpcServer([], keepalive=KeepaliveSettings(min_ping_seconds=5.0)))
        connection.connection_made(wire)  # type: ignore[arg-type]
        connection.data_received(PREFACE)
        for number in range(1, 41, 2):
            connection.data_received(encode_frame(1, 5, number, begin("/none/None")))
            connection.data_received(encode_frame(6, 0, 0, b"are-you?") * 3)
        assert not wire.is_closed
        connection.data_received(encode_frame(6, 0, 0, b"are-you?"))
        assert wire.written.endswith(b"too_many_pings")
        connection.connection_lost(None)

    asyncio.run(feed())


class LongResponses:
    def __init__(self, answer: bytes) -> None:
        self.answer = answer

    async def lease_keep_alive(
        self, requests: AsyncIterator[rpc_pb2.LeaseId], context: CallContext
    ) -> AsyncIterator[bytes]:
        async for _ in requests:
            yield self.answer


def asking_for(answer: bytes, wire: Wire) -> ServerConnection:
    """A connection with one call that waits for a response."""
    services = [RpcService(rpc_pb2.DESCRIPTOR.services_by_name["Lease"], LongResponses(answer))]
    connection = ServerConnection(GrpcServer(services, keepalive=KeepaliveSettings(min_ping_seconds=5.0)))
    connection.connection_made(wire)  # type: ignore[arg-type]
    call = encode_frame(1, 4, 1, begin("/etcdserverpb.Lease/LeaseKeepAlive"))
    connection.data_received(PREFACE + call + encode_frame(0, 0, 1, bytes(5)))
    return connection


def window(size: int) -> bytes:
    more = size.to_bytes(4, "big")
    return encode_frame(8, 0, 0, more) + encode_frame(8, 0, 1, more)


def test_pings_during_long_response_are_allowed() -> None:
    """Go's clients send pings to learn how large their windows should be."""

    async def feed() -> None:
        wire, response = Wire(), bytes(1_000_000)
        connection = asking_for(response, wire)
        while len(wire.written) < len(response):
            await asyncio.sleep(0)
            connection.data_received(window(50_000) + encode_frame(6, 0, 0, b"are-you?"))
            assert not wire.is_closed
        connection.connection_lost(None)
        await asyncio.sleep(0)

    asyncio.run(feed())


def test_unread_responses_pause_reading() -> None:
    async def feed() -> None:
        wire, response = Wire(), random.Random(1).randbytes(5_000_000)
        connection = asking_for(response, wire)
        connection.data_received(window(1 << 30))
        wire.room, wire.when_full = 1_000_000, connection.pause_writing
        for _ in range(10):
            await asyncio.sleep(0)
        assert not wire.is_reading()
        assert len(wire.written) < 1_500_000
        wire.room = 1 << 30
        connection.resume_writing()
        for _ in range(10):
            await asyncio.sleep(0)
        assert wire.is_reading()
        sent, position = b"", 0
        while position < len(wire.written):
            size, kind = int.from_bytes(wire.written[position : position + 3], "big"), wire.written[position + 3]
            sent += wire.written[position + 9 : position + 9 + size] if kind == 0 else b""
            position += 9 + size
        assert sent[5:] == response
        connection.connection_lost(None)
        await asyncio.sleep(0)

    asyncio.run(feed())


def test_pong_is_sent_with_next_response_or_soon() -> None:
    pong = encode_frame(6, 1, 0, b"are-you?")

    async def feed() -> None:
        wire = Wire()
        connection = ServerConnection(GrpcServer(SERVICES))
        later: list[Callable[[], None]] = []
        connection._loop.call_later = (  # type: ignore[method-assign]
            lambda delay, what, *more: later.append(partial(what, *more))  # type: ignore[assignment]
        )
        connection.connection_made(wire)  # type: ignore[arg-type]
        connection.data_received(PREFACE + encode_frame(6, 0, 0, b"are-you?"))
        await asyncio.sleep(0)
        assert wire.written.endswith(pong), "without a call there is nothing to wait for"
        connection.data_received(encode_frame(1, 4, 7, begin("/etcdserverpb.Lease/LeaseKeepAlive")))
        connection.data_received(encode_frame(6, 0, 0, b"are-you?") * 2)
        await asyncio.sleep(0)
        assert not wire.written.endswith(pong * 2)
        connection.write(b"said next")
        await asyncio.sleep(0)
        assert wire.written.endswith(pong * 2 + b"said next")
        connection.data_received(encode_frame(6, 0, 0, b"are-you?"))
        later.pop()()
        await asyncio.sleep(0)
        assert wire.written.endswith(b"said next" + pong)
        connection.connection_lost(None)
        await asyncio.sleep(0)

    asyncio.run(feed())


NAMES = st.sampled_from(["a", "grpc-timeout", ":path", "x-long-name", "te"])
BLOCKS = st.lists(st.tuples(NAMES, st.text(st.characters(max_codepoint=255), max_size=60)), max_size=6)


@pytest.mark.slow
@settings(deadline=None)
@given(blocks=st.lists(BLOCKS, max_size=8), huffman=st.booleans())
def test_blocks_of_another_encoder_are_read(blocks: list[list[tuple[str, str]]], huffman: bool) -> None:
    encoder, decoder = Encoder(), HeaderDecoder()
    for block in blocks:
        raw = [(name.encode("latin-1"), value.encode("latin-1")) for name, value in block]
        for _ in range(2):
            assert decoder.decode(encoder.encode(raw, huffman=huffman)) == tuple(block)


@pytest.mark.slow
@given(block=BLOCKS)
def test_another_decoder_reads_our_blocks(block: list[tuple[str, str]]) -> None:
    decoded = Decoder().decode(hpack.encode(tuple(block)), raw=True)
    assert [(name.decode("latin-1"), value.decode("latin-1")) for name, value in decoded] == block


@given(block=st.binary(max_size=60))
def test_a_malformed_block_is_a_header_error(block: bytes) -> None:
    try:
        HeaderDecoder().decode(block)
    except HpackDecodingError:
        return


def test_unbounded_headers_are_rejected() -> None:
    block = Encoder().encode([(b"b", b"y" * 3900)], huffman=False) + b"\xbe" * 20_000
    with pytest.raises(HpackDecodingError, match="too large"):
        HeaderDecoder().decode(block)


def test_the_time_for_a_block_grows_only_with_its_length() -> None:
    block = (b"\0\1a\x7e" + b"x" * 126) * 9_000
    began = time.process_time()
    HeaderDecoder().decode(block)
    assert time.process_time() - began < 2


async def test_private_setting_of_earlier_versions_is_ignored_and_not_announced() -> None:
    """During a rolling upgrade, old peers send their private frame type only if we announce setting 0xF0F0."""
    wire: Any = Wire()
    connection = ServerConnection(GrpcServer(SERVICES))
    connection.connection_made(wire)
    setting = bytes.fromhex("f0f0 00000001")
    connection.data_received(PREFACE + encode_frame(SETTINGS, 0, 0, setting))
    connection.flush()
    assert wire.written.endswith(encode_frame(SETTINGS, ACK, 0))
    assert setting not in wire.written
    assert not wire.is_closed
    connection.connection_lost(None)
