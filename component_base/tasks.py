"""Runs a service: one event loop, signals as an event, and background tasks that cannot get lost.

Only this module creates tasks outside of an `asyncio.TaskGroup`.
"""

import asyncio
import logging
import resource
import signal
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from contextlib import suppress
from itertools import takewhile
from typing import Any, TypeVar

from component_base.clock import Clock, SystemClock
from component_base.error_isolation import ErrorIsolator
from component_base.event_loop_metrics import watch_steps
from component_base.free_memory import give_back, tune_heap
from component_base.metrics_text import Family, publish

log = logging.getLogger(__name__)

Item = TypeVar("Item")
Result = TypeVar("Result")

_running: set[asyncio.Task[Any]] = set()
_task_errors = ErrorIsolator("tasks")
#: The exponential backoff before a failed task is restarted, in seconds.
FIRST_DELAY, MAX_DELAY = 1.0, 60.0


def run_service(main: Callable[[asyncio.Event], Awaitable[int | None]]) -> int:
    """Runs `main` until it returns. SIGTERM and SIGINT set its event; a second signal ends the process at once.

    The exit code is what `main` returns (None: 0). An exception is logged once, with its traceback, and gives 1.
    """
    if not __debug__:
        raise SystemExit("refusing to run with assertions off: they guard the data")
    tune_heap()
    # Each connection is an open file. Shells allow 1024, for old programs that use select(2).
    most = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))

    async def shell() -> int:
        stop = asyncio.Event()
        loop = asyncio.get_running_loop()
        # Dashboards of Kubernetes show this metric for each service; tasks are what goroutines are in Go.
        about = "Tasks that exist at present"
        publish(lambda: [Family("go_goroutines", "gauge", about, [("", len(asyncio.all_tasks(loop)))])])
        task = asyncio.ensure_future(main(stop))

        def on_signal() -> None:
            if stop.is_set():
                task.cancel()
            stop.set()

        for number in (signal.SIGTERM, signal.SIGINT):
            loop.add_signal_handler(number, on_signal)
        spawn(give_back(SystemClock()), "release free memory")
        watched = watch_steps(SystemClock())
        try:
            return await task or 0
        except asyncio.CancelledError:
            return 1
        finally:
            watched()

    try:
        with asyncio.Runner(loop_factory=new_loop) as runner:
            return runner.run(shell())
    except Exception:  # the one place in a process that catches everything
        log.exception("exiting after an unhandled exception")
        return 1


def new_loop() -> asyncio.AbstractEventLoop:
    with suppress(ImportError):  # `skiff.testing` is installed without uvloop, which takes less CPU
        import uvloop

        return uvloop.new_event_loop()
    return asyncio.new_event_loop()


async def first_of(*work: Awaitable[Any]) -> Any:
    """Returns the result of the first of `work` that ends, or raises its error; the others are cancelled."""
    tasks = [asyncio.ensure_future(item) for item in work]
    try:
        done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        return [task.result() for task in tasks if task in done][0]  # noqa: RUF015 - an error of any is raised
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)


async def all_of(*work: Awaitable[Any]) -> None:
    """Waits for all of `work`, even if one fails. Then raises the first error, and logs the others."""
    errors = [one for one in await asyncio.gather(*work, return_exceptions=True) if isinstance(one, BaseException)]
    for further in errors[1:]:
        log.warning("additional error: %s", further)
    if errors:
        raise errors[0]


async def for_each(items: Sequence[Item], work: Callable[[Item], Awaitable[object]], at_once: int) -> None:
    """Runs `work` on each item, at most `concurrency` at a time.

    After a failure no new item is started. The first error is raised when the running ones have finished.
    """
    waiting, errors = iter(items), list[Exception]()

    async def take_turns() -> None:
        try:
            for item in takewhile(lambda _: not errors, waiting):
                await work(item)
        except Exception as error:  # noqa: BLE001 - it is raised below
            errors.append(error)

    await asyncio.gather(*(take_turns() for _ in items[:at_once]))
    if errors:
        raise errors[0]


async def run_until(stop: asyncio.Event, *work: Awaitable[None]) -> None:
    """Runs all of `work` until `stop` is set. If one fails, the others are cancelled and its error is raised."""
    await first_of(stop.wait(), *work)


async def restart_on_failure(work: Callable[[], Awaitable[None]], name: str, clock: Clock) -> None:
    """Runs a long-lived task and restarts it with backoff if it fails, so that it cannot take down its TaskGroup."""
    delay = FIRST_DELAY
    while True:
        began = clock.monotonic()
        try:
            return await work()
        except Exception:  # noqa: BLE001 - one part must not end the others
            _task_errors.note(name)
        if clock.monotonic() - began > MAX_DELAY:
            _task_errors.over(name)
            delay = FIRST_DELAY
        await clock.sleep(delay)
        delay = min(delay * 2, MAX_DELAY)


async def wait_at_most(seconds: float | None, event: asyncio.Event, clock: Clock) -> None:
    """Waits until `event` is set or `timeout` seconds have passed. None disables the timeout."""
    await (event.wait() if seconds is None else first_of(clock.sleep(seconds), event.wait()))


async def clock_changed(clock: Clock) -> None:
    """Waits until the wall clock jumps by ten seconds or more, because it was set or the host was suspended.

    Returns within 15 s of the jump. Timers use the monotonic clock, so a wait for a time of day must be recomputed.
    """
    ahead = clock.now() - clock.monotonic()
    while abs(change := clock.now() - clock.monotonic() - ahead) < 10.0:
        await clock.sleep(15.0)
    log.info("wall clock jumped by %.0f s: it was set, or the host was suspended", change)


def spawn(work: Coroutine[Any, Any, Any], name: str) -> asyncio.Task[Any]:
    """Starts a background task. It stays referenced, so that it cannot be collected, and its failure is logged."""
    task = asyncio.create_task(work, name=name)
    _running.add(task)
    task.add_done_callback(_finished)
    return task


def _finished(task: asyncio.Task[Any]) -> None:
    _running.discard(task)
    if not task.cancelled() and (error := task.exception()) is not None:
        log.error("background task %s failed", task.get_name(), exc_info=error)


async def to_thread_shielded(work: Callable[..., Result], *arguments: Any) -> Result:
    """Like `asyncio.to_thread`, but after a cancellation the caller continues only when the thread has ended.

    Needed if the caller then closes files that the thread uses: the next file to be opened would get the same
    descriptor, and the thread would write into it.
    """
    return await run_shielded(asyncio.to_thread(work, *arguments))


async def run_shielded(work: Coroutine[Any, Any, Result]) -> Result:
    """Like `await work`, but after a cancellation the caller continues only when the work has ended."""
    running = asyncio.ensure_future(work)
    try:
        return await asyncio.shield(running)
    except asyncio.CancelledError:
        await asyncio.wait([running])
        if not running.cancelled():
            running.exception()  # The cancellation takes precedence.
        raise
