"""Offloads work on large objects to a thread, so that the event loop keeps serving requests.

Every step of a write that walks the whole object belongs here. There is a single thread, so the event loop competes
with only one for the GIL.
"""

import asyncio
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import TypeVar

#: From this size in bytes on, work moves to the thread. Writing a CRD of this size takes about 10 ms.
OFFLOAD_BYTES = 64 * 1024
#: For `sys.setswitchinterval`. The event loop releases the GIL at each system call, many times per request, and then
#: waits this long for a busy thread. Python's default is 5 ms.
GIL_SWITCH_SECONDS = 0.0005
T = TypeVar("T")
_THREAD = ThreadPoolExecutor(1, "big-object")


async def offload(work: Callable[[], T], size: int, threshold: int = OFFLOAD_BYTES) -> T:
    """Returns `work()`, run in the thread if `size` reaches `threshold` bytes.

    The object must not change meanwhile.
    """
    if size < threshold:
        return work()
    return await asyncio.get_running_loop().run_in_executor(_THREAD, work)
