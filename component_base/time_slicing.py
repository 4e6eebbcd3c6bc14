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
        waiter: asyncio.Future[None] = loop.create_future()
        self._waiting.append(waiter)
        if len(self._waiting) == 1:
            loop.call_soon(self._resume_next)
        await waiter

    def _resume_next(self) -> None:
        waiting = self._waiting
        while waiting and waiting[0].done():  # finished or cancelled
            waiting.popleft()
        if waiting:
            waiting[0].set_result(None)
            asyncio.get_running_loop().call_soon(self._resume_next)


_queues: WeakKeyDictionary[asyncio.AbstractEventLoop, TimeSliceQueue] = WeakKeyDictionary()


async def next_time_slice() -> None:
    """Pauses a long computation until its next turn on the event loop; one such computation resumes per iteration.

    The work between two calls should take at most a millisecond.
    """
    loop = asyncio.get_running_loop()
    queue = _queues.get(loop)
    if queue is None:
        queue = _queues[loop] = TimeSliceQueue()
    await queue.next()
