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
#: How long `run_isolated_with_timeout` waits by default.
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
    """Runs a filesystem call that may hang in a dedicated thread, and returns its result.

    Calls with the same `key` run one at a time. A cancelled caller continues at once, but later calls still wait for
    its thread. So retries never add threads, and a cleanup cannot overtake the setup that it undoes.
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


async def run_isolated_with_timeout(
    path: str, work: Callable[..., Result], *arguments: Any, timeout: float | None = None
) -> Result:
    """Runs a short filesystem call on `path`, which may hang, in a dedicated thread, and returns its result.

    Calls for one path run one at a time. Raises TimeoutError, an OSError, after `timeout` seconds.
    """
    try:
        async with asyncio.timeout(timeout or PROBE_SECONDS):
            return await run_isolated(path, work, *arguments)
    except TimeoutError:
        raise TimeoutError(f"the filesystem of {path} is not responding") from None
