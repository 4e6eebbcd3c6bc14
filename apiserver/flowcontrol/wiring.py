"""Wires up API Priority and Fairness, and exports its metrics."""

import asyncio
from collections.abc import Callable, Iterator

from apimachinery.integers import parse_unsigned
from apiserver.catalog import Catalog
from apiserver.flowcontrol.configuration import ApfConfiguration
from apiserver.flowcontrol.controller import ApfController
from apiserver.flowcontrol.limiter import ApfLimiter
from apiserver.flowcontrol.queues import PriorityLevel
from apiserver.flowcontrol.seat_allocation import SeatLimits
from apiserver.interfaces import InternalObjectClient
from apiserver.request.exchange import HttpExchange
from apiserver.storage.reflector import Reflector
from component_base.clock import Clock
from component_base.flags import FlagValues
from component_base.metrics_text import MetricFamily, format_labels, register_collector
from component_base.tasks import spawn


class FlowControl:
    """The components of API Priority and Fairness. `limiter` is None if it is disabled."""

    def __init__(
        self,
        values: FlagValues,
        seats: int,
        objects: InternalObjectClient,
        reflector: Reflector,
        catalog: Catalog,
        clock: Clock,
    ) -> None:
        self.limiter: ApfLimiter | None = None
        if not values["enable-priority-and-fairness"]:
            return
        configuration = ApfConfiguration(objects, seats, clock.monotonic)
        self._controller = ApfController(objects, configuration, clock)
        register_collector(lambda: _collect_metrics(configuration))

        def estimate_size(exchange: HttpExchange) -> int:
            """Estimates the size of a list, as if all objects were as long as the first."""
            target = exchange.target
            info = catalog.find(target.group, target.version, target.resource)
            if info is None or not info.is_stored:
                return 0
            entries = reflector.cache(info).entries
            if not entries:
                return 0
            count = min(len(entries), parse_unsigned(exchange.query.get("limit", "")) or len(entries))
            return count * len(entries.peekitem(0)[1].data)

        self.limiter = ApfLimiter(configuration, clock, values["request-timeout"], estimate_size)

    def start(self, bootstrapped: asyncio.Event, is_first: bool) -> list[asyncio.Task[None]]:
        """Starts the background tasks. Only the first worker process reconciles the API objects."""
        if self.limiter is None:
            return []

        async def run_controller() -> None:
            await bootstrapped.wait()
            async with asyncio.TaskGroup() as group:
                group.create_task(self._controller.sync_loop())
                group.create_task(self._controller.resync_loop())

        lending = spawn(self._controller.rebalance_loop(), "lend seats")
        return [lending, spawn(run_controller(), "keep flow control's objects")] if is_first else [lending]


_PREFIX = "apiserver_flowcontrol_"
_BY_SCHEMA = ("priority_level", "flow_schema")
_LIMITS: dict[str, Callable[[SeatLimits], int]] = {
    "nominal_limit_seats": lambda seats: seats.nominal,
    "request_concurrency_limit": lambda seats: seats.nominal,
    "lower_limit_seats": lambda seats: seats.minimum,
    "upper_limit_seats": lambda seats: seats.maximum,
}
_CURRENT_GAUGES: dict[str, Callable[[PriorityLevel], int]] = {
    "current_limit_seats": lambda level: level.limit or 0,
    "current_executing_seats": lambda level: level.seats_executing,
    "current_executing_requests": lambda level: level.executing,
    "current_inqueue_requests": lambda level: level.waiting,
    "current_inqueue_seats": lambda level: level.seats_waiting,
    "demand_seats_high_watermark": lambda level: level.demand.highest,
}


def _collect_metrics(configuration: ApfConfiguration) -> Iterator[MetricFamily]:
    for name, get_limit in _LIMITS.items():
        samples = [
            (f'priority_level="{level}"', get_limit(entry)) for level, entry in list(configuration.seats.items())
        ]
        yield MetricFamily(_PREFIX + name, "gauge", "Seats by configuration", samples)
    for name, get_value in _CURRENT_GAUGES.items():
        samples = [
            (f'priority_level="{level}"', get_value(entry)) for level, entry in list(configuration.levels.items())
        ]
        yield MetricFamily(_PREFIX + name, "gauge", "Seats and requests at present", samples)

    dispatched = MetricFamily(f"{_PREFIX}dispatched_requests_total", "counter", "Requests dispatched")
    rejected = MetricFamily(f"{_PREFIX}rejected_requests_total", "counter", "Requests rejected")
    waits = MetricFamily(f"{_PREFIX}request_wait_duration_seconds", "histogram", "Wait time of queued requests")
    runs = MetricFamily(f"{_PREFIX}request_execution_seconds", "histogram", "Request execution time")
    for key, counts in list(configuration.counts.items()):
        labels = format_labels(_BY_SCHEMA, key)
        dispatched.add(labels, counts.dispatched)
        for reason, count in list(counts.rejected.items()):
            rejected.add(f'{labels},reason="{reason}"', count)
        waits.add_distribution(f'{labels},execute="true"', counts.wait_seconds)
        runs.add_distribution(labels, counts.execution_seconds)
    yield from (dispatched, rejected, waits, runs)
