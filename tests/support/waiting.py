"""Polls for what other tasks, threads and processes do: `eventually`, and `until` in a coroutine.

A second on an idle machine may be half a minute on a busy one, so a timeout below the default needs a reason.
"""

import asyncio
import inspect
import logging
import os
import time
from collections.abc import Callable
from typing import Any, TypeVar, cast

T = TypeVar("T")
#: What is waited for, for the error message. A function is called at the timeout, so it can quote a log.
Description = str | Callable[[], str]

SECONDS = 60.0
#: The load average for each core that the timeouts allow for. `.ci/run` causes nearly as much.
EXPECTED_LOAD = 8
_LOAD = os.getloadavg()[0] / (os.cpu_count() or 1)
#: Multiplies timeouts on a busy machine, or on a slow one such as an emulated one.
TIMEOUT_FACTOR = int(os.environ.get("SKIFF_TEST_TIMEOUT_FACTOR") or 1 + _LOAD // EXPECTED_LOAD)
log = logging.getLogger(__name__)


class WaitTimeoutError(AssertionError):
    def __init__(self, what: Description, seconds: float, last: object) -> None:
        description = what() if callable(what) else what
        super().__init__(f"timed out after {seconds * TIMEOUT_FACTOR:g} s waiting for {description}; last: {last}")


def eventually(
    read: Callable[[], T | None],
    what: Description = "a condition",
    seconds: float = 90,
    *,
    pause: float = 0.02,
    accept: Callable[[T], object] = bool,
    retry_on: tuple[type[Exception], ...] = (),
) -> T:
    """Calls `read` every `pause` seconds, and returns the first result that `accept` takes: by default a true one.

    Exceptions propagate unless they are in `retry_on`. Raises WaitTimeoutError with the last result or exception.
    """
    log.info("waiting for %s", what)
    deadline = time.monotonic() + seconds * TIMEOUT_FACTOR
    last: object
    while True:
        try:
            last = result = cast(T, read())
            if accept(result):
                return result
        except retry_on as error:
            last = error
        if time.monotonic() >= deadline:
            raise WaitTimeoutError(what, seconds, last)
        time.sleep(pause * TIMEOUT_FACTOR)


async def until(
    read: Callable[[], Any],
    what: Description = "a condition",
    seconds: float = SECONDS,
    *,
    accept: Callable[[Any], object] = bool,
) -> Any:
    """Waits like `eventually`, while other tasks run. If `read` returns a coroutine, it is awaited."""
    last, timeout = None, asyncio.timeout(seconds * TIMEOUT_FACTOR)
    try:
        async with timeout:
            while True:
                result = read()
                is_request = inspect.iscoroutine(result)
                last = await result if is_request else result
                if accept(last):
                    return last
                await asyncio.sleep(0.03 if is_request else 0.002)
    except TimeoutError:
        if timeout.expired():
            raise WaitTimeoutError(what, seconds, last) from None
        raise
