"""The server's own TLS, on the loop of services and on that of test clusters. Clients block, in another thread."""

import asyncio
import ctypes
import gc
import shutil
import socket
import ssl
import struct
import threading
import weakref
from collections.abc import Callable, Iterator
from contextlib import ExitStack, suppress
from pathlib import Path
from subprocess import DEVNULL, PIPE, Popen
from typing import Any

import pytest
import uvloop

from component_base.pki import CertificateAuthority, CertificateUsage
from serving.http_server import HttpsServer
from tests.support.waiting import SECONDS, eventually

MEGABYTE = bytes(range(256)) * 4096
UPGRADE = b"GET / HTTP/1.1\r\nHost: a\r\nConnection: upgrade\r\nUpgrade: raw\r\n\r\n"


class Rig:
    def __init__(self, loop: asyncio.AbstractEventLoop, files: tuple[Path, Path]) -> None:
        self.loop, self.sockets, self.taken = loop, ExitStack(), list[Any]()
        self.server = HttpsServer(self.app, "127.0.0.1", 0, *files, max_http2_streams=1)
        self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        self.tls.check_hostname, self.tls.verify_mode = False, ssl.CERT_NONE
        self.tls.options &= ~ssl.OP_IGNORE_UNEXPECTED_EOF

    async def app(self, scope: Any, *_: Any) -> None:
        self.taken.append(await scope["extensions"]["skiff.upgrade"].hijack())

    def do(self, *steps: Callable[[], Any]) -> Any:
        """Runs them in the server's loop, which notices nothing between plain functions. Returns the last result."""

        async def run() -> Any:
            return [await got if asyncio.iscoroutine(got := step()) else got for step in steps][-1]

        return asyncio.run_coroutine_threadsafe(run(), self.loop).result(SECONDS)

    def dial(self) -> socket.socket:
        return self.sockets.enter_context(socket.create_connection(("127.0.0.1", self.server.port), SECONDS))

    def connect(self, **more: Any) -> ssl.SSLSocket:
        return self.sockets.enter_context(self.tls.wrap_socket(self.dial(), suppress_ragged_eofs=False, **more))

    def upgrade(self) -> tuple[ssl.SSLSocket, asyncio.StreamReader, asyncio.StreamWriter]:
        (client := self.connect()).sendall(UPGRADE)
        return client, *eventually(lambda: self.taken).pop()


@pytest.fixture(params=[asyncio.SelectorEventLoop, uvloop.new_event_loop], ids=["asyncio", "uvloop"])
def rig(request: pytest.FixtureRequest, tmp_path: Path, caplog: pytest.LogCaptureFixture) -> Iterator[Rig]:
    files = tmp_path / "crt", tmp_path / "key"
    CertificateAuthority.create("test").issue("a", usages=CertificateUsage.SERVER).write(*files)
    rig = Rig(request.param(), files)
    (thread := threading.Thread(target=rig.loop.run_forever, daemon=True)).start()
    rig.do(rig.server.start)
    with rig.sockets:
        yield rig
    rig.do(rig.server.stop)
    rig.loop.call_soon_threadsafe(rig.loop.stop)
    thread.join()
    rig.loop.close()
    assert not caplog.get_records("call") + caplog.records


def begin(step: Callable[[], object]) -> None:
    with pytest.raises(ssl.SSLWantReadError):
        step()


def reset(client: socket.socket) -> None:
    client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    client.close()


@pytest.mark.slow
def test_connections_are_small_again_after_a_megabyte_each_way(rig: Rig) -> None:
    class Heap(ctypes.Structure):
        _fields_ = (("numbers", ctypes.c_size_t * 10),)

    mallinfo = getattr(ctypes.CDLL(None), "mallinfo2", None) or pytest.skip("needs glibc 2.33")
    mallinfo.restype, kept = Heap, []

    def used_after_another() -> int:
        client, reader, writer = rig.upgrade()
        kept.append(writer)
        coming = asyncio.run_coroutine_threadsafe(reader.readexactly(len(MEGABYTE)), rig.loop)
        client.sendall(MEGABYTE)
        assert coming.result(SECONDS) == MEGABYTE
        rig.do(lambda: writer.write(MEGABYTE))
        assert client.makefile("rb").read(len(MEGABYTE)) == MEGABYTE
        return sum(rig.do(mallinfo).numbers[4:8:3])  # hblkhd and uordblks

    gc.collect()
    used = [used_after_another() for _ in range(11)]
    assert (used[-1] - used[0]) / 10 < 160_000  # with the client's side


@pytest.mark.parametrize("version", ["TLSv1_2", "TLSv1_3"])
def test_records_may_come_byte_by_byte_and_sessions_are_resumed(rig: Rig, version: str) -> None:
    rig.tls.maximum_version = ssl.TLSVersion[version]
    plain, incoming, outgoing = rig.dial(), ssl.MemoryBIO(), ssl.MemoryBIO()
    plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    client = rig.tls.wrap_bio(incoming, outgoing)

    def finish(step: Callable[[], object]) -> Any:
        while True:
            with suppress(ssl.SSLWantReadError):
                return step()
            rig.do(*[lambda: plain.send(outgoing.read(1)), lambda: asyncio.sleep(0)] * (outgoing.pending + 1))
            assert incoming.write(plain.recv(65536))

    finish(lambda: client.write(b"GET / HTTP/1.1\r\n\r\n"))
    assert b"no Host header" in finish(client.read)
    assert rig.connect(session=client.session).session_reused


@pytest.mark.skipif(not shutil.which("openssl"), reason="Python cannot ask for new keys")
def test_a_client_may_update_its_keys_twice_in_a_row(rig: Rig) -> None:
    command = ["openssl", "s_client", "-connect", f"127.0.0.1:{rig.server.port}"]
    client: Any = rig.sockets.enter_context(Popen(command, bufsize=0, stdin=PIPE, stdout=DEVNULL, stderr=PIPE))
    for _ in range(2):
        client.stdin.write(b"K\n")
        assert b"KEYUPDATE\n" in client.stderr
    rig.upgrade()  # meanwhile, the server reads the updates alone
    client.stdin.write(UPGRADE)
    assert not eventually(lambda: rig.taken)[0][1].is_closing()


@pytest.mark.skipif(not shutil.which("openssl"), reason="Python cannot ask for new keys")
def test_key_update_replies_are_bounded(rig: Rig, monkeypatch: Any) -> None:
    command = ["openssl", "s_client", "-connect", f"127.0.0.1:{rig.server.port}"]
    client: Any = rig.sockets.enter_context(Popen(command, bufsize=0, stdin=PIPE, stdout=DEVNULL, stderr=PIPE))
    client.stdin.write(UPGRADE)
    _, writer = eventually(lambda: rig.taken)[0]
    monkeypatch.setattr("component_base.listening.tls.MAX_RECORD_BYTES", 20)  # less than one response
    for _ in range(2):
        client.stdin.write(b"K\n")
        assert b"KEYUPDATE\n" in client.stderr
    eventually(writer.is_closing)


def test_a_writer_waits_for_the_client_which_gets_all_despite_close(rig: Rig) -> None:
    client, _, writer = rig.upgrade()
    with pytest.raises(TimeoutError):
        rig.do(lambda: writer.write(MEGABYTE * 8), lambda: asyncio.wait_for(writer.drain(), 0.01))
    rig.do(writer.close, lambda: writer.write(b"too late"))
    client.sendall(MEGABYTE)
    assert client.makefile("rb").read() == MEGABYTE * 8  # raises without close_notify
    rig.do(writer.drain)


def test_a_client_waits_for_the_reader(rig: Rig) -> None:
    client, *_kept = rig.upgrade()
    client.settimeout(0.2)
    with pytest.raises(TimeoutError):
        list(map(client.sendall, [MEGABYTE] * 64))


@pytest.mark.parametrize("stays", [False, True])
def test_close_notify_closes_without_data_loss(rig: Rig, stays: bool, monkeypatch: Any) -> None:
    monkeypatch.setattr("component_base.listening.tls.CLOSING_SECONDS", 3600)
    client, reader, writer = rig.upgrade()
    client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    client.sendall(b"last words")
    client.setblocking(False)
    rig.do(lambda: begin(client.unwrap), lambda: None if stays else reset(client))
    assert rig.do(writer.wait_closed, reader.read) == b"last words"


def test_a_client_that_has_half_closed_and_does_not_read_is_dropped(rig: Rig, monkeypatch: Any) -> None:
    monkeypatch.setattr("component_base.listening.tls.CLOSING_SECONDS", 0.01)
    client, _, writer = rig.upgrade()
    rig.do(lambda: writer.write(MEGABYTE * 8), lambda: client.shutdown(socket.SHUT_WR), writer.wait_closed)


def test_plain_http_gets_helpful_error(rig: Rig) -> None:
    (client := rig.dial()).sendall(b"GET /version HTTP/1.1\r\nHost: a\r\n\r\n")
    response = client.makefile("rb").read()
    assert response.startswith(b"HTTP/1.0 400 ")
    assert response.endswith(b"begin the URL with https://\n")


def test_a_handshake_has_a_time_limit(rig: Rig, monkeypatch: Any) -> None:
    monkeypatch.setattr("component_base.listening.tls.HANDSHAKE_SECONDS", 0.01)
    assert rig.dial().recv(1) == b""


@pytest.mark.parametrize("last", [b"", MEGABYTE], ids=["idle", "writing"])
def test_a_reset_that_was_not_noticed_yet_raises_nothing(rig: Rig, last: bytes) -> None:
    client, _, writer = rig.upgrade()
    rig.do(lambda: reset(client), *[lambda: writer.write(last)] * 9, writer.close, writer.transport.abort)


def test_a_reset_at_the_end_of_the_handshake_is_not_logged(rig: Rig) -> None:
    rig.tls.set_alpn_protocols(["h2"])
    client = rig.connect(do_handshake_on_connect=False)
    client.setblocking(False)
    rig.do(lambda: begin(client.do_handshake))
    client.settimeout(SECONDS)
    socket.socket.recv(client, 1, socket.MSG_PEEK)
    rig.do(client.do_handshake, lambda: reset(client))


def test_a_lost_connection_does_not_wait_for_the_garbage_collector(rig: Rig, request: pytest.FixtureRequest) -> None:
    gc.disable()
    request.addfinalizer(gc.enable)
    with rig.connect():
        (left,) = [weakref.ref(connection.transport) for connection in eventually(lambda: rig.server.state.connections)]
    eventually(lambda: left() is None)
