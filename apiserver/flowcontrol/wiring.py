"""Wires up API Priority and Fairness, and exports its metrics."""

import asyncio
from collections.abc import Callable, Iterator

from apimachinery.integers import parse_unsigned
from apiserver.catalog import Catalog
from apiserver.flowcontrol.allocation import SeatLimits
from apiserver.flowcontrol.configuration import Configuration
from apiserver.flowcontrol.controller import ApfController
from apiserver.flowcontrol.limiter import ApfLimiter
from apiserver.flowcontrol.queues import PriorityLevel
from apiserver.interfaces import Objects
from apiserver.request.exchange import HttpExchange
from apiserver.storage.reflector import Reflector
from component_base.clock import Clock
from component_base.flags import Values
from component_base.metrics_text import Family, labelled, publish
from component_base.tasks import spawn


class FlowControl:
    """The components of API Priority and Fairness. `limiter` is None if it is disabled."""

    def __init__(
        self, values: Values, seats: int, objects: Objects, feed: Reflector, catalog: Catalog, clock: Clock
    ) -> None:
        self.gate: ApfLimiter | None = None
        if not values["enable-priority-and-fairness"]:
            return
        configuration = Configuration(objects, seats, clock.monotonic)
        self._keeper = ApfController(objects, configuration, clock)
        publish(lambda: _families(configuration))

        def sizes(exchange: HttpExchange) -> int:
            """Estimates the size of a list, as if all objects were as long as the first."""
            target = exchange.target
            info = catalog.find(target.group, target.version, target.resource)
            if info is None or not info.is_stored:
                return 0
            entries = feed.cache(info).entries
            if not entries:
                return 0
            count = min(len(entries), parse_unsigned(exchange.query.get("limit", "")) or len(entries))
            return count * len(entries.peekitem(0)[1].data)

        self.gate = ApfLimiter(configuration, clock, values["request-timeout"], sizes)

    def start(self, bootstrapped: asyncio.Event, is_first: bool) -> list[asyncio.Task[None]]:
        """Starts the background tasks. Only the first worker process reconciles the API objects."""
        if self.gate is None:
            return []

        async def keep() -> None:
            await bootstrapped.wait()
            async with asyncio.TaskGroup() as group:
                group.create_task(self._keeper.keep())
                group.create_task(self._keeper.upkeep())

        lending = spawn(self._keeper.lend(), "lend seats")
        return [lending, spawn(keep(), "keep flow control's objects")] if is_first else [lending]


_PREFIX = "apiserver_flowcontrol_"
_BY_SCHEMA = ("priority_level", "flow_schema")
_LIMITS: dict[str, Callable[[SeatLimits], int]] = {
    "nominal_limit_seats": lambda seats: seats.nominal,
    "request_concurrency_limit": lambda seats: seats.nominal,
    "lower_limit_seats": lambda seats: seats.least,
    "upper_limit_seats": lambda seats: seats.most,
}
_NOW: dict[str, Callable[[PriorityLevel], int]] = {
    "current_limit_seats": lambda level: level.limit or 0,
    "current_executing_seats": lambda level: level.seats_executing,
    "current_executing_requests": lambda level: level.executing,
    "current_inqueue_requests": lambda level: level.waiting,
    "current_inqueue_seats": lambda level: level.seats_waiting,
    "demand_seats_high_watermark": lambda level: level.demand.highest,
}


def _families(configuration: Configuration) -> Iterator[Family]:
    for name, of_seats in _LIMITS.items():
        samples = [(f'priority_level="{level}"', of_seats(one)) for level, one in list(configuration.seats.items())]
        yield Family(_PREFIX + name, "gauge", "Seats by configuration", samples)
    for name, of_level in _NOW.items():
        samples = [(f'priority_level="{level}"', of_level(one)) for level, one in list(configuration.levels.items())]
        yield Family(_PREFIX + name, "gauge", "Seats and requests at present", samples)

    dispatched = Family(f"{_PREFIX}dispatched_requests_total", "counter", "Requests dispatched")
    rejected = Family(f"{_PREFIX}rejected_requests_total", "counter", "Requests rejected")
    waits = Family(f"{_PREFIX}request_wait_duration_seconds", "histogram", "Wait time of queued requests")
    runs = Family(f"{_PREFIX}request_execution_seconds", "histogram", "Request execution time")
    for key, counts in list(configuration.counts.items()):
        labels = labelled(_BY_SCHEMA, key)
        dispatched.add(labels, counts.dispatched)
        for reason, count in list(counts.rejected.items()):
            rejected.add(f'{labels},reason="{reason}"', count)
        waits.add_distribution(f'{labels},execute="true"', counts.waits)
        runs.add_distribution(labels, counts.runs)
    yield from (dispatched, rejected, waits, runs)
