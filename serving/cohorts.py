"""Lets requests that come at the same time take each step of their way together.

The code and data of a whole request do not fit into the fast caches of a processor. If many requests take the same
step one after the other, they find its code there: with 32 clients, a create takes a fifth less CPU. This is cohort
scheduling (Larus and Parkes, "Using Cohort Scheduling to Enhance Server Performance", 2002). Within a cohort,
like requests follow each other: that saves another 4 to 13 % in the mixed load of 5000 nodes.

An application whose requests are long awaits `NEXT_TURN` between their steps, if `Cycle.cohort` is not 0.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterator, Mapping
from operator import itemgetter
from typing import Any, Final

#: The next cohort begins after so many turns of the event loop, even if a request of the last one still waits for
#: something. A create has six steps until the store gets it.
_TURNS: Final = 8
#: With fewer requests that wait for an answer, giving up the turn costs more than it saves.
_ENOUGH: Final = 8
#: So much of a crowd is remembered from one request to the next; less if the next comes alone.
_KEPT, _KEPT_IF_ALONE = 0.99, 0.75
#: Begins a request of the cohort with this number; 0 if it goes alone.
Begin = Callable[[int], None]


class Turn(Awaitable[None]):
    """Gives up a turn of the event loop, or none. Three calls cheaper than `asyncio.sleep(0)`, at each of which all
    coroutines of the request are left and entered again.
    """

    def __init__(self, count: int) -> None:
        self._yields = (None,) * count

    def __await__(self) -> Iterator[None]:  # type: ignore[override]
        return iter(self._yields)


AT_ONCE, NEXT_TURN = Turn(0), Turn(1)


class Cohorts:
    """One for all connections of a server."""

    __slots__ = ("_crowd", "_left", "_number", "_waiting", "_working")

    def __init__(self) -> None:
        self._waiting: list[tuple[list[str], Begin]] = []
        self._number = 0
        #: The most requests under way lately: after the answers to one cohort, its clients all ask again.
        self._crowd = 0.0
        #: Turns until the next cohort may begin.
        self._left = 0
        #: Requests of the present cohort whose answers have not begun.
        self._working = 0

    def add(self, begin: Begin, unanswered: int, scope: Mapping[str, Any]) -> None:
        """Calls `begin` at once, or with the next cohort. `unanswered`: requests under way, with this one."""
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
        """The answer to a request of this cohort has begun."""
        if number == self._number:
            self._working -= 1

    def begin_all(self) -> None:
        """Before the server stops: it only waits for requests that have begun."""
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
