"""Cohort scheduling: concurrent requests pass through each processing stage together.

The code and data of a whole request do not fit into the CPU's fast caches. Requests that run the same stage back to
back find its code there: with 32 clients, a create takes a fifth less CPU. See Larus and Parkes, "Using Cohort
Scheduling to Enhance Server Performance", 2002. Sorting similar requests together within a cohort saves another 4 to 13
% under the mixed load of 5000 nodes.

An application with long requests awaits `YIELD_ONCE` between stages if `RequestCycle.cohort` is not 0.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterator, Mapping
from operator import itemgetter
from typing import Any, Final

#: The next cohort starts after this many event-loop iterations, even if requests of the last one are still blocked. A
#: create has six stages before it reaches the datastore.
_MAX_ITERATIONS: Final = 8
#: With fewer requests in flight, yielding costs more than it saves.
_MIN_COHORT_SIZE: Final = 8
#: The per-request decay of the concurrency estimate; faster if only one request is in flight.
_DECAY, _IDLE_DECAY = 0.99, 0.75
#: Starts a request, given its cohort number; 0 for none.
StartRequest = Callable[[int], None]


class LoopYield(Awaitable[None]):
    """Yields to the event loop `count` times.

    Three calls cheaper than `asyncio.sleep(0)`. Each yield leaves and re-enters all coroutines of the request.
    """

    def __init__(self, count: int) -> None:
        self._yields = (None,) * count

    def __await__(self) -> Iterator[None]:  # type: ignore[override]
        return iter(self._yields)


NO_YIELD, YIELD_ONCE = LoopYield(0), LoopYield(1)


class CohortScheduler:
    """Groups the requests of all connections of one server into cohorts."""

    __slots__ = ("_active", "_concurrency", "_iterations_left", "_number", "_waiting")

    def __init__(self) -> None:
        self._waiting: list[tuple[list[str], StartRequest]] = []
        self._number = 0
        #: The recent peak of requests in flight: a cohort's clients all send again after their responses.
        self._concurrency = 0.0
        #: Event-loop iterations until the next cohort may start.
        self._iterations_left = 0
        #: Requests of the current cohort whose responses have not started.
        self._active = 0

    def add(self, begin: StartRequest, in_flight: int, scope: Mapping[str, Any]) -> None:
        """Calls `begin` at once, or with the next cohort. `in_flight` includes this request."""
        self._concurrency = max(in_flight, self._concurrency * (_DECAY if in_flight > 1 else _IDLE_DECAY))
        if self._iterations_left == _MAX_ITERATIONS:  # the present one has not taken its first step
            self._active += 1
            begin(self._number)
            return
        if not self._waiting and not self._iterations_left:
            if self._concurrency < _MIN_COHORT_SIZE:
                begin(0)
                return
            asyncio.get_running_loop().call_soon(self._tick)
        # In paths of the API, every second part is a name; the others say which code the request runs.
        route = scope["path"].split("/")[1 + scope["path"].startswith("/apis") :: 2]
        self._waiting.append(([scope["method"], *route], begin))

    def on_response_started(self, cohort: int) -> None:
        """Records that a request of this cohort has started its response."""
        if cohort == self._number:
            self._active -= 1

    def begin_all(self) -> None:
        """Starts all queued requests, since graceful shutdown only waits for started ones."""
        waiting = self._waiting
        self._waiting = []
        for _, begin in waiting:
            begin(0)

    def _tick(self) -> None:
        self._iterations_left = self._iterations_left - 1 if self._active and self._iterations_left else 0
        if not self._iterations_left and self._waiting:
            half = max(
                _MIN_COHORT_SIZE, round(self._concurrency / 2)
            )  # the other half works while this one waits for the store
            waiting, self._waiting = self._waiting[:half], self._waiting[half:]
            self._number += 1
            self._active = len(waiting)
            self._iterations_left = _MAX_ITERATIONS
            for _, begin in sorted(waiting, key=itemgetter(0)):
                begin(self._number)
        if self._iterations_left:
            asyncio.get_running_loop().call_soon(self._tick)
