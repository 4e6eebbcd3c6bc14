"""The APF and max-in-flight filters: each request executes at once, is queued, or is rejected with 429."""

import asyncio
from collections.abc import Callable, Iterator

from apiserver.flowcontrol.configuration import Configuration, Flow
from apiserver.flowcontrol.queues import TIME_OUT, QueuesFullError, Ticket
from apiserver.request.exchange import HttpExchange
from apiserver.request.metrics import waited
from component_base.clock import Clock
from component_base.deadlines import Deadlines
from component_base.metrics_text import Family

#: A request may spend this fraction of its time limit waiting, and never more than this many seconds.
WAIT_FRACTION, MAX_WAIT_SECONDS = 0.25, 60.0
#: A list takes one seat for each BYTES_PER_SEAT in memory. It never holds more than LIST_BYTES at once.
BYTES_PER_SEAT, LIST_BYTES = 100_000, 1_000_000


class TooManyRequestsError(Exception):
    """The request is rejected with 429. The client should retry after `retry_after` seconds."""

    def __init__(self, retry_after: int = 1) -> None:
        super().__init__(retry_after)
        self.retry_after = retry_after


#: Estimates the bytes of a list, or of the initial state that a watch sends.
Sizes = Callable[[HttpExchange], int]


class ApfLimiter:
    """Applies APF to requests. Call `enter`, then `wait` unless the ticket is already executing, and
    finally `leave`.
    """

    def __init__(self, configuration: Configuration, clock: Clock, request_seconds: float, sizes: Sizes) -> None:
        self.configuration = configuration
        self.clock = clock
        self._patience = Deadlines(min(MAX_WAIT_SECONDS, request_seconds * WAIT_FRACTION), asyncio.Event.set)
        self._sizes = sizes
        #: Requests that wait or run.
        self.present: dict[Ticket, tuple[Flow, HttpExchange]] = {}

    def flow(self, exchange: HttpExchange) -> Flow:
        flow = self.configuration.flow(exchange.user, exchange.target)
        exchange.marks = flow.marks
        return flow

    def enter(self, flow: Flow, exchange: HttpExchange) -> Ticket:
        """Estimates the request's seats, dispatches or enqueues it, and returns its ticket. Raises
        `TooManyRequestsError`.
        """
        seats = self._seats(flow, exchange) if exchange.target.verb in ("list", "watch") else 1
        try:
            ticket = flow.level.arrive(flow.hand, seats, self.clock.monotonic())
        except QueuesFullError as refusal:
            raise self._refused(flow, str(refusal)) from None
        self.present[ticket] = flow, exchange
        if ticket.state == Ticket.EXECUTING:
            flow.counts.dispatched += 1
        return ticket

    def _seats(self, flow: Flow, exchange: HttpExchange) -> int:
        if flow.most_seats == 1 or flow.level.limit is None or exchange.target.name:
            return 1
        if exchange.target.verb == "watch":
            query = exchange.query
            if query.get("sendInitialEvents") != "true" and query.get("resourceVersion", "0") not in ("", "0"):
                return 1
        size = min(self._sizes(exchange), LIST_BYTES)
        return max(1, min(flow.most_seats, -(-size // BYTES_PER_SEAT)))

    async def wait(self, flow: Flow, ticket: Ticket) -> None:
        """Waits until the request is dispatched. On timeout or disconnect, releases the ticket and raises
        `TooManyRequestsError`.
        """
        turn, begun = asyncio.Event(), self.clock.monotonic()
        ticket.start = turn.set
        self._patience.begin(turn)
        try:
            await turn.wait()
        except BaseException:
            self.leave(flow, ticket)
            raise
        finally:
            self._patience.end(turn)
        if ticket.state == Ticket.WAITING:
            self.leave(flow, ticket)
            raise self._refused(flow, TIME_OUT)
        if (sink := self.present[ticket][1].sink) is not None and sink.disconnected:
            # Otherwise a long queue would only serve clients that have given up, and stay long.
            self.leave(flow, ticket)
            raise self._refused(flow, "cancelled")
        seconds = self.clock.monotonic() - begun
        waited(seconds)
        flow.counts.dispatched += 1
        flow.counts.waits.observe(seconds)

    def leave(self, flow: Flow, ticket: Ticket) -> None:
        """Ends the request's use of its seats. A second call does nothing."""
        if ticket.state == Ticket.DONE:
            return
        del self.present[ticket]
        now = self.clock.monotonic()
        if ticket.state == Ticket.EXECUTING:
            flow.counts.runs.observe(now - ticket.begun)
        ticket.level.leave(ticket, now)

    def _refused(self, flow: Flow, why: str) -> TooManyRequestsError:
        flow.counts.rejected[why] = flow.counts.rejected.get(why, 0) + 1
        flow.level.drops.add(self.clock.monotonic())
        return TooManyRequestsError(flow.level.drops.retry_after)


#: Metrics are read every half minute or so, and a momentary value says little: report the maximum of this long.
WINDOW_SECONDS = 1.0


class InFlightRequests:
    """Counts read-only (index 0) and mutating (1) requests in flight, excluding watches and upgraded connections."""

    __slots__ = ("_before", "_limits", "_most", "_now", "_until")

    def __init__(self, reads: int = 0, writes: int = 0) -> None:
        """Limits for `admit`; 0 means no limit."""
        self._limits = (reads, writes)
        self._now = [0, 0]
        self._most = [0, 0]
        self._before = [0, 0]
        self._until = 0.0

    def admit(self, is_write: bool, is_master: bool) -> None:
        """Raises TooManyRequestsError if the limit is reached; members of system:masters always pass."""
        if 0 < self._limits[is_write] <= self._now[is_write] and not is_master:
            raise TooManyRequestsError

    def enter(self, is_write: bool, at: float) -> None:
        """Counts a request as started. `now` is the approximate current time."""
        if at >= self._until:
            self._turn(at)
        count = self._now[is_write] = self._now[is_write] + 1
        if count > self._most[is_write]:
            self._most[is_write] = count

    def leave(self, is_write: bool) -> None:
        self._now[is_write] -= 1

    def _turn(self, at: float) -> None:
        """Starts the next second."""
        self._before = self._most if at < self._until + WINDOW_SECONDS else list(self._now)
        self._most = list(self._now)
        self._until = at + WINDOW_SECONDS

    def most(self, at: float) -> list[int]:
        """The maximum of reads and of writes in the last one or two seconds."""
        if at >= self._until:
            self._turn(at)
        return [max(pair) for pair in zip(self._before, self._most, strict=True)]

    def families(self, monotonic: Callable[[], float]) -> Iterator[Family]:
        reads, writes = self.most(monotonic())
        samples = ('request_kind="readOnly"', reads), ('request_kind="mutating"', writes)
        about = "Peak number of in-flight requests in the last second"
        yield Family("apiserver_current_inflight_requests", "gauge", about, samples)
