"""Background tasks that are cancelled when their block exits."""

import asyncio
from collections.abc import AsyncIterator, Callable, Coroutine
from contextlib import asynccontextmanager
from typing import Any


@asynccontextmanager
async def background_tasks() -> AsyncIterator[Callable[[Coroutine[Any, Any, Any]], asyncio.Task[Any]]]:
    """Like asyncio.TaskGroup, but cancels the tasks that still run at the end of the block. Raises the first failure
    itself instead of a group, so that callers can catch what they expect.
    """
    running: set[asyncio.Task[Any]] = set()
    failure: BaseException | None = None

    def start(coroutine: Coroutine[Any, Any, Any]) -> asyncio.Task[Any]:
        running.add(task := group.create_task(coroutine))
        task.add_done_callback(running.discard)
        return task

    try:
        async with asyncio.TaskGroup() as group:
            yield start
            for task in running:
                task.cancel()
    except BaseExceptionGroup as failures:
        failure = failures
        while isinstance(failure, BaseExceptionGroup):
            failure = failure.exceptions[0]
    if failure is not None:
        raise failure
