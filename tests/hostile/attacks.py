"""What anonymous test clients send to skiff's listeners. All of it is bounded in size, count and time."""

import selectors
import socket
import ssl
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass

import dns.message

from component_base.http2.connection import (
    CONTINUATION,
    DATA,
    END_HEADERS,
    END_STREAM,
    HEADERS,
    PING,
    PREFACE,
    RST_STREAM,
    SETTINGS,
    encode_frame,
)
from component_base.http2.headers import encode
from tests.hostile.inventory import Endpoint

Address = tuple[str, int]
#: Budgets are shared out by source address, and the normal client has another one.
SOURCE = "127.0.0.2"
MB = 1_000_000
HTTP2_START = PREFACE + encode_frame(SETTINGS, 0, 0)
DNS_QUERY = dns.message.make_query("kubernetes.default.svc.cluster.local", "A").to_wire()
_CONNECT_SECONDS = 120.0


@dataclass(frozen=True)
class Attack:
    """Each client sends `data`, and never reads. With `alpn`, it first shakes hands if the port has TLS."""

    name: str
    data: bytes
    alpn: str = ""


def client_tls(alpn: str = "http/1.1") -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    context.set_alpn_protocols([alpn])
    return context


def http1_request(path: str, fields: bytes = b"", method: str = "GET") -> bytes:
    return f"{method} {path} HTTP/1.1\r\nHost: test\r\n".encode() + fields + b"\r\n"


def http2_request(number: int, path: str, *fields: tuple[str, str], method: str = "GET") -> bytes:
    """Returns the head of a connection's request `number`, from 0. Only a GET ends its stream."""
    block = encode(((":method", method), (":scheme", "https"), (":path", path), (":authority", "test"), *fields))
    return encode_frame(HEADERS, END_HEADERS | (END_STREAM if method == "GET" else 0), 2 * number + 1, block)


def _http1(path: str) -> dict[str, bytes]:
    request = http1_request(path)
    return {
        "idle": request,
        "pipelining": request * (4 * MB // len(request)),
        "many-fields": http1_request(path, b"a: b\r\n" * 20_000),
        "unfinished-head": request[:-2] + b"a: " + b"b" * MB,
        "unfinished-body": http1_request(path, b"Content-Length: 3000000\r\n", "POST") + b" " * 2 * MB,
        "long-lists": http1_request(f"{path}?{'a&' * 9000}", b"Accept: " + b"a," * 9000 + b"\r\n") * 20,
        "wrong-tokens": b"".join(http1_request(path, b"Authorization: Bearer %09000d\r\n" % n) for n in range(100)),
    }


def _http2(path: str) -> dict[str, bytes]:
    streams, part = range(100), bytes(16_000)
    return {
        "unread-responses": b"".join(http2_request(n, path) for n in streams),
        "unfinished-head": encode_frame(HEADERS, 0, 1, part) + encode_frame(CONTINUATION, 0, 1, part) * 15,
        "unfinished-bodies": b"".join(
            http2_request(n, "/ui/session", ("content-type", "application/json"), method="POST")
            + encode_frame(DATA, 0, 2 * n + 1, part)
            for n in streams
        ),
        "control-frames": (encode_frame(PING, 0, 0, bytes(8)) + encode_frame(SETTINGS, 0, 0)) * 2000,
        "resets": b"".join(
            http2_request(n, path) + encode_frame(RST_STREAM, 0, 2 * n + 1, bytes(4)) for n in range(500)
        ),
    }


def attacks_on(endpoint: Endpoint) -> list[Attack]:
    if endpoint.transport == "udp":
        outside = dns.message.make_query("example.invalid", "A").to_wire()
        return [Attack("queries", DNS_QUERY), Attack("forwarded", outside), Attack("large", DNS_QUERY + bytes(60_000))]
    attacks = [Attack("silent", b""), Attack("garbage", bytes(range(256)) * 400)]
    if "tls" in endpoint.speaks:
        hello = b"\x01" + (100_000).to_bytes(3, "big") + bytes(90_000)
        parts = [hello[start : start + 16_000] for start in range(0, len(hello), 16_000)]
        records = b"".join(b"\x16\x03\x01" + len(part).to_bytes(2, "big") + part for part in parts)
        attacks += [Attack("tls-unfinished-hello", records), Attack("tls-handshakes", b"", "http/1.1")]
    if "http1" in endpoint.speaks:
        attacks += [Attack(f"http1-{name}", data, "http/1.1") for name, data in _http1(endpoint.target).items()]
    if "http2" in endpoint.speaks:
        attacks += [Attack(f"http2-{name}", HTTP2_START + data, "h2") for name, data in _http2(endpoint.target).items()]
    if "dns" in endpoint.speaks:
        attacks.append(Attack("dns-pipelining", (len(DNS_QUERY).to_bytes(2, "big") + DNS_QUERY) * 20_000))
    return attacks


def _socket(address: Address, kind: socket.SocketKind) -> socket.socket:
    created = socket.socket(socket.AF_INET6 if ":" in address[0] else socket.AF_INET, kind)
    created.setblocking(False)
    created.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
    created.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 32 * 1024)
    if created.family == socket.AF_INET:
        created.bind((SOURCE, 0))
    return created


class Flood:
    """Many non-blocking TCP clients in one thread. `sending` counts those that got as far as their data."""

    def __init__(self, address: Address, has_tls: bool, attacks: Sequence[Attack], count: int) -> None:
        self.sending = self._connecting = 0
        self._stack = ExitStack()
        self._selector = self._stack.enter_context(selectors.DefaultSelector())
        self._address = address
        contexts = {attack.alpn: client_tls(attack.alpn) for attack in attacks if has_tls and attack.alpn}
        self._waiting = [(contexts.get(attack.alpn), attack.data) for attack in attacks] * count

    def _connect_more(self) -> None:
        """Keeps few handshakes open at a time: a client that is evicted during its own never sends its data."""
        while self._waiting and self._connecting < 32:
            raw = self._stack.enter_context(_socket(self._address, socket.SOCK_STREAM))
            raw.connect_ex(self._address)
            self._connecting += 1
            self._selector.register(raw.fileno(), selectors.EVENT_WRITE, self._client(raw, *self._waiting.pop()))

    def run(self, seconds: float) -> None:
        """Sends until all clients have connected or failed, and then for `seconds` more."""
        deadline = time.monotonic() + _CONNECT_SECONDS
        while (now := time.monotonic()) < deadline:
            self._connect_more()
            if not self._connecting:
                deadline = min(deadline, now + seconds)
            for key, _ in self._selector.select(0.05):
                try:
                    self._selector.modify(key.fd, next(key.data), key.data)
                except (StopIteration, OSError):
                    self._selector.unregister(key.fd)

    def close(self) -> None:
        self._stack.close()

    def _client(self, connection: socket.socket, tls: ssl.SSLContext | None, data: bytes) -> Iterator[int]:
        """Yields the event that it waits for."""
        try:
            connection.getpeername()  # raises if the connection was refused
            if tls is not None:
                connection = self._stack.enter_context(tls.wrap_socket(connection, do_handshake_on_connect=False))
                while True:
                    with suppress(ssl.SSLWantReadError):
                        connection.do_handshake()
                        break
                    yield selectors.EVENT_READ
        finally:
            self._connecting -= 1
        self.sending += 1
        rest = memoryview(data)
        while rest:
            try:
                rest = rest[connection.send(rest[:65_536]) :]
            except (BlockingIOError, ssl.SSLWantWriteError):
                yield selectors.EVENT_WRITE


def datagrams(address: Address, attacks: Sequence[Attack], count: int) -> int:
    """Sends `count` bursts of each attack, at most 30,000 datagrams a second. Returns how many were sent."""
    sent = 0
    with _socket(address, socket.SOCK_DGRAM) as sender:
        for attack in [*attacks] * count:
            with suppress(BlockingIOError):
                for _ in range(60):
                    sent += bool(sender.sendto(attack.data, address))
            time.sleep(0.002)
    return sent
