"""Runs operators beside a test: coroutines in a thread, where they can be cancelled; others in a process."""

import asyncio
import contextlib
import inspect
import multiprocessing
import shlex
import subprocess
import threading
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import Future
from typing import Any

#: How long an operator may take to become ready (kopf tells when it is), and to stop.
READY_SECONDS = 30.0
STOP_SECONDS = 10.0


#: Raises the operator's error if it has failed.
Check = Callable[[], None]


def running(
    what: Any, arguments: Sequence[Any], named: Mapping[str, Any], environment: Mapping[str, str]
) -> contextlib.AbstractContextManager[Check]:
    if inspect.iscoroutinefunction(what):
        return _in_thread(what, arguments, named)
    if callable(what):  # a running function cannot be stopped, but its process can
        fork = multiprocessing.get_context("fork").Process(target=what, args=arguments, kwargs=named, daemon=True)
        fork.start()
        return _watched(fork, "the operator", lambda: fork.exitcode, fork.join)
    argv = shlex.split(what) if isinstance(what, str) else [*map(str, what)]
    command = subprocess.Popen(argv, env=environment)
    return _watched(command, argv[0], command.poll, command.wait)


@contextlib.contextmanager
def _in_thread(what: Callable[..., Any], arguments: Sequence[Any], named: Mapping[str, Any]) -> Iterator[Check]:
    """Runs the coroutine on an event loop of its own.

    If it has a parameter `ready_flag`, we pass an Event and wait for it. If it has `clusterwide`, we set it, so that
    kopf watches all namespaces.
    """
    takes = inspect.signature(what).parameters
    more = dict(named)
    ready = threading.Event()
    if "ready_flag" in takes and "ready_flag" not in more:
        more["ready_flag"] = ready
    else:
        ready.set()
    if "clusterwide" in takes and not more.get("namespaces") and not more.get("namespace"):
        more.setdefault("clusterwide", True)
    begun: Future[tuple[asyncio.AbstractEventLoop, asyncio.Task[Any]]] = Future()
    ended: Future[None] = Future()

    async def work() -> None:
        task = asyncio.ensure_future(what(*arguments, **more))
        begun.set_result((asyncio.get_running_loop(), task))
        await task

    def run() -> None:
        try:
            with contextlib.suppress(asyncio.CancelledError):
                asyncio.run(work())
            ended.set_result(None)
        except BaseException as error:  # noqa: BLE001 - the test's thread raises it
            ended.set_exception(error)

    def check() -> None:
        if ended.done():
            ended.result()

    thread = threading.Thread(target=run, name="operator", daemon=True)
    thread.start()
    loop, task = begun.result(READY_SECONDS)
    _wait_until_ready(ready, ended)
    try:
        yield check
        check()
    finally:
        if not ended.done():
            loop.call_soon_threadsafe(task.cancel)
        thread.join(STOP_SECONDS)


def _wait_until_ready(ready: threading.Event, ended: Future[None]) -> None:
    for _ in range(int(READY_SECONDS / 0.01)):
        if ready.wait(0.01):
            return
        if ended.done():
            ended.result()
            raise RuntimeError("the operator has ended before it was ready")
    raise TimeoutError(f"the operator is not ready after {READY_SECONDS:g} s")


@contextlib.contextmanager
def _watched(process: Any, name: str, code: Callable[[], int | None], wait: Callable[..., Any]) -> Iterator[Check]:
    """`code` and `wait` are those of the process: subprocess and multiprocessing have different names for them."""

    def check() -> None:
        if code():
            raise RuntimeError(f"{name} has ended with code {code()}; what it printed stands above")

    try:
        yield check
        check()
    finally:
        process.terminate()
        with contextlib.suppress(subprocess.TimeoutExpired):
            wait(STOP_SECONDS)
        process.kill()
        wait()
