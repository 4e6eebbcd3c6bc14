"""Runs everything that can happen at this instant, however slow the machine is: tests never wait for real time."""

import asyncio
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any

#: Turns of the event loop; the longest chain of awaits in the kubelet takes about thirty.
ITERATIONS = 100


class InlineExecutor(ThreadPoolExecutor):
    """Does work for threads at once, in the loop's own thread."""

    def submit(self, fn: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Future[Any]:
        future: Future[Any] = Future()
        try:
            future.set_result(fn(*args, **kwargs))
        except Exception as error:  # noqa: BLE001 - whatever it is, the future hands it on
            future.set_exception(error)
        return future


def without_threads() -> None:
    """Installs it on the running loop, so that counting turns is enough to know that all work is done."""
    loop: Any = asyncio.get_running_loop()
    run, inline = loop.run_in_executor, InlineExecutor()
    loop.run_in_executor = lambda _, *call: run(inline, *call)  # `isolated_io` brings an executor of its own


async def settled() -> None:
    for _ in range(ITERATIONS):
        await asyncio.sleep(0)
