"""One listening port of a service: an ASGI application on uvicorn's protocol, with or without TLS.

We do not use uvicorn's own `Server`, which installs signal handlers and wakes up ten times a second. After certificate
files have changed, new connections use them within a second, without polling.
"""

import asyncio
import logging
import select
import socket
import ssl
import struct
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from itertools import chain
from pathlib import Path
from types import MappingProxyType
from typing import Any

import uvicorn
from uvicorn.config import Config

from component_base.clock import Clock, SystemClock
from component_base.handshakes import USUAL, Handshakes
from component_base.polling import Polling
from component_base.tasks import spawn
from serving import any_certificate
from serving.protocol import KEEP_ALIVE_SECONDS, ServiceProtocol, ServiceState
from serving.tls import TlsConnection

log = logging.getLogger(__name__)
App = Callable[[Any, Any, Any], Awaitable[None]]

RELOAD_SECONDS = 1.0
#: So many new connections may wait for their turn.
BACKLOG = 1024


def small_app(answer: Callable[[str, str], tuple[int, bytes, str, *tuple[tuple[bytes, bytes], ...]]]) -> App:
    """Plain ASGI for a few pages. `answer` gets path and client's address; returns status, body, type and headers."""

    async def serve(scope: Any, receive: Any, send: Any) -> None:
        status, body, kind, *more = answer(scope["path"], (scope["client"] or ("",))[0])
        headers = [(b"content-type", kind.encode()), (b"content-length", str(len(body)).encode()), *more]
        await send({"type": "http.response.start", "status": status, "headers": headers})
        await send({"type": "http.response.body", "body": body})

    return serve


class HttpServer:
    """Plain HTTP, for ports on loopback: health and metrics."""

    _has_tls = False

    def __init__(self, app: App, address: str, port: int, *, clock: Clock | None = None) -> None:
        self._app = app
        self._address = address
        #: After `start` the actual one, also if 0 was requested.
        self.port = port
        self._clock = clock or SystemClock()
        self._accepting: asyncio.Task[None] | None = None
        self.state = ServiceState(self._clock)

    def protocols(self) -> Callable[[], asyncio.Protocol]:
        """A factory of protocols, each for one connection, which need not come through the port."""
        config = Config(
            self._app,
            http=ServiceProtocol,
            ws="none",
            lifespan="off",
            interface="asgi3",
            log_config=None,
            access_log=False,
            proxy_headers=False,
            server_header=False,
            date_header=False,
            timeout_keep_alive=KEEP_ALIVE_SECONDS,
        )
        vars(uvicorn)["Config"] = Config  # `load` asks the package for it, which would import all of that
        config.load()
        loop = asyncio.get_running_loop()
        return lambda: ServiceProtocol(config, self.state, {}, loop)

    async def start(self, listener: socket.socket | None = None) -> None:
        """`listener` is the result of `listen`, which is called otherwise. Raises OSError like that."""
        listener = listener or listen(self._address, self.port)
        try:
            protocols = self.protocols()
            listener.setblocking(False)  # another process may take a connection first
            listener.listen(BACKLOG)
        except BaseException:
            listener.close()
            raise
        self.port = listener.getsockname()[1]
        self._accepting = spawn(_accept(listener, protocols, self._has_tls, self.state), f"accept on port {self.port}")
        self._accepting.add_done_callback(lambda _: listener.close())

    async def stop(self, grace: float = 2.0) -> None:
        """Accepts no new connections; running requests get `grace` seconds, then they are cancelled."""
        if self._accepting is None:
            return
        self._accepting.cancel()
        await asyncio.wait([self._accepting])
        self.state.outbox.flush()
        for connection in list(self.state.connections):
            connection.shutdown()
        self.state.cohorts.begin_all()
        if self.state.tasks:
            await asyncio.wait(list(self.state.tasks), timeout=grace)
        for connection in list(self.state.connections):
            connection.abandon()
        for writer in list(self.state.taken):
            writer.close()
        left = list(self.state.tasks)
        for task in left:
            task.cancel()
        await asyncio.gather(*left, return_exceptions=True)


class HttpsServer(HttpServer):
    _has_tls = True

    def __init__(
        self,
        app: App,
        address: str,
        port: int,
        certificate_file: Path,
        key_file: Path,
        client_ca_files: Sequence[Path] = (),
        *,
        clock: Clock | None = None,
        any_certificate: bool = False,
        security: str = "",
        by_name: Mapping[str, tuple[Path, Path]] = MappingProxyType({}),
        handshakes: Handshakes = USUAL,
        polling: Polling | None = None,
        streams: int = 0,
    ) -> None:
        """With `client_ca_files`, clients may present a certificate, which one of these authorities must have signed.

        With `any_certificate` it does not fail: the application checks the issuer for every request.
        `security` is the header Strict-Transport-Security of all answers.
        `by_name` has certificates and keys for clients that ask for one of these hosts; `*.` stands for one label.
        With `streams`, clients may choose HTTP/2, and have so many requests on one connection.
        """
        super().__init__(app, address, port, clock=clock)
        self._streams = streams
        self.state.polling = polling
        if security:
            self.state.more = ((b"strict-transport-security", security.encode()),)
        self._certificate_file = Path(certificate_file)
        #: "" is for all other hosts.
        self._pairs = {**by_name, "": (self._certificate_file, Path(key_file))}
        self._client_ca_files = tuple(Path(file) for file in client_ca_files)
        self._any_certificate, self._handshakes = any_certificate, handshakes
        self._current: dict[str, ssl.SSLContext] = {}
        self._seen: tuple[float, ...] = ()
        self._looked = 0.0

    def protocols(self) -> Callable[[], asyncio.Protocol]:
        http1 = http2 = super().protocols()
        if self._streams:
            from serving.http2 import Http2Protocol  # only the apiserver has use for it

            http2 = partial(Http2Protocol, self._app, self.state, self._streams)
        return partial(TlsConnection, self.ssl_context(), lambda agreed: http2() if agreed == "h2" else http1())

    def ssl_context(self) -> ssl.SSLContext:
        """The context to listen with; for each handshake it switches to a context made from the present files."""
        self._seen, self._looked = self._changed(), self._clock.monotonic()
        self._current = {name: self._build(*pair) for name, pair in self._pairs.items()}
        front = self._build(*self._pairs[""])
        front.sni_callback = self._choose
        return front

    def _choose(self, connection: ssl.SSLObject, server_name: str | None, context: ssl.SSLContext) -> None:
        now = self._clock.monotonic()
        if now - self._looked >= RELOAD_SECONDS:
            self._looked = now
            try:
                if (seen := self._changed()) != self._seen:
                    self._current = {name: self._build(*pair) for name, pair in self._pairs.items()}
                    self._seen = seen
                    log.info("serving with the certificate that is now in %s", self._certificate_file)
            except (OSError, ssl.SSLError) as error:
                log.warning("keeping the old certificate: %s cannot be loaded: %s", self._certificate_file, error)
        host = (server_name or "").lower().rstrip(".")
        names = (host, f"*.{host.partition('.')[2]}", "")
        connection.context = next(self._current[name] for name in names if name in self._current)

    def _changed(self) -> tuple[float, ...]:
        files = (*chain(*self._pairs.values()), *self._client_ca_files)
        return tuple(file.stat().st_mtime for file in files)

    def _build(self, certificate: Path, key: Path) -> ssl.SSLContext:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self._handshakes.limit(context)
        context.set_alpn_protocols(["h2", "http/1.1"] if self._streams else ["http/1.1"])
        # One session ticket, as Go sends: each one costs a fifth of a handshake with client certificates. With none,
        # clients that wait for an acknowledgement before they write again (no TCP_NODELAY) would lose 40 ms.
        context.num_tickets = 1
        context.load_cert_chain(certificate, key)
        if self._client_ca_files:
            context.verify_mode = ssl.CERT_OPTIONAL
            for file in self._client_ca_files:
                context.load_verify_locations(file)
            if self._any_certificate:
                any_certificate.accept(context, self._client_ca_files)
        return context


async def _accept(listener: socket.socket, protocols: Callable[[], Any], has_tls: bool, state: ServiceState) -> None:
    """Takes one connection in each turn of the loop, so that handshakes leave time for requests. Runs for ever.

    When all nodes come at once, those at the head of the queue have given up already. The loop's own server would shake
    hands with each of them, and so never reach one that still waits.
    """
    loop, waiting, undelayed = asyncio.get_running_loop(), asyncio.Event(), 0

    async def begin(connection: socket.socket) -> None:
        with suppress(OSError):
            await loop.connect_accepted_socket(protocols, connection)

    try:
        while True:
            loop.add_reader(listener, waiting.set)
            await waiting.wait()
            if (undelayed := undelayed - 1) < 0 and state.accept_delay and (seconds := state.accept_delay()):
                loop.remove_reader(listener)
                await asyncio.sleep(seconds)
                # The others may hang or be full. So one delay counts for an eighth of the queue (tcpi_unacked).
                undelayed = struct.unpack("24xI", listener.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 28))[0] // 8
            waiting.clear()
            try:
                for _ in range(BACKLOG):
                    connection, ended = listener.accept()[0], select.poll()
                    connection.setblocking(False)
                    ended.register(connection, getattr(select, "POLLRDHUP", select.POLLHUP))
                    if not has_tls or not ended.poll(0):  # without TLS, it may have sent all and wait for the answer
                        spawn(begin(connection), "begin a connection")
                        break
                    connection.close()
            except (BlockingIOError, ConnectionError):
                continue
            except OSError as error:  # such as too many open files
                log.warning("cannot accept connections, again in a second: %s", error)
                loop.remove_reader(listener)
                await asyncio.sleep(1.0)
    finally:
        loop.remove_reader(listener)


def listen(address: str, port: int) -> socket.socket:
    """Raises OSError with a sentence that names the address if the port cannot be opened."""
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    listener = socket.socket(family, socket.SOCK_STREAM, socket.IPPROTO_TCP)  # asyncio sets TCP_NODELAY only for these
    try:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        listener.bind((address, port))
    except OSError as error:
        listener.close()
        raise OSError(error.errno, f"cannot listen on {address}:{port}: {error.strerror}") from error
    return listener
