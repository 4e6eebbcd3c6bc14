"""Serves `/debug/api_priority_and_fairness/dump_*`: current priority levels, queues and requests, to debug 429s.

The columns are upstream's. Each worker process shows only its own state.
"""

from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from functools import partial

from apimachinery import timestamps
from apiserver.flowcontrol.limiter import CANCELLED, ApfLimiter
from apiserver.flowcontrol.queues import ESTIMATED_SERVICE_SECONDS, TIME_OUT
from apiserver.request.exchange import TEXT, HttpExchange

PATH = "/debug/api_priority_and_fairness/dump_"
_LEVELS = """PriorityLevelName ActiveQueues IsIdle IsQuiescing WaitingRequests ExecutingRequests DispatchedRequests
RejectedRequests TimedoutRequests CancelledRequests"""
_QUEUES = """PriorityLevelName Index PendingRequests ExecutingRequests SeatsInUse NextDispatchR InitialSeatsSum
MaxSeatsSum TotalWorkSum"""
_REQUESTS = """PriorityLevelName FlowSchemaName QueueIndex RequestIndexInQueue FlowDistingsher ArriveTime InitialSeats
FinalSeats AdditionalLatency StartTime"""
_DETAILS = " UserName Verb APIPath Namespace Name APIVersion Resource SubResource"
Rows = Iterator[Sequence[object]]


def handlers(limiter: ApfLimiter) -> dict[str, Callable[[HttpExchange], Awaitable[None]]]:
    """Returns the handlers of the APF debug endpoints, keyed by path."""
    tables = (("priority_levels", _level_rows), ("queues", _queue_rows), ("requests", _request_rows))
    return {PATH + name: partial(_serve_table, limiter, rows) for name, rows in tables}


async def _serve_table(limiter: ApfLimiter, rows: Callable[[ApfLimiter, bool], Rows], exchange: HttpExchange) -> None:
    await exchange.respond(200, _format_table(rows(limiter, bool(exchange.query.get("includeRequestDetails")))), TEXT)


def _format_table(rows: Iterable[Sequence[object]]) -> bytes:
    cells = [[*(f"{cell}," for cell in row[:-1]), str(row[-1])] for row in rows]
    widths = [max(7, *map(len, column)) for column in zip(*cells, strict=True)]
    return "".join(" ".join(map(str.ljust, line, widths)).rstrip() + "\n" for line in cells).encode()


def _level_rows(limiter: ApfLimiter, _: bool) -> Rows:
    yield _LEVELS.split()
    for name, level in sorted(limiter.configuration.levels.items()):
        counts = [metrics for (level_name, _), metrics in limiter.configuration.counts.items() if level_name == name]
        rejected = sum(sum(metrics.rejected.values()) for metrics in counts)
        # Upstream counts every request that left a queue unserved as cancelled, and none in TimedoutRequests.
        cancelled = sum(metrics.rejected.get(reason, 0) for metrics in counts for reason in (TIME_OUT, CANCELLED))
        idle = str(not level.waiting and not level.executing).lower()
        state = name, sum(bool(queue.waiting) for queue in level.queues), idle, "false", level.waiting, level.executing
        yield *state, sum(metrics.dispatched for metrics in counts), rejected, 0, cancelled


def _queue_rows(limiter: ApfLimiter, _: bool) -> Rows:
    yield _QUEUES.split()
    for name, level in sorted(limiter.configuration.levels.items()):
        for queue in level.queues:
            seats = queue.seats_waiting
            state = (len(queue.waiting), queue.executing, queue.seats_executing)
            yield (
                name,
                queue.index,
                *state,
                f"{queue.next_dispatch:.8f}ss",
                seats,
                seats,
                f"{seats * ESTIMATED_SERVICE_SECONDS:.8f}ss",
            )


def _request_rows(limiter: ApfLimiter, details: bool) -> Rows:
    yield (_REQUESTS + _DETAILS * details).split()
    clock_offset = limiter.clock.now() - limiter.clock.monotonic()
    for ticket, (flow, exchange) in limiter.active.items():
        user = exchange.user
        target = exchange.target
        queue = ticket.queue
        position = queue.waiting.index(ticket) if queue and ticket in queue.waiting else -1
        arrived, started = (
            at and timestamps.format_micro(clock_offset + at) for at in (ticket.arrived_at, ticket.started_at)
        )
        classification = (
            flow.level.name,
            flow.schema.name,
            queue.index if queue else -1,
            position,
            flow.schema.distinguisher_for(user, target),
        )
        kind = "/".join(filter(None, (target.group, target.version))), target.resource, target.subresource
        request_details = user.name, target.verb, target.path, target.namespace, target.name, *kind
        yield *classification, arrived, ticket.seats, 0, "0s", started or "", *request_details * details
