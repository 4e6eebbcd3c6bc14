"""Adds one mistake at a time to the code: the simulation must catch each of them within a few dozen seeds.

So we know that a green run means something. Stores like this one have been released with each of these mistakes.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable
from typing import Any

import pytest

from etcd_raft.front.server import watch
from etcd_raft.front.server.lease import Lessor
from etcd_raft.member.node import RaftNode
from etcd_raft.member.storage import RaftStorage
from etcd_raft.raft import leading
from etcd_raft.raft.core import Raft
from etcd_raft.raft.log import LostEntriesError, RaftLog
from etcd_raft.raft.messages import HardState, ReadState, Role
from etcd_raft.raft.progress import FollowerProgress
from etcd_raft.store.auth.accounts import AuthStore
from etcd_raft.store.lease.expiry import LeaseExpiryTracker
from etcd_raft.store.lease.table import Lease, LeaseTable
from etcd_raft.store.mvcc.keyspace import Keyspace
from etcd_raft.store.mvcc.watching import WatchTable
from etcd_raft.wal.records import CorruptionError
from tests.sim.disk import SimulatedDisk, SimulatedFile
from tests.sim.storms import Storm
from tests.sim.test_cluster import SEEDS, storm

pytestmark = pytest.mark.slow
Mistake = Callable[[pytest.MonkeyPatch], None]


def replicas(seed: int) -> None:
    storm(seed, changes_members=seed % 3 == 0)


def whole(seed: int) -> None:
    Storm(seed).run()


def caught(run: Callable[[int], object], seeds: range) -> int:
    """The first seed that finds the mistake."""
    for seed in seeds:
        try:
            run(seed)
        except (AssertionError, CorruptionError, LostEntriesError, ExceptionGroup):
            return seed
    pytest.fail(f"no seed of {seeds} notices")


# Mistakes of the replicas


def commits_without_a_quorum(patch: pytest.MonkeyPatch) -> None:
    def commit(raft: Any) -> bool:
        index = max(progress.match for progress in raft.progress.values())
        if index <= raft.log.committed or raft.log.term(index) != raft.term:
            return False
        raft.log.commit_to(index)
        leading._release_waiting_reads(raft)
        leading.broadcast_append(raft)
        return True

    patch.setattr(leading, "commit_and_broadcast", commit)


def responds_before_fsync(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(SimulatedFile, "sync", lambda self: None)


def forgets_to_sync_directories(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(SimulatedDisk, "sync_directory", lambda self, path: None)


def forgets_term_and_vote_on_restart(patch: pytest.MonkeyPatch) -> None:
    """As in issue 202 of PySyncObj."""
    plain = RaftStorage.open

    def opened(self: RaftStorage, bootstrap: Any = ()) -> Any:
        restart = plain(self, bootstrap)
        return type(restart)(
            restart.identity,
            restart.snapshot,
            HardState(0, 0, restart.last_stub_index),
            restart.entries,
            restart.last_stub_index,
        )

    patch.setattr(RaftStorage, "open", opened)


def appends_without_matching(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(RaftLog, "matches", lambda self, index, term: index <= self.last_index)


def votes_for_the_shorter_log(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(RaftLog, "is_up_to_date", lambda self, index, term: True)


def reads_without_a_majority(patch: pytest.MonkeyPatch) -> None:
    plain = Raft.read_index

    def read_index(self: Raft, context: bytes) -> bool:
        if self.role is not Role.LEADER:
            return plain(self, context)
        self.read_states.append(ReadState(self.log.committed, context))
        return True

    patch.setattr(Raft, "read_index", read_index)


def counts_acknowledgements_that_were_rejected(patch: pytest.MonkeyPatch) -> None:
    def rejected(self: FollowerProgress, index: int, hint: int) -> bool:
        self.on_acknowledged(index)
        return False

    patch.setattr(FollowerProgress, "on_rejected", rejected)


# Mistakes above them


def loses_the_events_of_the_compacted_revision(patch: pytest.MonkeyPatch) -> None:
    """As in issue 18089 of etcd."""
    plain = Keyspace.prune

    def prune(self: Keyspace, revisions: int) -> None:
        plain(self, revisions)
        if not self.must_prune:
            self.log = [record for record in self.log if record.version or record.mod != self.compacted]

    patch.setattr(Keyspace, "prune", prune)


def forgets_watchers_when_a_snapshot_comes(patch: pytest.MonkeyPatch) -> None:
    def reset(self: WatchTable, space: Keyspace) -> None:
        self._space, self._published = space, space.revision

    patch.setattr(WatchTable, "reset", reset)


def notices_progress_at_once(patch: pytest.MonkeyPatch) -> None:
    """As in issue 15220 of etcd: the notice overtook events that were still waiting."""
    plain = watch._WatchStream.receive

    async def receive(self: Any, requests: Any) -> None:
        async def overtaken() -> AsyncIterator[Any]:
            async for request in requests:
                if request.WhichOneof("request_union") == "progress_request":
                    self._queue_control_response(-1)
                    self._wake.set()
                else:
                    yield request

        await plain(self, overtaken())

    patch.setattr(watch._WatchStream, "receive", receive)


def tells_full_streams_nothing_of_what_they_missed(patch: pytest.MonkeyPatch) -> None:
    plain = watch._WatchStream.offer

    def offer(self: Any, watcher: Any, events: bytes, revision: int) -> bool:
        return True if self._pending else plain(self, watcher, events, revision)

    patch.setattr(watch._WatchStream, "offer", offer)


def ends_leases_on_a_follower(patch: pytest.MonkeyPatch) -> None:
    """Each member uses its own clock, from the moment at which it saw the lease granted."""
    plain = LeaseExpiryTracker.on_started

    def begun(self: LeaseExpiryTracker, lease: Lease) -> None:
        if self.remaining_by_id(lease.id) < 0:
            plain(self, lease)

    patch.setattr(LeaseExpiryTracker, "on_started", begun)


def forgets_leases_in_snapshots(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(LeaseTable, "rows", lambda self: [])


def never_ends_a_lease(patch: pytest.MonkeyPatch) -> None:
    async def lead(self: Lessor, term: int) -> None:
        pass

    patch.setattr(Lessor, "_run_as_leader", lead)


def reads_what_is_here_already(patch: pytest.MonkeyPatch) -> None:
    async def read_index(self: RaftNode) -> None:
        pass

    patch.setattr(RaftNode, "read_index", read_index)


def reads_by_a_lease_it_gave_away(patch: pytest.MonkeyPatch) -> None:
    """As in etcd: a member that is told to lead need not wait for the end of the old leader's lease."""
    patch.setattr(
        Raft, "has_started_transfer", property(lambda self: False, lambda self, has_offered: None), raising=False
    )


def lets_everybody_write(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(AuthStore, "check", lambda self, caller, key, range_end, kind: None)


def sends_snapshots_that_the_log_does_not_continue(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(RaftLog, "has_gap", False)


MISTAKES: list[tuple[Mistake, Callable[[int], object], range]] = [
    (commits_without_a_quorum, replicas, range(1, 60)),
    (responds_before_fsync, replicas, range(1, 60)),
    (forgets_to_sync_directories, replicas, range(1, 60)),
    (forgets_term_and_vote_on_restart, replicas, range(1, 60)),
    (appends_without_matching, replicas, range(1, 60)),
    (votes_for_the_shorter_log, replicas, range(1, 60)),
    (counts_acknowledgements_that_were_rejected, replicas, range(1, 60)),
    (reads_without_a_majority, replicas, range(1, 90)),
    (sends_snapshots_that_the_log_does_not_continue, replicas, range(1, 60)),
    (reads_what_is_here_already, whole, range(1, 60)),
    (tells_full_streams_nothing_of_what_they_missed, whole, range(1, 60)),
    (ends_leases_on_a_follower, whole, range(1, 60)),
    (forgets_leases_in_snapshots, whole, range(1, 60)),
    (never_ends_a_lease, whole, range(1, 60)),
    (reads_by_a_lease_it_gave_away, whole, range(3, 120, 4)),
    (lets_everybody_write, whole, range(2, 80, 7)),
]
#: These need a rare coincidence, so finding them takes minutes; each also has a test of its own in
# `tests/unit/etcd_raft`.
RARE: list[tuple[Mistake, Callable[[int], object], range]] = [
    (loses_the_events_of_the_compacted_revision, whole, range(1, 300)),
    (forgets_watchers_when_a_snapshot_comes, whole, range(1, 300)),
    (notices_progress_at_once, whole, range(1, 300)),
]


@pytest.mark.timeout(0)
@pytest.mark.parametrize(
    ("mistake", "run", "seeds"),
    MISTAKES + (RARE if SEEDS > 300 else []),
    ids=lambda value: value.__name__ if callable(value) else "",
)
def test_the_mistake_is_caught(
    mistake: Mistake, run: Callable[[int], object], seeds: range, monkeypatch: pytest.MonkeyPatch
) -> None:
    mistake(monkeypatch)
    print(f"{mistake.__name__}: caught by seed {caught(run, seeds)}")
