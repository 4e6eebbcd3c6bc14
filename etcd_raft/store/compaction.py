"""Automatic compaction (--auto-compaction-mode and -retention): removes old revisions without a client's request.

Only the leader does it, so that it is proposed once; if an attempt fails, the next one replaces it.
"""

import logging
from collections import deque
from dataclasses import dataclass

from component_base.clock import Clock
from etcd_raft.interfaces import EtcdError, ReplicatedLog
from etcd_raft.store import requests
from etcd_raft.store.machine import StoreMachine
from skiff_pb.etcd import rpc_pb2

log = logging.getLogger(__name__)

REVISION_PERIOD = 300.0
SAMPLES = 10


@dataclass(frozen=True, slots=True)
class CompactionSchedule:
    """How much history auto-compaction retains: the last `revisions` revisions, or the last `seconds`.

    If both are 0, nothing is compacted.
    """

    revisions: int = 0
    seconds: float = 0.0

    @property
    def period(self) -> float:
        """The time between checks: as in etcd, a tenth of the window, at most an hour."""
        return min(self.seconds, 3600.0) / SAMPLES if self.seconds else REVISION_PERIOD


class HistoryRetention:
    """Decides up to which revision history can be removed; call `observe` once per period."""

    def __init__(self, schedule: CompactionSchedule) -> None:
        self._schedule = schedule
        window = round(schedule.seconds / schedule.period) if schedule.seconds else 0
        self._samples: deque[int] = deque(maxlen=window + 1)

    def observe(self, revision: int) -> int:
        """Records the current revision and returns the revision to compact to, or 0 if there is none yet."""
        if self._schedule.revisions:
            return max(0, revision - self._schedule.revisions)
        self._samples.append(revision)
        return self._samples[0] if len(self._samples) == self._samples.maxlen else 0


async def run_auto_compaction(
    node: ReplicatedLog, store: StoreMachine, clock: Clock, schedule: CompactionSchedule
) -> None:
    if not schedule.revisions and not schedule.seconds:
        return
    retention = HistoryRetention(schedule)
    while True:
        await clock.sleep(schedule.period)
        target = retention.observe(store.keyspace.revision)
        if target <= store.keyspace.compacted or not node.is_leader:
            continue
        try:
            await node.propose(requests.encode_request(rpc_pb2.CompactionRequest(revision=target)))
            log.info("compacted the history up to revision %d", target)
        except EtcdError as error:
            log.warning("cannot compact the history up to revision %d: %s", target, error.message)
