"""The APF and max-in-flight filters: each request executes at once, is queued, or is rejected with 429."""

import asyncio
from collections.abc import Callable, Iterator

from apiserver.flowcontrol.configuration import ApfConfiguration, Flow
from apiserver.flowcontrol.queues import TIME_OUT, QueuesFullError, RequestTicket
from apiserver.request.exchange import HttpExchange
from apiserver.request.metrics import record_wait_time
from component_base.clock import Clock
from component_base.deadlines import TimeoutTracker
from component_base.metrics_text import MetricFamily

#: A request may spend this fraction of its time limit waiting, and never more than this many seconds.
WAIT_FRACTION, MAX_WAIT_SECONDS = 0.25, 60.0
#: A list takes one seat for each BYTES_PER_SEAT in memory. It never holds more than LIST_BYTES at once.
BYTES_PER_SEAT, LIST_BYTES = 100_000, 1_000_000
#: The rejection reason of a request whose client disconnected while it was queued.
CANCELLED = "cancelled"


class TooManyRequestsError(Exception):
    """The request is rejected with 429. The client should retry after `retry_after` seconds."""

    def __init__(self, retry_after: int = 1) -> None:
        super().__init__(retry_after)
        self.retry_after = retry_after


#: Estimates the bytes of a list, or of the initial state that a watch sends.
SizeEstimator = Callable[[HttpExchange], int]


class ApfLimiter:
    """Limits request concurrency with API Priority and Fairness (APF).

    For each request, call `enter` to get a ticket, then `wait` if the ticket was queued, and `leave` when the request
    ends.
    """

    def __init__(
        self, configuration: ApfConfiguration, clock: Clock, request_timeout: float, estimate_size: SizeEstimator
    ) -> None:
        self.configuration = configuration
        self.clock = clock
        self._queue_deadlines = TimeoutTracker(
            min(MAX_WAIT_SECONDS, request_timeout * WAIT_FRACTION), asyncio.Event.set
        )
        self._estimate_size = estimate_size
        #: Requests that wait or run.
        self.active: dict[RequestTicket, tuple[Flow, HttpExchange]] = {}

    def flow(self, exchange: HttpExchange) -> Flow:
        flow = self.configuration.flow(exchange.user, exchange.target)
        exchange.flow_control_headers = flow.response_headers
        return flow

    def enter(self, flow: Flow, exchange: HttpExchange) -> RequestTicket:
        """Estimates the request's seats, dispatches or enqueues it, and returns its ticket. Raises
        `TooManyRequestsError`.
        """
        seats = self._estimate_seats(flow, exchange) if exchange.target.verb in ("list", "watch") else 1
        try:
            ticket = flow.level.arrive(flow.hand, seats, self.clock.monotonic())
        except QueuesFullError as error:
            raise self._reject(flow, str(error)) from None
        self.active[ticket] = flow, exchange
        if ticket.state == RequestTicket.EXECUTING:
            flow.counts.dispatched += 1
        return ticket

    def _estimate_seats(self, flow: Flow, exchange: HttpExchange) -> int:
        if flow.max_seats == 1 or flow.level.limit is None or exchange.target.name:
            return 1
        if exchange.target.verb == "watch":
            query = exchange.query
            if query.get("sendInitialEvents") != "true" and query.get("resourceVersion", "0") not in ("", "0"):
                return 1
        size = min(self._estimate_size(exchange), LIST_BYTES)
        return max(1, min(flow.max_seats, -(-size // BYTES_PER_SEAT)))

    async def wait(self, flow: Flow, ticket: RequestTicket) -> None:
        """Waits until the request is dispatched. On timeout or disconnect, releases the ticket and raises
        `TooManyRequestsError`.
        """
        dispatched = asyncio.Event()
        start = self.clock.monotonic()
        ticket.start = dispatched.set
        self._queue_deadlines.begin(dispatched)
        try:
            await dispatched.wait()
        except BaseException:
            self.leave(flow, ticket)
            raise
        finally:
            self._queue_deadlines.end(dispatched)
        if ticket.state == RequestTicket.WAITING:
            self.leave(flow, ticket)
            raise self._reject(flow, TIME_OUT)
        if (sink := self.active[ticket][1].sink) is not None and sink.disconnected:
            # Otherwise a long queue would only serve clients that have given up, and stay long.
            self.leave(flow, ticket)
            raise self._reject(flow, CANCELLED)
        elapsed = self.clock.monotonic() - start
        record_wait_time(elapsed)
        flow.counts.dispatched += 1
        flow.counts.wait_seconds.observe(elapsed)

    def leave(self, flow: Flow, ticket: RequestTicket) -> None:
        """Releases the API Priority and Fairness seats or queue position that a request holds. Idempotent."""
        if ticket.state == RequestTicket.DONE:
            return
        del self.active[ticket]
        now = self.clock.monotonic()
        if ticket.state == RequestTicket.EXECUTING:
            flow.counts.execution_seconds.observe(now - ticket.started_at)
        ticket.level.leave(ticket, now)

    def _reject(self, flow: Flow, reason: str) -> TooManyRequestsError:
        flow.counts.rejected[reason] = flow.counts.rejected.get(reason, 0) + 1
        flow.level.drops.add(self.clock.monotonic())
        return TooManyRequestsError(flow.level.drops.retry_after)


#: Metrics are read every half minute or so, and a momentary value says little: report the maximum of this long.
WINDOW_SECONDS = 1.0


class InFlightRequests:
    """Counts read-only (index 0) and mutating (1) requests in flight, excluding watches and upgraded connections."""

    __slots__ = ("_current", "_limits", "_peak", "_previous_peak", "_window_end")

    def __init__(self, reads: int = 0, writes: int = 0) -> None:
        """Limits for `admit`; 0 means no limit."""
        self._limits = (reads, writes)
        self._current = [0, 0]
        self._peak = [0, 0]
        self._previous_peak = [0, 0]
        self._window_end = 0.0

    def admit(self, is_write: bool, is_privileged: bool) -> None:
        """Raises TooManyRequestsError if the max-in-flight limit for mutating or read-only requests is reached.

        Privileged requests, those of system:masters, always pass.
        """
        if 0 < self._limits[is_write] <= self._current[is_write] and not is_privileged:
            raise TooManyRequestsError

    def enter(self, is_write: bool, now: float) -> None:
        """Counts a request as started. `now` is the approximate current time."""
        if now >= self._window_end:
            self._start_window(now)
        count = self._current[is_write] = self._current[is_write] + 1
        if count > self._peak[is_write]:
            self._peak[is_write] = count

    def leave(self, is_write: bool) -> None:
        self._current[is_write] -= 1

    def _start_window(self, now: float) -> None:
        """Starts the next second."""
        self._previous_peak = self._peak if now < self._window_end + WINDOW_SECONDS else list(self._current)
        self._peak = list(self._current)
        self._window_end = now + WINDOW_SECONDS

    def recent_peak(self, now: float) -> list[int]:
        """Returns the peak numbers of [read-only, mutating] requests in flight during the last one to two seconds."""
        if now >= self._window_end:
            self._start_window(now)
        return [max(pair) for pair in zip(self._previous_peak, self._peak, strict=True)]

    def families(self, monotonic: Callable[[], float]) -> Iterator[MetricFamily]:
        reads, writes = self.recent_peak(monotonic())
        samples = ('request_kind="readOnly"', reads), ('request_kind="mutating"', writes)
        help_text = "Peak number of in-flight requests in the last second"
        yield MetricFamily("apiserver_current_inflight_requests", "gauge", help_text, samples)
