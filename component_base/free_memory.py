"""Returns memory to the operating system after busy times.

Caches that only save time are emptied then: most of their entries are about namespaces, users and pods that are gone,
and a limit alone would keep thousands of them for ever.

The C library keeps what Python frees, in pieces between blocks that are still in use: after thousands of objects have
come and gone, a third of an apiserver's memory can be such pieces. glibc returns them on request (malloc_trim(3)).
"""

import ctypes
import gc
import time
import types
import weakref
from collections.abc import Callable

from component_base.clock import Clock

#: How often to check, and how many seconds of CPU time must have been used since to make it worthwhile.
LOOK_SECONDS = 60.0
WORKED_SECONDS = 1.0
#: At rest, caches are emptied again whenever the process has used so many seconds.
CACHED_SECONDS = 10.0
#: How often memory is returned after that: the store frees old revisions only after up to ten minutes.
TRIES = 12
#: mallopt(3), from malloc.h.
_M_ARENA_MAX, _M_MMAP_THRESHOLD, _M_TRIM_THRESHOLD = -8, -3, -1

#: Each returns a function that empties a cache, or None if the cache is gone.
_caches: list[Callable[[], Callable[[], None] | None]] = []


def empty_at_rest(empty: Callable[[], None]) -> None:
    """Calls `empty` when this service is at rest after work. A method does not keep its object alive."""
    if isinstance(empty, types.MethodType):
        _caches.append(weakref.WeakMethod(empty, _caches.remove))
    else:
        _caches.append(lambda: empty)


def empty_caches() -> None:
    for cache in list(_caches):
        if (empty := cache()) is not None:
            empty()


def tune_heap() -> None:
    """Call it before the process starts its first thread.

    By default, each thread gets a heap of its own, and malloc_trim does not return what is free at the end of such a
    heap. That kept all the memory that the apiserver's threads had needed to build OpenAPI documents, 20 MB and more.

    Event loops read TLS with buffers of 256 KB, of which a record fills 16. By default, the C library asks the system
    for each of them: that made receiving take three times the CPU (findings/asyncio-tls-maps-memory-for-every-read.sh).
    """
    choose = getattr(ctypes.CDLL(None), "mallopt", None)
    if choose is not None:
        choose(_M_ARENA_MAX, 1)
        choose(_M_MMAP_THRESHOLD, 1 << 20)
        choose(_M_TRIM_THRESHOLD, 8 << 20)


async def give_back(clock: Clock, worked: Callable[[], float] = time.process_time) -> None:
    """Runs for ever, if the C library has the function. `worked` tells the seconds of CPU time used so far."""
    trim = getattr(ctypes.CDLL(None), "malloc_trim", None)
    if trim is None:
        return
    before = last = emptied = 0.0
    tries, was_busy = 0, False
    while True:
        await clock.sleep(LOOK_SECONDS)
        now = worked()
        is_busy, last = now - last >= WORKED_SECONDS, now
        if not is_busy and (was_busy or now - emptied >= CACHED_SECONDS):
            emptied = now
            empty_caches()
            # Python looks for garbage only after many new objects, which a process at rest does not make.
            gc.collect()
        was_busy = is_busy
        if now - before >= WORKED_SECONDS:
            before, tries = now, TRIES
        if tries:
            tries -= 1
            trim(0)
