"""Client-side failover between the apiservers of one cluster.

A file named `apiservers` next to the kubeconfig lists the other servers, one URL per line. It is read when a connection
is opened or lost, so kube-proxy, which updates it, need not notify anybody, and it costs nothing while all is well.

An unresponsive server may be down, busy, partitioned, or without its datastore. A short timeout would penalize a busy
one. So the client first tries a TCP connect, which the kernel of a busy host accepts at once. If only another server's
host accepts, the server is down. Otherwise the client checks /readyz, and fails over only if another server is ready
and this one is not.

When all nodes connect at once, attempts time out at every server, and dropping connections would prolong the overload.
So a server that responds after such a timeout counts as overloaded, and is not abandoned for being slow.
"""

import asyncio
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from component_base.backoff import Backoff
from component_base.deadlines import TimeoutTracker
from component_base.lazy_httpx import httpx
from kubeclient.connection_pool import CONNECT_SECONDS, ConnectionPool, StreamedResponse

#: How long the first attempt at one of several servers may take. If all of them were so slow, this host is probably
#: busy, and the next attempts get twice the time, up to CONNECT_SECONDS.
INITIAL_CONNECT_SECONDS = 2.0
#: After this much silence, or a 500, 503 or 504 response, the client probes the server.
PROBE_AFTER_SECONDS = 0.5
#: If the suspect's host accepts a connection within this time, the others are not probed.
FIRST_PROBE_SECONDS = 0.1
#: After another host has accepted a connection, the suspect has this long to do so before it counts as down.
HOST_DOWN_SECONDS = 0.3
#: A server whose host accepts connections is probably busy, so the /readyz check is delayed by this.
READYZ_DELAY_SECONDS = 0.5
#: The probe interval while requests are overdue.
REPROBE_SECONDS = 1.0
#: How long the suspect has to report ready before the others are checked: normally, and after a 500, 503 or 504.
READY_SECONDS, UNHEALTHY_READY_SECONDS = 1.0, 0.4
#: Extra time for the suspect after the others were checked.
GRACE_SECONDS = 0.2
#: The /readyz timeout. The server itself waits two seconds for its datastore.
READYZ_TIMEOUT_SECONDS = 4.0
#: How long a successful /readyz check is cached, to spare busy servers: normally, and after a 500, 503 or 504.
READY_CACHE_SECONDS, UNHEALTHY_READY_CACHE_SECONDS = 10.0, 1.0
#: The delays between /readyz rounds while no server is ready. The next probe starts over.
READYZ_RETRY_DELAYS = (0.2, 0.5, 1.0, 2.0, 4.0)
#: A server that responds within this time of a connect timeout counts as overloaded for this long. Leases are renewed
#: more often.
OVERLOADED_SECONDS = 25.0
#: A server that has accepted no connection for this long no longer counts as merely overloaded.
CLOSED_SECONDS = 120.0
UNHEALTHY_CODES = frozenset((500, 503, 504))
MAX_BYTES = 64 * 1024


def read_server_urls(path: Path) -> list[str]:
    """Reads apiserver URLs from a file; empty if it is missing or malformed."""
    try:
        with path.open("rb") as file:
            urls = file.read(MAX_BYTES).decode().split()
    except (OSError, UnicodeDecodeError):
        return []
    return [url for url in urls if url.startswith("https://")]


class _Request:
    """A request in flight to `server`."""

    __slots__ = ("server",)

    def __init__(self, server: str) -> None:
        self.server = server


class FailoverRoundTripper:
    """A transport that fails over between apiservers. It stays with a working server even when an earlier
    one recovers.
    """

    def __init__(
        self,
        first: str,
        list_servers: Callable[[], Sequence[str]],
        create_pool: Callable[[str, Callable[[], float]], ConnectionPool],
    ) -> None:
        """`list_servers` returns the other servers. It is called after each failure and for each new connection.

        `create_pool` takes a server URL and a function that returns the connect timeout.
        """
        self._first = first
        self._list_servers = list_servers
        self._create_pool = create_pool
        self._pools: dict[str, ConnectionPool] = {}
        self._active = first
        self._connect_timeout = Backoff(INITIAL_CONNECT_SECONDS, CONNECT_SECONDS)
        self._probe_deadlines: TimeoutTracker[_Request] = TimeoutTracker(PROBE_AFTER_SECONDS, self._on_overdue)
        self._overdue: set[_Request] = set()
        self._probe_task: asyncio.Task[None] | None = None
        #: The server that last reported ready, and when.
        self._last_ready = ("", 0.0)
        #: Set after a 500, 503 or 504 response until the server has been probed.
        self._saw_server_error = asyncio.Event()
        self._is_closed = False
        #: By server: the time of the last connect timeout, and until when it counts as overloaded.
        self._timed_out_at: dict[str, float] = {}
        self._overloaded_until: dict[str, float] = {}

    async def send(
        self, method: str, target: str, headers: Mapping[str, str], content: bytes | None, timeout: float | None
    ) -> StreamedResponse:
        """Sends a request, retrying on the next apiserver only if it is a read or was never sent."""
        failed: list[str] = []
        while True:
            server = self._active
            request = _Request(server)
            self._probe_deadlines.begin(request)
            if server not in self._pools:
                self._pools[server] = self._create_pool(server, self._connect_seconds)
            pool = self._pools[server]
            try:
                response = await pool.send(method, target, headers, content, timeout)
            except (httpx.ConnectError, httpx.ConnectTimeout) as error:
                may_be_overloaded = isinstance(error, httpx.ConnectTimeout) or isinstance(
                    error.__cause__, ConnectionResetError
                )
                if may_be_overloaded and self._pools.get(server) is pool:  # closing them also ends attempts
                    self._timed_out_at[server] = asyncio.get_running_loop().time()
                    if server == self._active and self._must_stay():
                        raise
                await self._close_pool(server)
                if not self._select_untried_server(server, failed):
                    self._connect_timeout.step()
                    raise
            except httpx.TransportError as error:
                if server == self._active:
                    self._active = self._servers_after(server)[0]
                was_closed = isinstance(error, httpx.RemoteProtocolError)
                if not (was_closed and method == "GET" and self._select_untried_server(server, failed)):
                    raise
            else:
                self._connect_timeout.reset()
                if server in self._timed_out_at and response.status not in UNHEALTHY_CODES:
                    now = asyncio.get_running_loop().time()
                    if now < self._timed_out_at[server] + OVERLOADED_SECONDS:
                        self._overloaded_until[server] = min(
                            now + OVERLOADED_SECONDS, pool.connected_at + CLOSED_SECONDS
                        )
                if response.status in UNHEALTHY_CODES and server == self._active:
                    self._overloaded_until.pop(server, None)
                    self._saw_server_error.set()
                    self._start_probe(server)
                return response
            finally:
                self._probe_deadlines.end(request)
                self._overdue.discard(request)

    def _select_untried_server(self, server: str, failed: list[str]) -> bool:
        """Adds `server` to `failed` and makes sure that an untried server is active. Returns False if none is left."""
        failed.append(server)
        untried = [
            candidate for candidate in self._servers_after(server) if candidate not in failed and not self._is_closed
        ]
        if untried and self._active in failed:
            self._active = untried[0]
        return bool(untried)

    async def close(self) -> None:
        """Closes all connections, including those with responses in flight."""
        self._is_closed = True
        if self._probe_task is not None:
            self._probe_task.cancel()
        pools = self._pools
        self._pools = {}
        for pool in pools.values():
            await pool.close()

    def _must_stay(self) -> bool:
        """Returns whether the active server is overloaded, or the only one."""
        is_overloaded = asyncio.get_running_loop().time() < self._overloaded_until.get(self._active, 0.0)
        return is_overloaded or self._servers_after(self._active) == [self._active]

    def _connect_seconds(self) -> float:
        return CONNECT_SECONDS if self._must_stay() else self._connect_timeout.delay

    def _servers_after(self, server: str) -> list[str]:
        """All servers, from the one after `server` on; `server` comes last."""
        servers = list(dict.fromkeys([self._first, *self._list_servers()]))
        start = servers.index(server) + 1 if server in servers else 0
        return [*servers[start:], *servers[:start]]

    async def _close_pool(self, server: str) -> None:
        """Closes the connections to the server. Readers of watches reopen them at the next server."""
        if (pool := self._pools.pop(server, None)) is not None:
            await pool.close()

    # -- Health probes

    def _on_overdue(self, request: _Request) -> None:
        self._overdue.add(request)
        self._start_probe(request.server)

    def _start_probe(self, server: str) -> None:
        is_probing = self._probe_task is not None and not self._probe_task.done()
        if server == self._active and not is_probing and self._servers_after(server) != [server]:
            from component_base.tasks import spawn  # lazy, for faster CLI startup

            self._probe_task = spawn(self._probe_loop(server), f"health probe of {server}")

    async def _probe_loop(self, suspect: str) -> None:
        """Probes the suspect server until the client has failed over or no request is overdue."""
        while True:
            if self._must_stay():
                pass  # probes would add to the overload
            elif other := await self._find_reachable_alternative(suspect):
                await self._fail_over(suspect, other)
            elif not self._was_recently_ready(suspect):
                was_late = self._has_overdue_requests(suspect) and not await _is_set_within(
                    self._saw_server_error, READYZ_DELAY_SECONDS
                )
                if was_late and not self._has_overdue_requests(suspect):
                    return
                await self._fail_over_if_unready(suspect)
            self._saw_server_error.clear()
            if self._active != suspect or not self._has_overdue_requests(suspect):
                return
            await asyncio.sleep(REPROBE_SECONDS)

    def _was_recently_ready(self, server: str) -> bool:
        ready_server, ready_at = self._last_ready
        ttl = UNHEALTHY_READY_CACHE_SECONDS if self._saw_server_error.is_set() else READY_CACHE_SECONDS
        return ready_server == server and asyncio.get_running_loop().time() - ready_at < ttl

    def _has_overdue_requests(self, server: str) -> bool:
        return any(request.server == server for request in self._overdue)

    async def _fail_over(self, suspect: str, other: str) -> None:
        if self._active == suspect:
            if self._must_stay():
                return
            self._active = other
        await self._close_pool(suspect)

    async def _find_reachable_alternative(self, suspect: str) -> str:
        """Another server whose host accepts connections while that of `suspect` does not; "" if there is none."""
        others = [candidate for candidate in self._servers_after(suspect) if candidate != suspect]
        first = asyncio.ensure_future(self._probe_tcp(suspect))
        probes = {first: suspect}
        pending = {first}
        other = ""
        try:
            await asyncio.wait(pending, timeout=FIRST_PROBE_SECONDS)
            if first.done() and first.result() is not None:
                return ""
            # `suspect` once more, since a packet may be lost.
            probes |= {asyncio.ensure_future(self._probe_tcp(candidate)): candidate for candidate in (suspect, *others)}
            pending = set(probes)
            while pending:
                timeout = HOST_DOWN_SECONDS if other else CONNECT_SECONDS
                done, pending = await asyncio.wait(pending, timeout=timeout, return_when=asyncio.FIRST_COMPLETED)
                if any(probes[probe] == suspect and probe.result() is not None for probe in done):
                    return ""
                if not done:
                    break
                other = other or next((probes[probe] for probe in done if probe.result()), "")
            return other
        finally:
            for probe in pending:
                probe.cancel()

    async def _probe_tcp(self, server: str) -> bool | None:
        """Whether the server accepts connections; None if its host does not respond."""
        try:
            await self._create_pool(server, lambda: CONNECT_SECONDS).probe_tcp()
        except ConnectionRefusedError:
            return False
        except OSError:
            return None
        return True

    async def _fail_over_if_unready(self, suspect: str) -> None:
        """Fails over if `suspect` is not ready and another server is.

        During a datastore leader election no server is ready, and then all are at once. To avoid a needless failover,
        `suspect` is probed concurrently with the others.
        """
        ready_probe = asyncio.ensure_future(self._is_ready(suspect, READYZ_TIMEOUT_SECONDS))
        timeout = UNHEALTHY_READY_SECONDS if self._saw_server_error.is_set() else READY_SECONDS
        try:
            for delay in READYZ_RETRY_DELAYS:
                other = (
                    "" if await _succeeds_within(ready_probe, timeout) else await self._find_ready_alternative(suspect)
                )
                if await _succeeds_within(ready_probe, GRACE_SECONDS):
                    self._last_ready = (suspect, asyncio.get_running_loop().time())
                    return
                if other:
                    await self._fail_over(suspect, other)
                    return
                await asyncio.sleep(delay)
                if ready_probe.done():
                    ready_probe = asyncio.ensure_future(self._is_ready(suspect, READYZ_TIMEOUT_SECONDS))
        finally:
            ready_probe.cancel()

    async def _find_ready_alternative(self, suspect: str) -> str:
        """The first other server that is ready; "" if there is none."""
        for server in self._servers_after(suspect):
            if server != suspect and await self._is_ready(server, READY_SECONDS):
                return server
        return ""

    async def _is_ready(self, server: str, timeout: float) -> bool:
        """Uses a new connection, because the present ones may lead nowhere."""
        pool = self._create_pool(server, lambda: timeout)
        try:
            async with asyncio.timeout(timeout):
                response = await pool.send("GET", "/readyz", {}, None, timeout)
                return response.status < 500
        except (httpx.TransportError, TimeoutError):
            return False
        finally:
            await pool.close()


async def _succeeds_within(probe: asyncio.Future[bool], timeout: float) -> bool:
    await asyncio.wait([probe], timeout=timeout)
    return probe.done() and probe.result()


async def _is_set_within(event: asyncio.Event, timeout: float) -> bool:
    """Waits up to `timeout` seconds for the event, and returns whether it is set."""
    with suppress(TimeoutError):
        async with asyncio.timeout(timeout):
            await event.wait()
    return event.is_set()
