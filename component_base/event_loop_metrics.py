"""Measures how responsive a service's event loop is: long steps, pauses of the garbage collector, how late timers fire.

All delay every request that arrives meanwhile. The metric names are our own, as upstream's processes have none of them.
"""

import asyncio
import gc
import logging
import signal
import sys
import time
from collections.abc import Callable, Mapping
from types import FrameType
from typing import Any

from component_base.clock import Clock
from component_base.metric_types import DurationHistogram, Gauge

log = logging.getLogger(__name__)

#: Event-loop callbacks that take at least this long are counted.
LONG_SECONDS = 0.2
#: CPU time between two stack samples. A step may have started up to this long before it is detected.
SAMPLE_CPU_SECONDS = 0.05
#: The sampling interval under load. It doubles while idle, since wake-ups are the cost of idling.
SAMPLE_SECONDS = 0.25
IDLE_SAMPLE_SECONDS = 4.0
#: A process that uses less than this share of a core is idle.
IDLE_CPU_SHARE = 0.02
BUCKETS = (0.001, 0.0025, 0.005, 0.01, 0.02, 0.05, 0.1, 0.25, 0.5, 1.0)

#: The generation 0 threshold, in objects per second that the last collection took.
OBJECTS_FOR_A_SECOND = 2_000_000
PAUSES = DurationHistogram("skiff_gc_pause_seconds", "Pauses of the garbage collector", buckets=BUCKETS)
LONGEST = Gauge("skiff_gc_pause_longest_seconds", "The longest pause of the garbage collector so far")
LONG_STEPS = DurationHistogram(
    "skiff_event_loop_long_step_seconds",
    "Steps of the event loop of 0.2 s and more, by the function they were in",
    ("function",),
    (0.5, 1.0, 2.0, 5.0, 10.0, 30.0),
)
LAG = DurationHistogram("skiff_event_loop_lag_seconds", "How late a timer of the event loop fires", buckets=BUCKETS)


def watch_steps(clock: Clock) -> Callable[[], None]:
    """Counts long steps of the running event loop from now on; call the returned function before the loop is closed.

    A timer of CPU time (setitimer(2)) never wakes an idle process. Call it in the main thread.
    """
    loop = asyncio.get_running_loop()
    noticed: float | None = None
    function = ""

    def look(_: int, frame: FrameType | None) -> None:
        nonlocal noticed, function
        function = _own_function(frame)
        if noticed is None:
            noticed = clock.monotonic()
            loop.call_soon_threadsafe(next_step)

    def next_step() -> None:
        nonlocal noticed
        now = clock.monotonic()
        took, noticed = now - (now if noticed is None else noticed), None  # None if one signal has interrupted another
        if took >= LONG_SECONDS:
            if (function,) not in LONG_STEPS.distributions:
                log.info("event loop blocked for %.1f s in %s; repeats are only counted in metrics", took, function)
            LONG_STEPS.observe(took, function)

    signal.signal(signal.SIGPROF, look)
    signal.siginterrupt(signal.SIGPROF, False)
    signal.setitimer(signal.ITIMER_PROF, SAMPLE_CPU_SECONDS, SAMPLE_CPU_SECONDS)

    def end() -> None:
        signal.setitimer(signal.ITIMER_PROF, 0)
        signal.signal(signal.SIGPROF, signal.SIG_IGN)

    return end


def _own_function(frame: FrameType | None) -> str:
    """The innermost function of the stack that is neither Python's nor a library's."""
    while frame is not None:
        module = str(frame.f_globals.get("__name__"))
        code = frame.f_code
        if module.partition(".")[0] not in sys.stdlib_module_names and "site-packages" not in code.co_filename:
            return f"{module}.{code.co_qualname}"
        frame = frame.f_back
    return "unknown"


def watch_collector(clock: Clock) -> Callable[[], None]:
    """Measures garbage collections from now on, and makes slow ones rarer; call the returned function to stop.

    The threshold counts objects made minus objects freed, but a collection visits all that have replaced others, too.
    With the connections of 5000 nodes that takes a sixth of a second, and finds next to nothing.
    """
    began = most = 0.0
    least = gc.get_threshold()[0]

    def note(phase: str, about: Mapping[str, Any]) -> None:
        nonlocal began, most
        if phase == "start":
            began = clock.monotonic()
            return
        took = clock.monotonic() - began
        PAUSES.observe(took)
        if about["generation"] == 0:
            gc.set_threshold(min(max(least, int(took * OBJECTS_FOR_A_SECOND)), 10 * least))
        if took > most:
            most = took
            LONGEST.set(took)

    gc.callbacks.append(note)
    return lambda: gc.callbacks.remove(note)


async def watch_loop(clock: Clock, worked: Callable[[], float] = time.process_time) -> None:
    """Samples event-loop lag forever. `cpu_time` returns the CPU seconds that the process has used."""
    pause = SAMPLE_SECONDS
    while True:
        before, due = worked(), clock.monotonic() + pause
        await clock.sleep(pause)
        LAG.observe(max(0.0, clock.monotonic() - due))
        pause = min(2 * pause, IDLE_SAMPLE_SECONDS) if worked() - before < IDLE_CPU_SHARE * pause else SAMPLE_SECONDS
