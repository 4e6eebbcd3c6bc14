"""Runs filesystem calls that may never return, such as those on a volume whose NAS is switched off.

`asyncio.to_thread` is for the node's own directories only: a few stuck calls fill its pool, which the whole process
needs, and then also prevent its exit.
"""

import asyncio
import threading
from collections.abc import Callable, Hashable
from concurrent.futures import Executor, Future
from typing import Any, TypeVar

Result = TypeVar("Result")
#: How long `probe` waits by default.
PROBE_SECONDS = 10.0

_running: dict[tuple[asyncio.AbstractEventLoop, Hashable], asyncio.Future[Any]] = {}


class _DaemonThreads(Executor):
    def submit(self, work: Callable[..., Result], /, *arguments: Any, **options: Any) -> Future[Result]:
        future = Future[Result]()

        def run() -> None:
            try:
                future.set_result(work(*arguments, **options))
            except BaseException as error:  # noqa: BLE001 - the caller raises it
                future.set_exception(error)

        threading.Thread(target=run, name="isolated-io", daemon=True).start()
        return future


async def run_isolated(key: Hashable, work: Callable[..., Result], *arguments: Any) -> Result:
    """Calls `work` in a thread of its own, after earlier calls with the same `key` have returned.

    A cancelled caller continues at once, while its call keeps the key. So retries never add threads, and a cleanup
    cannot overtake the setup that it undoes.
    """
    loop = asyncio.get_running_loop()
    while (earlier := _running.get((loop, key))) is not None:
        await asyncio.wait([earlier])

    def release(finished: asyncio.Future[Result]) -> None:
        del _running[loop, key]
        finished.exception()  # the caller may be gone

    call = _running[loop, key] = loop.run_in_executor(_DaemonThreads(), work, *arguments)
    call.add_done_callback(release)
    await asyncio.wait([call])
    return call.result()


async def probe(path: str, work: Callable[..., Result], *arguments: Any, timeout: float | None = None) -> Result:
    """Like `run_isolated`, for a short call on `path`. Raises TimeoutError, an OSError, after `timeout` seconds."""
    try:
        async with asyncio.timeout(timeout or PROBE_SECONDS):
            return await run_isolated(path, work, *arguments)
    except TimeoutError:
        raise TimeoutError(f"the filesystem of {path} is not responding") from None
