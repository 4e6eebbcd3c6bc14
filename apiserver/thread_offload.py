"""Offloads work on large objects to a thread, so that the event loop keeps serving requests.

Python code releases the GIL every few milliseconds. There is a single thread, so only one large object is decoded in
memory at a time.
"""

import asyncio
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import TypeVar

#: From this size in bytes on, work moves to the thread; for smaller objects the hand-over would cost more.
OFFLOAD_BYTES = 512 * 1024
T = TypeVar("T")
_THREAD = ThreadPoolExecutor(1, "big-object")


async def offload(work: Callable[[], T], size: int, threshold: int = OFFLOAD_BYTES) -> T:
    """Returns `work()`, run in the thread if `size` reaches `threshold` bytes.

    The object must not change meanwhile.
    """
    if size < threshold:
        return work()
    return await asyncio.get_running_loop().run_in_executor(_THREAD, work)
