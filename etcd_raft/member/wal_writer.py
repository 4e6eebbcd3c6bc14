"""Writes the log with the least delay: on the event loop's thread if the disk is fast, otherwise on another.

For a write of 200 microseconds, the two thread switches and the wait for the interpreter lock would take longer than
the write. But while the loop waits for a slow disk, it serves nobody.
"""

import asyncio
from collections.abc import Awaitable, Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

from component_base.clock import Clock
from component_base.metric_types import DurationHistogram
from etcd_raft.member.replica import Replica
from etcd_raft.raft.messages import Ready

DISK_BUCKETS = tuple(0.001 * 2**n for n in range(14))
SYNCS = DurationHistogram(
    "etcd_disk_wal_fsync_duration_seconds",
    "Time that writing and syncing the write-ahead log took.",
    buckets=DISK_BUCKETS,
)


class StoppedError(Exception):
    """The member cannot continue; the text is one sentence that says why."""


class DiskLatencyTracker:
    """Decides whether the disk is fast enough to wait for it, from moving averages of write times in seconds.

    Times measured on the other thread include waits for the interpreter lock, which a busy event loop holds: a fast
    disk would look slow for ever. So unless that average is very bad, the loop sometimes tries a write itself.
    """

    QUICK_SECONDS = 0.005
    SLOW_SECONDS = 0.03
    WRITES_BETWEEN_TRIES = 16

    def __init__(self) -> None:
        self._in_loop = 2 * self.QUICK_SECONDS
        self._in_thread = 0.0
        self._since_loop = 0

    def took(self, seconds: float, in_loop: bool) -> None:
        if in_loop:
            self._in_loop += (seconds - self._in_loop) * (0.5 if self._since_loop else 0.1)
            self._since_loop = 0
        else:
            self._in_thread += 0.1 * (seconds - self._in_thread)
            self._since_loop += 1

    @property
    def is_quick(self) -> bool:
        if self._in_loop < self.QUICK_SECONDS:
            return True
        return self._since_loop >= self.WRITES_BETWEEN_TRIES and self._in_thread < self.SLOW_SECONDS


class WalWriter:
    """Writes the WAL, on the event loop or in order on a single worker thread."""

    def __init__(self, replica: Replica, clock: Clock) -> None:
        self._replica = replica
        self._clock = clock
        self._thread = ThreadPoolExecutor(1, thread_name_prefix="wal")
        self._jobs = 0
        #: When the other thread last got work.
        self.asked_at = 0.0
        self.pace = DiskLatencyTracker()

    @property
    def is_busy(self) -> bool:
        """Whether the other thread is working: the event loop must not touch the log."""
        return self._jobs > 0

    @property
    def is_waited_for(self) -> bool:
        """Returns whether the disk is fast and idle, so that `persist_now` may block the event loop."""
        return self.pace.is_quick and not self.is_busy

    def persist_now(self, ready: Ready, meanwhile: Callable[[], None] | None = None) -> None:
        """Writes on the event loop's thread; calls `during_write` while the disk writes. Raises StoppedError."""
        assert not self.is_busy
        with _failing():
            self._persist(ready, True, meanwhile)

    def begin(self, ready: Ready) -> Awaitable[None]:
        """Starts a write on the worker thread. Pass the result to `wait_written`."""
        return self._submit(lambda: self._persist(ready, False))

    @staticmethod
    async def written(writing: Awaitable[None]) -> None:
        """Waits for a write started by `start_write`. Raises StoppedError if it failed."""
        with _failing():
            await writing

    async def run(self, work: Callable[[], None]) -> None:
        """Runs other work that touches the log. Raises StoppedError."""
        await self.written(self._submit(work))

    def close(self) -> None:
        self._thread.shutdown(wait=True)

    def _persist(self, ready: Ready, in_loop: bool, meanwhile: Callable[[], None] | None = None) -> None:
        now, other = self._clock.monotonic, 0.0

        def timed() -> None:
            nonlocal other
            assert meanwhile is not None
            begun = now()
            meanwhile()
            other = now() - begun

        start = now()
        self._replica.persist(ready, None if meanwhile is None else timed)
        seconds = now() - start - other
        self.pace.took(seconds, in_loop)
        SYNCS.observe(seconds)

    def _submit(self, work: Callable[[], None]) -> Awaitable[None]:
        self._jobs += 1
        self.asked_at = self._clock.monotonic()
        done = asyncio.get_running_loop().run_in_executor(self._thread, work)
        done.add_done_callback(self._ended)
        return done

    def _ended(self, _: object) -> None:
        self._jobs -= 1


@contextmanager
def _failing() -> Iterator[None]:
    try:
        yield
    except OSError as problem:
        raise StoppedError(
            "cannot write the log, and what reached the disk is unknown now: "
            f"{problem.strerror or problem}; free space or repair the disk, then restart"
        ) from None
