"""Splits long computations into slices, of which only one in total runs per event-loop iteration.

With `asyncio.sleep(0)` alone, a new request would wait for a slice of every such computation.
"""

import asyncio
from collections import deque
from weakref import WeakKeyDictionary


class TimeSliceQueue:
    """Resumes one waiting task per event-loop iteration, in FIFO order."""

    def __init__(self) -> None:
        #: The first waiter may be done already. It is removed later, so that `_resume_next` is not scheduled twice.
        self._waiting: deque[asyncio.Future[None]] = deque()

    async def next(self) -> None:
        loop = asyncio.get_running_loop()
        turn: asyncio.Future[None] = loop.create_future()
        self._waiting.append(turn)
        if len(self._waiting) == 1:
            loop.call_soon(self._give)
        await turn

    def _give(self) -> None:
        waiting = self._waiting
        while waiting and waiting[0].done():  # finished or cancelled
            waiting.popleft()
        if waiting:
            waiting[0].set_result(None)
            asyncio.get_running_loop().call_soon(self._give)


_turns: WeakKeyDictionary[asyncio.AbstractEventLoop, TimeSliceQueue] = WeakKeyDictionary()


async def next_time_slice() -> None:
    """Yields to the event loop until the caller's next slice, which should take at most a millisecond."""
    loop = asyncio.get_running_loop()
    found = _turns.get(loop)
    if found is None:
        found = _turns[loop] = TimeSliceQueue()
    await found.next()
