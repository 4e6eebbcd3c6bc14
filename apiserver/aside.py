"""Runs work on big objects in one other thread, while the event loop goes on answering requests.

Python code gives up the interpreter lock every few milliseconds. There is only one thread, so that only one big object
is decoded in memory at a time.
"""

import asyncio
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import TypeVar

#: From this size in bytes on, work moves to the thread; for smaller objects the hand-over would cost more.
ASIDE_BYTES = 512 * 1024
T = TypeVar("T")
_THREAD = ThreadPoolExecutor(1, "big-object")


async def aside(work: Callable[[], T], size: int, least: int = ASIDE_BYTES) -> T:
    """The result of `work` on an object of `size` bytes. Nobody else may change the object meanwhile."""
    if size < least:
        return work()
    return await asyncio.get_running_loop().run_in_executor(_THREAD, work)
