"""Serves `/debug/api_priority_and_fairness/dump_*`: current priority levels, queues and requests, to debug 429s.

The columns are upstream's. Each worker process shows only its own state.
"""

from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from functools import partial

from apimachinery import timestamps
from apiserver.flowcontrol.limiter import ApfLimiter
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


def pages(gate: ApfLimiter) -> dict[str, Callable[[HttpExchange], Awaitable[None]]]:
    """Returns the handlers of the APF debug endpoints, keyed by path."""
    found = (("priority_levels", _levels), ("queues", _queues), ("requests", _requests))
    return {PATH + name: partial(_answer, gate, rows) for name, rows in found}


async def _answer(gate: ApfLimiter, rows: Callable[[ApfLimiter, bool], Rows], exchange: HttpExchange) -> None:
    await exchange.answer(200, _table(rows(gate, bool(exchange.query.get("includeRequestDetails")))), TEXT)


def _table(rows: Iterable[Sequence[object]]) -> bytes:
    cells = [[*(f"{cell}," for cell in row[:-1]), str(row[-1])] for row in rows]
    widths = [max(7, *map(len, column)) for column in zip(*cells, strict=True)]
    return "".join(" ".join(map(str.ljust, line, widths)).rstrip() + "\n" for line in cells).encode()


def _levels(gate: ApfLimiter, _: bool) -> Rows:
    yield _LEVELS.split()
    for name, level in sorted(gate.configuration.levels.items()):
        counts = [one for (of, _), one in gate.configuration.counts.items() if of == name]
        rejected = sum(sum(one.rejected.values()) for one in counts)
        late = sum(one.rejected.get(TIME_OUT, 0) for one in counts)
        idle = str(not level.waiting and not level.executing).lower()
        now = name, sum(bool(queue.waiting) for queue in level.queues), idle, "false", level.waiting, level.executing
        yield *now, sum(one.dispatched for one in counts), rejected, 0, late


def _queues(gate: ApfLimiter, _: bool) -> Rows:
    yield _QUEUES.split()
    for name, level in sorted(gate.configuration.levels.items()):
        for queue in level.queues:
            seats, now = queue.seats_waiting, (len(queue.waiting), queue.executing, queue.seats_executing)
            yield (
                name,
                queue.index,
                *now,
                f"{queue.next_turn:.8f}ss",
                seats,
                seats,
                f"{seats * ESTIMATED_SERVICE_SECONDS:.8f}ss",
            )


def _requests(gate: ApfLimiter, details: bool) -> Rows:
    yield (_REQUESTS + _DETAILS * details).split()
    began = gate.clock.now() - gate.clock.monotonic()
    for ticket, (flow, exchange) in gate.present.items():
        user, target, queue = exchange.user, exchange.target, ticket.queue
        place = queue.waiting.index(ticket) if queue and ticket in queue.waiting else -1
        arrived, begun = (at and timestamps.format_micro(began + at) for at in (ticket.arrived, ticket.begun))
        what = flow.level.name, flow.schema.name, queue.index if queue else -1, place, flow.schema.flow(user, target)
        kind = "/".join(filter(None, (target.group, target.version))), target.resource, target.subresource
        about = user.name, target.verb, target.path, target.namespace, target.name, *kind
        yield *what, arrived, ticket.seats, 0, "0s", begun or "", *about * details
