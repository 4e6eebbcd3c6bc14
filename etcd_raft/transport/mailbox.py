"""Passes work to the event loop of another thread: in order, and with one wake-up for all that waits."""

import asyncio
import threading
from collections.abc import Callable, Coroutine
from contextlib import suppress
from typing import Any, Final

#: What each piece of work counts for besides its data, so that their number is limited, too.
WORK_BYTES: Final = 1024


class CrossThreadMailbox:
    """A size-limited queue of callbacks for another thread's event loop."""

    def __init__(self, loop: asyncio.AbstractEventLoop, max_bytes: int, on_error: Callable[[Exception], None]) -> None:
        """`on_error` gets the exception of a callback. The callbacks queued behind it are lost."""
        self.loop = loop
        self._max_bytes = max_bytes
        self._on_error = on_error
        self._lock = threading.Lock()
        self._emptied = threading.Condition(self._lock)
        self._waiting: list[Callable[[], object]] = []
        self._size = 0

    def has_room(self) -> bool:
        return self._size < self._max_bytes

    def post(self, work: Callable[[], object], size: int = 0, block: bool = False) -> None:
        """Queues a callback for the other event loop.

        With `block` it waits for room; otherwise check `has_room` first.
        """
        with self._lock:
            while block and not self.has_room():
                self._emptied.wait()
            is_first = not self._waiting
            self._waiting.append(work)
            self._size += size + WORK_BYTES
        if is_first:
            with suppress(RuntimeError):  # the loop is closed, so the member is about to end
                self.loop.call_soon_threadsafe(self._drain)

    def _drain(self) -> None:
        with self._lock:
            if not self.has_room():
                self._emptied.notify()
            callbacks = self._waiting
            self._waiting = []
            self._size = 0
        try:
            for work in callbacks:
                work()
        except Exception as error:  # noqa: BLE001 - it ends the member
            self._on_error(error)

    async def call(self, work: Coroutine[Any, Any, Any]) -> Any:
        """Runs the coroutine `work` on the event loop of the mailbox's receiving thread, and returns its result.

        Cancelling the caller cancels `work`, and vice versa.
        """
        return await asyncio.wrap_future(asyncio.run_coroutine_threadsafe(work, self.loop))
