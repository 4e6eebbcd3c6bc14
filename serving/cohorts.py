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
_TURNS: Final = 8
#: With fewer requests in flight, yielding costs more than it saves.
_ENOUGH: Final = 8
#: The per-request decay of the concurrency estimate; faster if only one request is in flight.
_KEPT, _KEPT_IF_ALONE = 0.99, 0.75
#: Starts a request, given its cohort number; 0 for none.
Begin = Callable[[int], None]


class Turn(Awaitable[None]):
    """Yields to the event loop `count` times.

    Three calls cheaper than `asyncio.sleep(0)`. Each yield leaves and re-enters all coroutines of the request.
    """

    def __init__(self, count: int) -> None:
        self._yields = (None,) * count

    def __await__(self) -> Iterator[None]:  # type: ignore[override]
        return iter(self._yields)


AT_ONCE, NEXT_TURN = Turn(0), Turn(1)


class Cohorts:
    """Groups the requests of all connections of one server into cohorts."""

    __slots__ = ("_crowd", "_left", "_number", "_waiting", "_working")

    def __init__(self) -> None:
        self._waiting: list[tuple[list[str], Begin]] = []
        self._number = 0
        #: The recent peak of requests in flight: a cohort's clients all send again after their responses.
        self._crowd = 0.0
        #: Event-loop iterations until the next cohort may start.
        self._left = 0
        #: Requests of the current cohort whose responses have not started.
        self._working = 0

    def add(self, begin: Begin, unanswered: int, scope: Mapping[str, Any]) -> None:
        """Calls `begin` at once, or with the next cohort. `in_flight` includes this request."""
        self._crowd = max(unanswered, self._crowd * (_KEPT if unanswered > 1 else _KEPT_IF_ALONE))
        if self._left == _TURNS:  # the present one has not taken its first step
            self._working += 1
            begin(self._number)
            return
        if not self._waiting and not self._left:
            if self._crowd < _ENOUGH:
                begin(0)
                return
            asyncio.get_running_loop().call_soon(self._turn)
        # In paths of the API, every second part is a name; the others say which code the request runs.
        kind = scope["path"].split("/")[1 + scope["path"].startswith("/apis") :: 2]
        self._waiting.append(([scope["method"], *kind], begin))

    def answered(self, number: int) -> None:
        """Records that a request of this cohort has started its response."""
        if number == self._number:
            self._working -= 1

    def begin_all(self) -> None:
        """Starts all queued requests, since graceful shutdown only waits for started ones."""
        waiting, self._waiting = self._waiting, []
        for _, begin in waiting:
            begin(0)

    def _turn(self) -> None:
        self._left = self._left - 1 if self._working and self._left else 0
        if not self._left and self._waiting:
            half = max(_ENOUGH, round(self._crowd / 2))  # the other half works while this one waits for the store
            waiting, self._waiting = self._waiting[:half], self._waiting[half:]
            self._number += 1
            self._working, self._left = len(waiting), _TURNS
            for _, begin in sorted(waiting, key=itemgetter(0)):
                begin(self._number)
        if self._left:
            asyncio.get_running_loop().call_soon(self._turn)
