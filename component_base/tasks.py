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

from component_base.backoff import Backoff
from component_base.clock import Clock, SystemClock
from component_base.error_isolation import ErrorIsolator
from component_base.event_loop_metrics import monitor_long_steps
from component_base.free_memory import release_memory_periodically, tune_heap
from component_base.metrics_text import MetricFamily, register_collector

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
    hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard_limit, hard_limit))

    async def run_main() -> int:
        stop = asyncio.Event()
        loop = asyncio.get_running_loop()
        # Dashboards of Kubernetes show this metric for each service; tasks are what goroutines are in Go.
        help_text = "Tasks that exist at present"
        register_collector(
            lambda: [MetricFamily("go_goroutines", "gauge", help_text, [("", len(asyncio.all_tasks(loop)))])]
        )
        task = asyncio.ensure_future(main(stop))

        def on_signal() -> None:
            if stop.is_set():
                task.cancel()
            stop.set()

        for signum in (signal.SIGTERM, signal.SIGINT):
            loop.add_signal_handler(signum, on_signal)
        spawn(release_memory_periodically(SystemClock()), "release free memory")
        stop_monitor = monitor_long_steps(SystemClock())
        try:
            return await task or 0
        except asyncio.CancelledError:
            return 1
        finally:
            stop_monitor()

    try:
        with asyncio.Runner(loop_factory=new_loop) as runner:
            return runner.run(run_main())
    except Exception:  # the one place in a process that catches everything
        log.exception("exiting after an unhandled exception")
        return 1


def new_loop() -> asyncio.AbstractEventLoop:
    with suppress(ImportError):  # `skiff.testing` is installed without uvloop, which takes less CPU
        import uvloop

        return uvloop.new_event_loop()
    return asyncio.new_event_loop()


async def wait_for_first(*work: Awaitable[Any]) -> Any:
    """Returns the result of the first of `work` that ends, or raises its error; the others are cancelled."""
    tasks = [asyncio.ensure_future(item) for item in work]
    try:
        done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        return [task.result() for task in tasks if task in done][0]  # noqa: RUF015 - an error of any is raised
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)


async def wait_for_all(*work: Awaitable[Any]) -> None:
    """Waits for all of `work`, even if one fails. Then raises the first error, and logs the others."""
    errors = [
        result for result in await asyncio.gather(*work, return_exceptions=True) if isinstance(result, BaseException)
    ]
    for error in errors[1:]:
        log.warning("additional error: %s", error)
    if errors:
        raise errors[0]


async def for_each_concurrently(
    items: Sequence[Item], work: Callable[[Item], Awaitable[object]], concurrency: int
) -> None:
    """Runs `work` on each item, at most `concurrency` at a time.

    After a failure no new item is started. The first error is raised when the running ones have finished.
    """
    remaining = iter(items)
    errors = list[Exception]()

    async def worker() -> None:
        try:
            for item in takewhile(lambda _: not errors, remaining):
                await work(item)
        except Exception as error:  # noqa: BLE001 - it is raised below
            errors.append(error)

    await asyncio.gather(*(worker() for _ in items[:concurrency]))
    if errors:
        raise errors[0]


async def run_until(stop: asyncio.Event, *work: Awaitable[None]) -> None:
    """Runs all of `work` until `stop` is set. If one fails, the others are cancelled and its error is raised."""
    await wait_for_first(stop.wait(), *work)


async def restart_on_failure(work: Callable[[], Awaitable[None]], name: str, clock: Clock) -> None:
    """Runs a long-lived task and restarts it with backoff if it fails, so that it cannot take down its TaskGroup."""
    backoff = Backoff(FIRST_DELAY, MAX_DELAY)
    while True:
        started_at = clock.monotonic()
        try:
            return await work()
        except Exception:  # noqa: BLE001 - one part must not end the others
            _task_errors.record_error(name)
        if clock.monotonic() - started_at > MAX_DELAY:
            _task_errors.clear_error(name)
            backoff.reset()
        await clock.sleep(backoff.step())


async def wait_at_most(timeout: float | None, event: asyncio.Event, clock: Clock) -> None:
    """Waits until `event` is set or `timeout` seconds have passed. None disables the timeout."""
    await (event.wait() if timeout is None else wait_for_first(clock.sleep(timeout), event.wait()))


async def wait_for_clock_jump(clock: Clock) -> None:
    """Waits until the wall clock jumps by ten seconds or more, because it was set or the host was suspended.

    Returns within 15 s of the jump. Timers use the monotonic clock, so a wait for a time of day must be recomputed.
    """
    offset = clock.now() - clock.monotonic()
    while abs(jump := clock.now() - clock.monotonic() - offset) < 10.0:
        await clock.sleep(15.0)
    log.info("wall clock jumped by %.0f s: it was set, or the host was suspended", jump)


def spawn(work: Coroutine[Any, Any, Any], name: str) -> asyncio.Task[Any]:
    """Starts a background task. It stays referenced, so that it cannot be collected, and its failure is logged."""
    task = asyncio.create_task(work, name=name)
    _running.add(task)
    task.add_done_callback(_on_task_done)
    return task


def _on_task_done(task: asyncio.Task[Any]) -> None:
    _running.discard(task)
    if task.cancelled():
        # Until its result is read, a task keeps its CancelledError. The traceback holds all local variables of the
        # coroutine, and they usually lead back to the task, so that only the garbage collector could free them.
        with suppress(asyncio.CancelledError):
            task.result()
    elif (error := task.exception()) is not None:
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
