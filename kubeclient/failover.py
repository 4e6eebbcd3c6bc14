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

from component_base.deadlines import Deadlines
from component_base.late_httpx import httpx
from kubeclient.connection_pool import CONNECT_SECONDS, ConnectionPool, StreamedResponse

#: How long the first attempt at one of several servers may take. If all of them were so slow, this host is probably
#: busy, and the next attempts get twice the time, up to CONNECT_SECONDS.
INITIAL_CONNECT_SECONDS = 2.0
#: After this much silence, or a 500, 503 or 504 response, the client probes the server.
PROBE_AFTER_SECONDS = 0.5
#: If the suspect's host accepts a connection within this time, the others are not probed.
ALONE_SECONDS = 0.1
#: After another host has accepted a connection, the suspect has this long to do so before it counts as down.
LOST_SECONDS = 0.3
#: A server whose host accepts connections is probably busy, so the /readyz check is delayed by this.
READYZ_DELAY_SECONDS = 0.5
#: The probe interval while requests are overdue.
REPROBE_SECONDS = 1.0
#: How long the suspect has to report ready before the others are checked: normally, and after a 500, 503 or 504.
READY_SECONDS, UNWELL_READY_SECONDS = 1.0, 0.4
#: Extra time for the suspect after the others were checked.
GRACE_SECONDS = 0.2
#: The /readyz timeout. The server itself waits two seconds for its datastore.
READYZ_TIMEOUT_SECONDS = 4.0
#: How long a successful /readyz check is cached, to spare busy servers: normally, and after a 500, 503 or 504.
TRUST_SECONDS, UNWELL_TRUST_SECONDS = 10.0, 1.0
#: The delays between /readyz rounds while no server is ready. The next probe starts over.
PAUSES = (0.2, 0.5, 1.0, 2.0, 4.0)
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
            words = file.read(MAX_BYTES).decode().split()
    except (OSError, UnicodeDecodeError):
        return []
    return [word for word in words if word.startswith("https://")]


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
        others: Callable[[], Sequence[str]],
        reach: Callable[[str, Callable[[], float]], ConnectionPool],
    ) -> None:
        """`list_servers` returns the other servers. It is called after each failure and for each new connection.

        `create_pool` takes a server URL and a function that returns the connect timeout.
        """
        self._first, self._others, self._reach = first, others, reach
        self._reached: dict[str, ConnectionPool] = {}
        self._present = first
        self._hurry = INITIAL_CONNECT_SECONDS
        self._silent: Deadlines[_Request] = Deadlines(PROBE_AFTER_SECONDS, self._be_late)
        self._late: set[_Request] = set()
        self._question: asyncio.Task[None] | None = None
        #: The server that last reported ready, and when.
        self._ready = ("", 0.0)
        #: Set after a 500, 503 or 504 response until the server has been probed.
        self._unwell = asyncio.Event()
        self._is_closed = False
        #: By server: the time of the last connect timeout, and until when it counts as overloaded.
        self._timed_out: dict[str, float] = {}
        self._crowded: dict[str, float] = {}

    async def send(
        self, method: str, target: str, headers: Mapping[str, str], content: bytes | None, patience: float | None
    ) -> StreamedResponse:
        """Sends a request, retrying on the next apiserver only if it is a read or was never sent."""
        failed: list[str] = []
        while True:
            server = self._present
            request = _Request(server)
            self._silent.begin(request)
            if server not in self._reached:
                self._reached[server] = self._reach(server, self._connect_seconds)
            connections = self._reached[server]
            try:
                reply = await connections.send(method, target, headers, content, patience)
            except (httpx.ConnectError, httpx.ConnectTimeout) as error:
                is_full = isinstance(error, httpx.ConnectTimeout) or isinstance(error.__cause__, ConnectionResetError)
                if is_full and self._reached.get(server) is connections:  # closing them also ends attempts
                    self._timed_out[server] = asyncio.get_running_loop().time()
                    if server == self._present and self._must_wait():
                        raise
                await self._give_up(server)
                if not self._may_repeat(server, failed):
                    self._hurry = min(CONNECT_SECONDS, self._hurry * 2)
                    raise
            except httpx.TransportError as error:
                if server == self._present:
                    self._present = self._from(server)[0]
                was_closed = isinstance(error, httpx.RemoteProtocolError)
                if not (was_closed and method == "GET" and self._may_repeat(server, failed)):
                    raise
            else:
                self._hurry = INITIAL_CONNECT_SECONDS
                if server in self._timed_out and reply.status not in UNHEALTHY_CODES:
                    now = asyncio.get_running_loop().time()
                    if now < self._timed_out[server] + OVERLOADED_SECONDS:
                        self._crowded[server] = min(now + OVERLOADED_SECONDS, connections.connected_at + CLOSED_SECONDS)
                if reply.status in UNHEALTHY_CODES and server == self._present:
                    self._crowded.pop(server, None)
                    self._unwell.set()
                    self._doubt(server)
                return reply
            finally:
                self._silent.end(request)
                self._late.discard(request)

    def _may_repeat(self, server: str, failed: list[str]) -> bool:
        """Adds `server` to `failed` and makes sure that an untried server is active. Returns False if none is left."""
        failed.append(server)
        untried = [one for one in self._from(server) if one not in failed and not self._is_closed]
        if untried and self._present in failed:
            self._present = untried[0]
        return bool(untried)

    async def close(self) -> None:
        """Closes all connections, including those with responses in flight."""
        self._is_closed = True
        if self._question is not None:
            self._question.cancel()
        reached, self._reached = self._reached, {}
        for connections in reached.values():
            await connections.close()

    def _must_wait(self) -> bool:
        """Returns whether the active server is overloaded, or the only one."""
        is_crowded = asyncio.get_running_loop().time() < self._crowded.get(self._present, 0.0)
        return is_crowded or self._from(self._present) == [self._present]

    def _connect_seconds(self) -> float:
        return CONNECT_SECONDS if self._must_wait() else self._hurry

    def _from(self, server: str) -> list[str]:
        """All servers, from the one after `server` on; `server` comes last."""
        known = list(dict.fromkeys([self._first, *self._others()]))
        at = known.index(server) + 1 if server in known else 0
        return [*known[at:], *known[:at]]

    async def _give_up(self, server: str) -> None:
        """Closes the connections to the server. Readers of watches reopen them at the next server."""
        if (connections := self._reached.pop(server, None)) is not None:
            await connections.close()

    # -- Health probes

    def _be_late(self, request: _Request) -> None:
        self._late.add(request)
        self._doubt(request.server)

    def _doubt(self, server: str) -> None:
        is_asked = self._question is not None and not self._question.done()
        if server == self._present and not is_asked and self._from(server) != [server]:
            from component_base.tasks import spawn  # lazy, for faster CLI startup

            self._question = spawn(self._examine(server), f"health probe of {server}")

    async def _examine(self, suspect: str) -> None:
        """Probes the suspect server until the client has failed over or no request is overdue."""
        while True:
            if self._must_wait():
                pass  # probes would add to the overload
            elif other := await self._found_beside(suspect):
                await self._change(suspect, other)
            elif not self._is_trusted(suspect):
                was_late = self._is_late(suspect) and not await _happens(self._unwell, READYZ_DELAY_SECONDS)
                if was_late and not self._is_late(suspect):
                    return
                await self._leave_unready(suspect)
            self._unwell.clear()
            if self._present != suspect or not self._is_late(suspect):
                return
            await asyncio.sleep(REPROBE_SECONDS)

    def _is_trusted(self, server: str) -> bool:
        ready, moment = self._ready
        trust = UNWELL_TRUST_SECONDS if self._unwell.is_set() else TRUST_SECONDS
        return ready == server and asyncio.get_running_loop().time() - moment < trust

    def _is_late(self, server: str) -> bool:
        return any(request.server == server for request in self._late)

    async def _change(self, suspect: str, other: str) -> None:
        if self._present == suspect:
            if self._must_wait():
                return
            self._present = other
        await self._give_up(suspect)

    async def _found_beside(self, suspect: str) -> str:
        """Another server whose host accepts connections while that of `suspect` does not; "" if there is none."""
        others = [one for one in self._from(suspect) if one != suspect]
        first = asyncio.ensure_future(self._knock(suspect))
        probes, waiting, other = {first: suspect}, {first}, ""
        try:
            await asyncio.wait(waiting, timeout=ALONE_SECONDS)
            if first.done() and first.result() is not None:
                return ""
            # `suspect` once more, since a packet may be lost.
            probes |= {asyncio.ensure_future(self._knock(one)): one for one in (suspect, *others)}
            waiting = set(probes)
            while waiting:
                limit = LOST_SECONDS if other else CONNECT_SECONDS
                heard, waiting = await asyncio.wait(waiting, timeout=limit, return_when=asyncio.FIRST_COMPLETED)
                if any(probes[one] == suspect and one.result() is not None for one in heard):
                    return ""
                if not heard:
                    break
                other = other or next((probes[one] for one in heard if one.result()), "")
            return other
        finally:
            for knock in waiting:
                knock.cancel()

    async def _knock(self, server: str) -> bool | None:
        """Whether the server accepts connections; None if its host does not respond."""
        try:
            await self._reach(server, lambda: CONNECT_SECONDS).knock()
        except ConnectionRefusedError:
            return False
        except OSError:
            return None
        return True

    async def _leave_unready(self, suspect: str) -> None:
        """Fails over if `suspect` is not ready and another server is.

        During a datastore leader election no server is ready, and then all are at once. To avoid a needless failover,
        `suspect` is probed concurrently with the others.
        """
        ready_probe = asyncio.ensure_future(self._is_ready(suspect, READYZ_TIMEOUT_SECONDS))
        limit = UNWELL_READY_SECONDS if self._unwell.is_set() else READY_SECONDS
        try:
            for pause in PAUSES:
                other = "" if await _agrees(ready_probe, limit) else await self._ready_beside(suspect)
                if await _agrees(ready_probe, GRACE_SECONDS):
                    self._ready = (suspect, asyncio.get_running_loop().time())
                    return
                if other:
                    await self._change(suspect, other)
                    return
                await asyncio.sleep(pause)
                if ready_probe.done():
                    ready_probe = asyncio.ensure_future(self._is_ready(suspect, READYZ_TIMEOUT_SECONDS))
        finally:
            ready_probe.cancel()

    async def _ready_beside(self, suspect: str) -> str:
        """The first other server that is ready; "" if there is none."""
        for server in self._from(suspect):
            if server != suspect and await self._is_ready(server, READY_SECONDS):
                return server
        return ""

    async def _is_ready(self, server: str, seconds: float) -> bool:
        """Uses a new connection, because the present ones may lead nowhere."""
        connections = self._reach(server, lambda: seconds)
        try:
            async with asyncio.timeout(seconds):
                reply = await connections.send("GET", "/readyz", {}, None, seconds)
                return reply.status < 500
        except (httpx.TransportError, TimeoutError):
            return False
        finally:
            await connections.close()


async def _agrees(question: asyncio.Future[bool], seconds: float) -> bool:
    await asyncio.wait([question], timeout=seconds)
    return question.done() and question.result()


async def _happens(event: asyncio.Event, seconds: float) -> bool:
    """Waits up to `timeout` seconds for the event, and returns whether it is set."""
    with suppress(TimeoutError):
        async with asyncio.timeout(seconds):
            await event.wait()
    return event.is_set()
