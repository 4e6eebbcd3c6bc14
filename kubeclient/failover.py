"""Several apiservers of one cluster: requests go to one of them until it fails, then to the next.

A file named `apiservers` beside a kubeconfig lists the others, one URL in each line. It is read when a connection is
made or lost. So kube_proxy, which updates it on our nodes, need not notify the services, and there is no cost while
nothing fails.

A server that does not answer may be lost, busy, cut off from the others, or without its store. A short time-out would
punish a busy one. So the client first opens a new connection, which the kernel of a busy host accepts at once. If the
host does not accept it, but another server's host does, the server is lost. Otherwise the client asks the server
whether it is ready. It changes to another server only if that one is ready and this one does not say so.

When all nodes connect at once, attempts time out at every server. Clients that gave up their connections for it would
keep the crowd as large for ever. So a server that answers after such a time-out is not left for being slow.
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
#: After this much silence, or an answer 500, 503 or 504, the client checks whether the server works.
PROBE_AFTER_SECONDS = 0.5
#: If the doubted server's host accepts a connection within this time, the client does not knock at the others.
ALONE_SECONDS = 0.1
#: After another host has accepted a connection, the doubted one has this long to do so before it counts as lost.
LOST_SECONDS = 0.3
#: If the server's host accepts connections, it is probably busy: it gets this much time before it is asked.
READYZ_DELAY_SECONDS = 0.5
#: While requests have no answer, the client repeats the check after this time.
REPROBE_SECONDS = 1.0
#: If the doubted server has not said after this time that it is ready, the others are asked, too. A server that has
#: answered 500, 503 or 504 is not only busy, and gets the second number of seconds.
READY_SECONDS, UNWELL_READY_SECONDS = 1.0, 0.4
#: When the others were asked, the doubted server gets this much more time.
GRACE_SECONDS = 0.2
#: The longest wait for an answer: the server itself waits two seconds for its store.
READYZ_TIMEOUT_SECONDS = 4.0
#: A server that was ready is not asked again for the first number of seconds, or for the second one if it has answered
#: 500, 503 or 504 since: busy servers get few of these questions.
TRUST_SECONDS, UNWELL_TRUST_SECONDS = 10.0, 1.0
#: If no server is ready, all are asked again after these pauses. Then the next doubt begins anew.
PAUSES = (0.2, 0.5, 1.0, 2.0, 4.0)
#: A server is crowded for so long after its answer, if that came as soon after a time-out. Leases come more often.
OVERLOADED_SECONDS = 25.0
#: One that has taken no new connection for so long is not crowded, but closed to them.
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
    """A request that has no answer yet; `server` got it."""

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
        """`others` is asked after each failure and for each new connection.

        `reach` makes the connections to one server; its second argument says how long the next attempt may take.
        """
        self._first, self._others, self._reach = first, others, reach
        self._reached: dict[str, ConnectionPool] = {}
        self._present = first
        self._hurry = INITIAL_CONNECT_SECONDS
        self._silent: Deadlines[_Request] = Deadlines(PROBE_AFTER_SECONDS, self._be_late)
        self._late: set[_Request] = set()
        self._question: asyncio.Task[None] | None = None
        #: The server that has last said that it is ready, and when.
        self._ready = ("", 0.0)
        #: Set after an answer 500, 503 or 504 that was not looked into yet.
        self._unwell = asyncio.Event()
        self._is_closed = False
        #: When a connection to each server has last timed out, and until when it counts as crowded.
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
        """Notes that the server has failed this request. Returns whether another one can be tried, and then makes sure
        that the present server is one that has not failed it.
        """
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
        """Whether the present server is crowded, or the only one."""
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

    # -- Doubts

    def _be_late(self, request: _Request) -> None:
        self._late.add(request)
        self._doubt(request.server)

    def _doubt(self, server: str) -> None:
        is_asked = self._question is not None and not self._question.done()
        if server == self._present and not is_asked and self._from(server) != [server]:
            from component_base.tasks import spawn  # only services need it, and commands start sooner

            self._question = spawn(self._examine(server), f"what is wrong with {server}")

    async def _examine(self, suspect: str) -> None:
        """Checks the doubted server until the client has changed to another one, or all requests were answered."""
        while True:
            if self._must_wait():
                pass  # questions would add to the crowd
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
        """Whether the server accepts connections; None if its host does not answer."""
        try:
            await self._reach(server, lambda: CONNECT_SECONDS).knock()
        except ConnectionRefusedError:
            return False
        except OSError:
            return None
        return True

    async def _leave_unready(self, suspect: str) -> None:
        """Changes to another server if `suspect` is not ready and the other one is.

        While the store elects a leader, no server is ready, and afterwards all are at once: the client should not move
        then. So it goes on asking `suspect` while it asks the others.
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
    """Waits so long for the event; returns whether it has happened."""
    with suppress(TimeoutError):
        async with asyncio.timeout(seconds):
            await event.wait()
    return event.is_set()
