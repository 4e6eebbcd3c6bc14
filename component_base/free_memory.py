"""Returns memory to the operating system after busy times, and now and then under a light load.

Caches that only save time are emptied then: most of their entries are about namespaces, users and pods that are gone,
and a limit alone would keep thousands of them for ever.

The C library keeps what Python frees, in pieces between blocks that are still in use: after thousands of objects have
come and gone, a third of an apiserver's memory can be such pieces. glibc returns them on request (malloc_trim(3)).
"""

import gc
import time
import types
import weakref
from collections.abc import Callable

from component_base.clock import Clock

#: How often to check, and how many seconds of CPU time must have been used since to make it worthwhile.
CHECK_INTERVAL_SECONDS = 60.0
BUSY_CPU_SECONDS = 1.0
#: Under a light load, caches are cleared again whenever the process has used this many CPU seconds.
CACHE_CLEAR_CPU_SECONDS = 10.0
#: A scheduler on a small cluster needs hours for that. So BUSY_CPU_SECONDS are enough after this long.
CACHE_CLEAR_SECONDS = 600.0
#: A light load takes fewer CPU seconds than this between two checks. Under a heavier one, caches soon reach their
#: limits, and a full garbage collection would delay many requests.
LIGHT_LOAD_CPU_SECONDS = 6.0
#: The number of trims after a busy period: the datastore frees old revisions only after up to ten minutes.
TRIM_ATTEMPTS = 12
#: mallopt(3), from malloc.h.
_M_ARENA_MAX, _M_MMAP_THRESHOLD, _M_TRIM_THRESHOLD = -8, -3, -1

#: Each returns a function that empties a cache, or None if the cache is gone.
_caches: list[Callable[[], Callable[[], None] | None]] = []


def clear_when_idle(clear: Callable[[], None]) -> None:
    """Registers a function that clears a cache while the process has little to do.

    Bound methods are weakly referenced.
    """
    if isinstance(clear, types.MethodType):
        _caches.append(weakref.WeakMethod(clear, _caches.remove))
    else:
        _caches.append(lambda: clear)


def clear_caches() -> None:
    for cache in list(_caches):
        if (clear := cache()) is not None:
            clear()


def _libc_function(name: str) -> Callable[..., int] | None:
    import ctypes  # lazy: commands only register their caches here

    return getattr(ctypes.CDLL(None), name, None)


def tune_heap() -> None:
    """Configures glibc's malloc; see mallopt(3). Call it before the process starts its first thread.

    By default each thread gets its own arena, and malloc_trim does not release the free end of such an arena. That
    retained the 20 MB and more that the apiserver's threads needed to build OpenAPI documents.

    Event loops read TLS into 256 KB buffers, of which a record fills 16. By default glibc maps each of them again,
    which tripled the CPU time for receiving (findings/asyncio/tls-maps-memory-for-every-read.sh).
    """
    mallopt = _libc_function("mallopt")
    if mallopt is not None:
        mallopt(_M_ARENA_MAX, 1)
        mallopt(_M_MMAP_THRESHOLD, 1 << 20)
        mallopt(_M_TRIM_THRESHOLD, 8 << 20)


async def release_memory_periodically(clock: Clock, cpu_time: Callable[[], float] = time.process_time) -> None:
    """Periodically clears caches, unless the load is heavy, and returns free memory to the operating system.

    Runs forever, unless the C library lacks malloc_trim(3). `cpu_time` returns the CPU seconds used so far.
    """
    trim = _libc_function("malloc_trim")
    if trim is None:
        return
    cpu_at_trim = cpu_at_check = cpu_at_clear = 0.0
    seconds_since_clear = 0.0
    trims_left = 0
    was_busy = False
    while True:
        await clock.sleep(CHECK_INTERVAL_SECONDS)
        cpu_now = cpu_time()
        load = cpu_now - cpu_at_check
        cpu_at_check = cpu_now
        is_busy = load >= BUSY_CPU_SECONDS
        has_become_idle = was_busy and not is_busy
        seconds_since_clear += CHECK_INTERVAL_SECONDS
        enough_work = CACHE_CLEAR_CPU_SECONDS if seconds_since_clear < CACHE_CLEAR_SECONDS else BUSY_CPU_SECONDS
        # A cluster in steady use is never idle, and would take hours to fill its caches with what is gone.
        is_due = load < LIGHT_LOAD_CPU_SECONDS and cpu_now - cpu_at_clear >= enough_work
        if has_become_idle or is_due:
            seconds_since_clear = 0.0
            clear_caches()
            # Python collects garbage only after many allocations, which a light load does not make.
            gc.collect()
            # Counted as work, a slow collection would cause the next one.
            cpu_at_check = cpu_at_clear = cpu_time()
        was_busy = is_busy
        if cpu_now - cpu_at_trim >= BUSY_CPU_SECONDS:
            cpu_at_trim = cpu_now
            trims_left = TRIM_ATTEMPTS
        if trims_left:
            trims_left -= 1
            trim(0)
