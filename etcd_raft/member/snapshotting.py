"""Decides when a member writes a snapshot of its state; writes it in slices, between which it serves requests.

The state machine yields its state in slices of a few milliseconds; another thread writes each of them. When the file is
durable, the log gets a marker for it, and only then are older segments and entries removed.
"""

import asyncio
import logging
from collections.abc import Generator
from dataclasses import dataclass

from component_base.clock import Clock
from component_base.tasks import to_thread_shielded
from etcd_raft.member.replica import Replica
from etcd_raft.member.wal_writer import WalWriter

log = logging.getLogger(__name__)

#: The pause after a snapshot that could not be written.
RETRY_TICKS = 50
#: While clients write, a snapshot pauses after each slice, as PostgreSQL spreads its checkpoints: at full speed it
#: would take a core and the disk. It still grows MIN_SPEED_FACTOR times as fast as the log, or the disk would fill.
THROTTLE_SECONDS, MIN_SPEED_FACTOR = 0.1, 4


@dataclass(frozen=True, slots=True)
class SnapshotPolicy:
    """The thresholds for taking a Raft snapshot.

    A snapshot is due after `entries` log entries if the space freed justifies its size, or when the log grows large. A
    long log costs disk space and restart time; a snapshot costs writing the whole state.
    """

    entries: int = 10_000
    log_bytes: int = 128 << 20
    #: After so many times `entries`, a snapshot is due for any size of the state.
    force_factor: int = 10
    #: The bytes of a snapshot that are written without throttling.
    burst_bytes: int = 16 << 20

    def is_due(self, entries: int, log_bytes: int, last_size: int) -> bool:
        if log_bytes >= max(self.log_bytes, last_size) or entries >= self.force_factor * self.entries:
            return True
        return entries >= self.entries and log_bytes >= last_size // 2


class Snapshotter:
    """Writes snapshots of the state machine when the policy, a follower or a client needs one."""

    def __init__(self, replica: Replica, policy: SnapshotPolicy, wal_writer: WalWriter, clock: Clock) -> None:
        self._replica = replica
        self._policy = policy
        self._wal_writer = wal_writer
        self._clock = clock
        #: Clients that wait for a snapshot.
        self._waiting = 0
        self._base_index = replica.applied_index
        self._lock = asyncio.Lock()
        self._backoff_ticks = 0

    def tick(self) -> bool:
        """Advances the retry timer, and returns whether a Raft snapshot should be written now.

        A snapshot that a follower needs is due even without new entries, since committing new entries may depend on
        that follower.
        """
        replica = self._replica
        self._backoff_ticks -= 1
        entries = replica.applied_index - max(self._base_index, replica.snapshot_index)
        is_due = entries > 0 and self._policy.is_due(entries, replica.bytes_since_snapshot, replica.snapshot_bytes)
        return (is_due or replica.raft.wants_snapshot) and not self._lock.locked() and self._backoff_ticks <= 0

    async def write(self, *, is_awaited: bool = False) -> str:
        """Writes a snapshot.

        Returns an empty string, or the error: the old snapshot then stays valid, and a retry follows.
        """
        self._waiting += is_awaited
        async with self._lock:
            try:
                if self._replica.applied_index > self._replica.snapshot_index or self._replica.raft.wants_snapshot:
                    await self._write()
            except OSError as error:
                log.error("cannot write a snapshot, the log keeps growing meanwhile: %s", error)
                self._backoff_ticks = RETRY_TICKS
                return str(error)
            finally:
                self._waiting -= is_awaited
        return ""

    async def _write(self) -> None:
        replica = self._replica
        meta = replica.snapshot_meta()
        roster = replica.roster.encode()
        self._base_index = meta.index
        replica.bytes_since_snapshot = 0
        slices = replica.state_machine.snapshot()
        chunk = next(slices, None)  # the generator reads the state only from here on
        writer = await asyncio.to_thread(replica.storage.create_snapshot, meta, roster)
        written = logged = 0
        try:
            while chunk is not None:
                await to_thread_shielded(writer.write, chunk)
                written = written + len(chunk)
                before = logged
                logged = replica.bytes_since_snapshot
                # After a newer one from the leader, this one keeps a second state in memory.
                is_urgent = self._waiting or replica.raft.wants_snapshot or replica.snapshot_index > meta.index
                if logged > before and written > self._policy.burst_bytes + MIN_SPEED_FACTOR * logged and not is_urgent:
                    await self._clock.sleep(THROTTLE_SECONDS)
                chunk = next(slices, None)
            file = await to_thread_shielded(writer.finish)
        except BaseException:
            writer.abort()
            raise
        finally:
            if isinstance(slices, Generator):
                slices.close()  # the state machine may keep history until the generator is closed
        if meta.index > replica.snapshot_index:  # otherwise it replaces a damaged file, or the leader sent a newer one
            in_transfer = {progress.pending_snapshot for progress in replica.raft.progress.values()}
            await self._wal_writer.run(lambda: replica.storage.mark_snapshot(meta, in_transfer))
            replica.snapshot_bytes = file.size
        replica.on_snapshot_durable(meta)
        log.info("wrote a snapshot of %d bytes up to entry %d", file.size, meta.index)
