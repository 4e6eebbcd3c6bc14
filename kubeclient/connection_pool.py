"""Sends requests to one server over a few long-lived connections, at a fraction of a general client's cost.

Decision 13 has the comparison with httpx and aiohttp. Errors are httpx's exceptions, which all callers handle:
ConnectError, ConnectTimeout, ReadTimeout, RemoteProtocolError.
"""

import asyncio
import re
import ssl
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any, Protocol, TypeVar
from urllib.parse import quote, urlencode, urlsplit

from component_base.late_httpx import httpx
from kubeclient.connection import HttpConnection

if TYPE_CHECKING:
    from kubeclient.streams import SharedConnection

C = TypeVar("C", HttpConnection, "SharedConnection")
CONNECT_SECONDS = 10.0
#: How long a connection stays open without requests: longer than the periods of leases and reports, but shorter than
#: the apiserver waits. A new connection costs a TLS handshake with certificates.
IDLE_SECONDS = 90.0
#: The most idle connections; those that a burst opened beyond this number are closed after their request.
IDLE_CONNECTIONS = 64
#: The minimum number of concurrent streams that RFC 9113 recommends.
_USUAL_STREAMS = 100
_MOST_REFUSALS = 3
#: For a head that is too large, a server may close the connection with all its watches.
_LONGEST_SHARED = 8192
#: Characters that need no encoding in a path; "%" is among them because callers may have encoded the path.
_SAFE = "/._~:@!$&'()*+,;=%?-"
_plain = re.compile(f"[A-Za-z0-9{re.escape(_SAFE)}]*").fullmatch


class StreamedResponse(Protocol):
    """An HTTP response whose headers have arrived. Always call `close`, whether or not the body is read."""

    status: int

    def header(self, name: str) -> list[str]:
        """All values of a header, in their order."""

    async def chunk(self) -> bytes:
        """The next part of the body; b"" at its end."""

    async def body(self) -> bytes:
        """All the rest of the body."""

    async def rest(self, seconds: float) -> None:
        """Lets the next part of the body collect for this many seconds, so that its reader wakes only once."""

    async def close(self) -> None: ...


class RoundTripper(Protocol):
    """How a REST client sends requests to its server."""

    async def send(
        self, method: str, target: str, headers: Mapping[str, str], content: bytes | None, patience: float | None
    ) -> StreamedResponse:
        """Sends a request and returns once the response headers arrive.

        `timeout` is the read timeout in seconds; None disables it.
        """

    async def close(self) -> None: ...


def target(path: str, params: Sequence[tuple[str, str]]) -> str:
    """Path and query in their encoded form. Percent-encoded parts of `path` stay as they are."""
    plain = path if _plain(path) else quote(path, safe=_SAFE)
    if not params:
        return plain
    return f"{plain}{'&' if '?' in plain else '?'}{urlencode(params)}"


class ConnectionPool:
    """The connection pool for one server. HTTP/1.1 connections carry one request at a time and are reused in LIFO
    order.
    """

    def __init__(
        self,
        server: str,
        tls: ssl.SSLContext | None,
        tls_name: str | None = None,
        idle: int = IDLE_CONNECTIONS,
        connect_seconds: Callable[[], float] = lambda: CONNECT_SECONDS,
        at: tuple[str, int] | None = None,
        shared_tls: Callable[[], ssl.SSLContext] | None = None,
    ) -> None:
        """The path of the URL `server` prefixes every request path. The server's certificate must match `tls_name`.

        `dial_address` overrides the URL's host and port. With `http2_tls`, GETs are multiplexed over HTTP/2. Writes are
        not, so that they never queue behind a list and are spread over all apiserver workers.
        """
        url = urlsplit(server)
        assert url.hostname is not None, f"{server} names no host"
        self._host, self._port = at or (url.hostname, url.port or (80 if tls is None else 443))
        self._tls, self._tls_name = tls, (tls_name or url.hostname) if tls is not None else None
        self._prefix = url.path.rstrip("/")
        self._authority = url.netloc.rpartition("@")[2]
        self._shared_tls = shared_tls
        self._shared: list[SharedConnection] = []
        #: The latest HTTP/2 connection attempt, which all GETs wait for.
        self._sharing: asyncio.Future[None] | None = None
        self._idle: list[HttpConnection] = []
        self._most_idle = idle
        self._connect_seconds = connect_seconds
        self._all: set[HttpConnection | SharedConnection] = set()
        self._connecting: set[asyncio.Timeout] = set()
        self._closed = False
        #: The loop's time at the last new connection.
        self.connected_at = 0.0

    async def send(
        self, method: str, target: str, headers: Mapping[str, str], content: bytes | None, patience: float | None
    ) -> StreamedResponse:
        """Implements `RoundTripper`. Raises httpx.TransportError if the server cannot be reached or closes the
        connection.
        """
        if self._closed:
            raise RuntimeError("this client is closed")
        if method == "GET" and content is None and (reply := await self._get_shared(target, headers, patience)):
            return reply
        lines = [f"{method} {self._prefix}{target} HTTP/1.1\r\n", f"Host: {self._authority}\r\n"]
        lines += [f"{name}: {value}\r\n" for name, value in headers.items()]
        if content is not None or method not in ("GET", "DELETE"):
            lines.append(f"Content-Length: {len(content or b'')}\r\n")
        head = "".join(lines)
        if head.count("\n") != len(lines):
            raise ValueError(f"a header of {method} {target} contains a line break")
        request = b"%b\r\n%b" % (head.encode("latin-1"), content or b"")
        while self._idle and not self._idle[-1].reusable:  # it is being closed, which takes a while with TLS
            self._idle.pop()
        if self._idle:
            connection = self._idle.pop()
        else:
            make = partial(HttpConnection, asyncio.get_running_loop(), self.lost, IDLE_SECONDS)
            connection = await self._connect(make, self._tls)
        try:
            connection.ask(request, patience)
            return _Reply(self, connection, await connection.head())
        except BaseException:
            connection.close()
            raise

    async def _get_shared(
        self, target: str, headers: Mapping[str, str], patience: float | None
    ) -> StreamedResponse | None:
        """None if the server does not speak HTTP/2, or keeps refusing the stream."""
        where = {":method": "GET", ":scheme": "https", ":authority": self._authority, ":path": self._prefix + target}
        refusals = 0
        while self._shared_tls is not None and refusals < _MOST_REFUSALS and len(target) < _LONGEST_SHARED:
            connection = next((one for one in self._shared if one.is_usable), None)
            if connection is None:
                if self._sharing is None or self._sharing.done():
                    self._sharing = asyncio.ensure_future(self._share(self._shared_tls()))
                    # may be unawaited
                    self._sharing.add_done_callback(lambda done: done.cancelled() or done.exception())
                await asyncio.shield(self._sharing)
                refusals += all(one.is_leaving or one.is_closed for one in self._shared)
                continue
            reply = connection.ask([*where.items(), *headers.items()], patience)
            try:
                if await reply.head():
                    return reply
            except BaseException:
                reply.give_up()
                raise
            refusals += 1
        return None

    async def _share(self, tls: ssl.SSLContext) -> None:
        from kubeclient.streams import SharedConnection  # lazy, for faster CLI startup

        most = self._shared[0].most_streams if self._shared else _USUAL_STREAMS
        made = await self._connect(partial(SharedConnection, self.lost, IDLE_SECONDS, most), tls)
        if not made.is_understood:
            self._shared_tls = None
        self._shared = [one for one in (*self._shared, made) if not one.is_closed]

    async def _connect(self, make: Callable[[], C], tls: ssl.SSLContext | None) -> C:
        loop = asyncio.get_running_loop()
        limit = asyncio.timeout(0 if self._closed else self._connect_seconds())
        self._connecting.add(limit)
        try:
            async with limit:
                _, made = await loop.create_connection(
                    make, self._host, self._port, ssl=tls, server_hostname=self._tls_name
                )
        except TimeoutError:
            raise httpx.ConnectTimeout(f"connection to {self._host}:{self._port} timed out") from None
        except OSError as error:  # includes ssl.SSLError
            raise httpx.ConnectError(str(error)) from error
        finally:
            self._connecting.discard(limit)
        if self._closed:  # The client has failed over. Nothing was sent, so the request can be retried.
            made.close()
            raise httpx.ConnectError(f"the connection to {self._host}:{self._port} is not needed any more")
        self._all.add(made)
        self.connected_at = loop.time()
        return made

    def lost(self, connection: Any) -> None:
        self._all.discard(connection)
        if connection in self._idle:
            self._idle.remove(connection)
        elif connection in self._shared:
            self._shared.remove(connection)

    def give_back(self, connection: HttpConnection) -> None:
        if connection.reusable and not self._closed and len(self._idle) < self._most_idle:
            self._idle.append(connection)
        else:
            connection.close()

    async def knock(self) -> None:
        """Probes the server with a TCP connect, which even a busy host accepts at once. Raises OSError."""
        made, _ = await asyncio.get_running_loop().create_connection(asyncio.Protocol, self._host, self._port)
        made.abort()

    async def close(self) -> None:
        """Closes all connections, including those with responses in flight, and aborts connection attempts."""
        self._closed = True
        self._idle.clear()
        for limit in self._connecting:
            if not limit.expired():
                limit.reschedule(0)
        for connection in list(self._all):
            connection.close()


class _Reply:
    __slots__ = ("_connection", "_connections", "body", "chunk", "rest", "status")

    def __init__(self, connections: ConnectionPool, connection: HttpConnection, status: int) -> None:
        self.status = status
        self.chunk, self.body, self.rest = connection.chunk, connection.body, connection.rest
        self._connections = connections
        self._connection: HttpConnection | None = connection

    def header(self, name: str) -> list[str]:
        assert self._connection is not None, "the response is closed"
        wanted = name.lower().encode()
        return [value.decode("latin-1") for found, value in self._connection.headers if found == wanted]

    async def close(self) -> None:
        if (connection := self._connection) is not None:
            self._connection = None
            self._connections.give_back(connection)
