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

from component_base.backoff import next_delay
from component_base.clock import Clock
from component_base.metric_types import DurationHistogram, Gauge

log = logging.getLogger(__name__)

#: Event-loop callbacks that take at least this long are counted.
LONG_STEP_SECONDS = 0.2
#: CPU time between two stack samples. A step may have started up to this long before it is detected.
SAMPLE_CPU_SECONDS = 0.05
#: The sampling interval under load. It doubles while idle, since wake-ups are the cost of idling.
SAMPLE_SECONDS = 0.25
IDLE_SAMPLE_SECONDS = 4.0
#: A process that uses less than this share of a core is idle.
IDLE_CPU_SHARE = 0.02
BUCKETS = (0.001, 0.0025, 0.005, 0.01, 0.02, 0.05, 0.1, 0.25, 0.5, 1.0)

#: The generation 0 threshold, in objects per second that the last collection took.
GC_THRESHOLD_PER_PAUSE_SECOND = 2_000_000
GC_PAUSES = DurationHistogram("skiff_gc_pause_seconds", "Pauses of the garbage collector", buckets=BUCKETS)
LONGEST_GC_PAUSE = Gauge("skiff_gc_pause_longest_seconds", "The longest pause of the garbage collector so far")
LONG_STEPS = DurationHistogram(
    "skiff_event_loop_long_step_seconds",
    "Steps of the event loop of 0.2 s and more, by the function they were in",
    ("function",),
    (0.5, 1.0, 2.0, 5.0, 10.0, 30.0),
)
LAG = DurationHistogram("skiff_event_loop_lag_seconds", "How late a timer of the event loop fires", buckets=BUCKETS)


def monitor_long_steps(clock: Clock) -> Callable[[], None]:
    """Starts counting callbacks that block the running event loop for long, and returns a function that stops it.

    Call it in the main thread, and stop before the loop is closed. It uses a CPU-time timer (setitimer(2)), which never
    wakes an idle process.
    """
    loop = asyncio.get_running_loop()
    sampled_at: float | None = None
    function = ""

    def on_sigprof(_: int, frame: FrameType | None) -> None:
        nonlocal sampled_at, function
        function = _innermost_skiff_function(frame)
        if sampled_at is None:
            sampled_at = clock.monotonic()
            loop.call_soon_threadsafe(next_step)

    def next_step() -> None:
        nonlocal sampled_at
        now = clock.monotonic()
        elapsed, sampled_at = (
            now - (now if sampled_at is None else sampled_at),
            None,
        )  # None if one signal has interrupted another
        if elapsed >= LONG_STEP_SECONDS:
            if (function,) not in LONG_STEPS.distributions:
                log.info("event loop blocked for %.1f s in %s; repeats are only counted in metrics", elapsed, function)
            LONG_STEPS.observe(elapsed, function)

    signal.signal(signal.SIGPROF, on_sigprof)
    signal.siginterrupt(signal.SIGPROF, False)
    signal.setitimer(signal.ITIMER_PROF, SAMPLE_CPU_SECONDS, SAMPLE_CPU_SECONDS)

    def stop() -> None:
        signal.setitimer(signal.ITIMER_PROF, 0)
        signal.signal(signal.SIGPROF, signal.SIG_IGN)

    return stop


def _innermost_skiff_function(frame: FrameType | None) -> str:
    """The innermost function of the stack that is neither Python's nor a library's."""
    while frame is not None:
        module = str(frame.f_globals.get("__name__"))
        code = frame.f_code
        if module.partition(".")[0] not in sys.stdlib_module_names and "site-packages" not in code.co_filename:
            return f"{module}.{code.co_qualname}"
        frame = frame.f_back
    return "unknown"


def monitor_gc(clock: Clock) -> Callable[[], None]:
    """Starts measuring Python's garbage collection pauses, and returns a function that stops it.

    Also makes collections rarer if they are slow. The GC threshold counts only net allocations, but a collection also
    visits objects that replaced freed ones: with the connections of 5000 nodes that takes a sixth of a second and frees
    almost nothing.
    """
    started_at = longest_pause = 0.0
    min_threshold = gc.get_threshold()[0]

    def on_gc(phase: str, info: Mapping[str, Any]) -> None:
        nonlocal started_at, longest_pause
        if phase == "start":
            started_at = clock.monotonic()
            return
        elapsed = clock.monotonic() - started_at
        GC_PAUSES.observe(elapsed)
        if info["generation"] == 0:
            gc.set_threshold(min(max(min_threshold, int(elapsed * GC_THRESHOLD_PER_PAUSE_SECOND)), 10 * min_threshold))
        if elapsed > longest_pause:
            longest_pause = elapsed
            LONGEST_GC_PAUSE.set(elapsed)

    gc.callbacks.append(on_gc)
    return lambda: gc.callbacks.remove(on_gc)


async def monitor_loop_lag(clock: Clock, cpu_time: Callable[[], float] = time.process_time) -> None:
    """Samples event-loop lag forever. `cpu_time` returns the CPU seconds that the process has used."""
    interval = SAMPLE_SECONDS
    while True:
        cpu_before, due = cpu_time(), clock.monotonic() + interval
        await clock.sleep(interval)
        LAG.observe(max(0.0, clock.monotonic() - due))
        interval = (
            next_delay(interval, SAMPLE_SECONDS, IDLE_SAMPLE_SECONDS)
            if cpu_time() - cpu_before < IDLE_CPU_SHARE * interval
            else SAMPLE_SECONDS
        )
