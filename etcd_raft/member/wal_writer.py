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
FSYNC_DURATION = DurationHistogram(
    "etcd_disk_wal_fsync_duration_seconds",
    "Time that writing and syncing the write-ahead log took.",
    buckets=DISK_BUCKETS,
)


class MemberStoppedError(Exception):
    """The member cannot continue; the text is one sentence that says why."""


class DiskLatencyTracker:
    """Decides from moving averages of WAL write latency whether writes may block the event loop or need a worker
    thread.

    Times measured on the worker thread include waits for the GIL, so a fast disk could look slow forever. Unless that
    average is very high, the event loop therefore occasionally tries a write itself.
    """

    FAST_SECONDS = 0.005
    SLOW_SECONDS = 0.03
    WRITES_BETWEEN_TRIES = 16

    def __init__(self) -> None:
        self._loop_average = 2 * self.FAST_SECONDS
        self._thread_average = 0.0
        self._writes_since_loop = 0

    def observe(self, seconds: float, in_loop: bool) -> None:
        if in_loop:
            self._loop_average += (seconds - self._loop_average) * (0.5 if self._writes_since_loop else 0.1)
            self._writes_since_loop = 0
        else:
            self._thread_average += 0.1 * (seconds - self._thread_average)
            self._writes_since_loop += 1

    @property
    def is_fast(self) -> bool:
        if self._loop_average < self.FAST_SECONDS:
            return True
        return self._writes_since_loop >= self.WRITES_BETWEEN_TRIES and self._thread_average < self.SLOW_SECONDS


class WalWriter:
    """Writes the WAL, on the event loop or in order on a single worker thread."""

    def __init__(self, replica: Replica, clock: Clock) -> None:
        self._replica = replica
        self._clock = clock
        self._thread = ThreadPoolExecutor(1, thread_name_prefix="wal")
        self._jobs = 0
        #: When the other thread last got work.
        self.submitted_at = 0.0
        self.latency = DiskLatencyTracker()

    @property
    def is_busy(self) -> bool:
        """Whether the WAL worker thread has unfinished jobs. While it does, the event loop must not access the WAL."""
        return self._jobs > 0

    @property
    def can_write_inline(self) -> bool:
        """Returns whether the disk is fast and idle, so that `persist_now` may block the event loop."""
        return self.latency.is_fast and not self.is_busy

    def persist_now(self, ready: Ready, during_write: Callable[[], None] | None = None) -> None:
        """Writes on the event loop's thread; calls `during_write` while the disk writes. Raises MemberStoppedError."""
        assert not self.is_busy
        with _stop_on_disk_error():
            self._persist(ready, True, during_write)

    def start_write(self, ready: Ready) -> Awaitable[None]:
        """Starts a write on the worker thread. Pass the result to `wait_written`."""
        return self._submit(lambda: self._persist(ready, False))

    @staticmethod
    async def wait_written(writing: Awaitable[None]) -> None:
        """Waits for a write started by `start_write`. Raises MemberStoppedError if it failed."""
        with _stop_on_disk_error():
            await writing

    async def run(self, work: Callable[[], None]) -> None:
        """Runs `work` on the write-ahead log's worker thread, in order with WAL writes.

        Raises MemberStoppedError on a disk error.
        """
        await self.wait_written(self._submit(work))

    def close(self) -> None:
        self._thread.shutdown(wait=True)

    def _persist(self, ready: Ready, in_loop: bool, during_write: Callable[[], None] | None = None) -> None:
        now = self._clock.monotonic
        callback_seconds = 0.0

        def timed() -> None:
            nonlocal callback_seconds
            assert during_write is not None
            started_at = now()
            during_write()
            callback_seconds = now() - started_at

        start = now()
        self._replica.persist(ready, None if during_write is None else timed)
        seconds = now() - start - callback_seconds
        self.latency.observe(seconds, in_loop)
        FSYNC_DURATION.observe(seconds)

    def _submit(self, work: Callable[[], None]) -> Awaitable[None]:
        self._jobs += 1
        self.submitted_at = self._clock.monotonic()
        done = asyncio.get_running_loop().run_in_executor(self._thread, work)
        done.add_done_callback(self._on_job_done)
        return done

    def _on_job_done(self, _: object) -> None:
        self._jobs -= 1


@contextmanager
def _stop_on_disk_error() -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise MemberStoppedError(
            "cannot write the log, and what reached the disk is unknown now: "
            f"{error.strerror or error}; free space or repair the disk, then restart"
        ) from None
