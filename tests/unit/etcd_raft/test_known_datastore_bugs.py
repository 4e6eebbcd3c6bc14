"""Bugs in released versions of other stores, by issue number, repeated with ours.

etcd 13766, 14370, 15271, 17529, 17780, 18089, 19179, 20221 and PySyncObj 202.
"""

from __future__ import annotations

from component_base.rng import seeded
from etcd_raft.interfaces import AppliedEntry, Member
from etcd_raft.member.replica import Replica
from etcd_raft.member.storage import RaftStorage
from etcd_raft.raft.core import RaftConfig
from etcd_raft.raft.messages import Message, MessageType
from etcd_raft.store import requests
from etcd_raft.store.machine import StoreMachine
from etcd_raft.wal.records import MemberIdentity
from skiff_pb.etcd import rpc_pb2
from tests.sim.disk import SimulatedDisk
from tests.unit.etcd_raft.members import MemberGroup
from tests.unit.etcd_raft.mvcc.store_client import PREFIX_END, Reader, StoreClient


def test_etcd_13766_a_crash_between_applying_and_saving_leaves_members_alike() -> None:
    """The applied changes and the applied index were saved separately, so after a crash some entries were skipped."""
    whole, part = StoreClient(), StoreClient()
    puts = [requests.encode_request(rpc_pb2.PutRequest(key=b"k%d" % n, value=b"v")) for n in range(6)]
    whole.apply(*puts)
    part.apply(*puts[:3])
    restored = StoreMachine()
    restored.restore(part.store.snapshot())
    assert restored.applied_index == 3
    restored.apply([AppliedEntry(n + 1, 1, puts[n]) for n in range(restored.applied_index, 6)])
    assert restored.keyspace.revision == whole.revision
    assert restored.keyspace.live == whole.store.keyspace.live


async def test_etcd_14370_single_member_acks_only_durable_writes() -> None:
    """With a single member, the response was sent before the sync, and a power cut lost the write."""
    async with MemberGroup(1) as crew:
        syncs = crew.disks[1].syncs
        await crew.leader.propose(b"kept")
        assert crew.disks[1].syncs > syncs
        await crew.stop(1)
        crew.disks[1].crash(seeded(1))
        crew.start(1)
        await crew.pass_time(3.0)
        assert b"kept" in crew.machines[1].lines


def test_etcd_15271_a_watch_does_not_travel_back_in_time_when_a_snapshot_is_installed() -> None:
    behind, ahead = StoreClient(), StoreClient()
    for client, count in ((behind, 3), (ahead, 9)):
        for n in range(count):
            client.put(b"k", b"%d" % n)
    reader = Reader(behind.store)
    reader.watch(b"k")
    behind.put(b"k", b"3")
    behind.store.restore(ahead.store.snapshot())
    reader.catch_up()
    revisions = [revision for _, _, revision in reader.events]
    assert revisions == list(range(5, 11))


def test_etcd_17529_a_starved_stream_loses_no_event() -> None:
    """Events that a full stream had rejected were lost if more changes came before it caught up."""
    client = StoreClient()
    reader = Reader(client.store, room=2)
    reader.watch(b"k", PREFIX_END)
    for n in range(5):
        puts = [rpc_pb2.RequestOp(request_put=rpc_pb2.PutRequest(key=b"k%d" % m, value=b"%d" % n)) for m in range(3)]
        client.txn(success=puts)
    assert reader.behind
    batch = client.store.watches.catch_up(reader.watcher, revisions=1, size=1)
    assert batch is not None
    assert {record.mod for record in batch.records} == {4}, "one revision, whole, goes on where the stream was full"
    client.put(b"k0", b"in between")
    reader.room = 100
    reader.catch_up(revisions=1)
    client.put(b"k0", b"after")
    assert [revision for _, _, revision in reader.events] == [2] * 3 + [3] * 3 + [5] * 3 + [6] * 3 + [7, 8]


def test_etcd_17780_the_revision_never_decreases_although_its_change_is_compacted() -> None:
    """The newest revision was a deletion that compaction removed; after a crash, the store reused that revision."""
    client = StoreClient()
    client.put(b"k")
    client.put(b"k")
    client.delete(b"k")
    client.compact(4)
    client.store.keyspace.prune(100)
    restored = StoreMachine()
    restored.restore(client.store.snapshot())
    assert restored.keyspace.revision == 4
    assert StoreClient(restored).txn(success=[]).succeeded
    StoreClient(restored).put(b"k")
    assert restored.keyspace.revision == 5


def _deleted_at_5() -> StoreClient:
    client = StoreClient()
    for value in (b"2", b"3", b"4"):
        client.put(b"k", value)
    client.delete(b"k")
    client.put(b"k", b"6")
    return client


def test_etcd_18089_a_watch_from_the_compacted_revision_sees_its_deletion() -> None:
    client = _deleted_at_5()
    client.compact(5)
    client.store.keyspace.prune(100)
    reader = Reader(client.store)
    reader.watch(b"k", start=5)
    reader.catch_up()
    assert reader.events == [("DELETE", b"k", 5), ("PUT", b"k", 6)]


def test_etcd_19179_the_same_after_a_crash_in_the_middle_of_compaction() -> None:
    client = _deleted_at_5()
    client.compact(5)
    client.store.keyspace.prune(1)
    restored = StoreMachine()
    restored.restore(client.store.snapshot())
    reader = Reader(restored)
    reader.watch(b"k", start=5)
    reader.catch_up()
    assert reader.events == [("DELETE", b"k", 5), ("PUT", b"k", 6)]


def test_etcd_20221_future_watch_skips_old_events_after_snapshot() -> None:
    behind, ahead = StoreClient(), StoreClient()
    behind.put(b"k", b"0")
    for n in range(8):
        ahead.put(b"k", b"%d" % n)
    reader = Reader(behind.store)
    reader.watch(b"k", start=7)
    behind.store.restore(ahead.store.snapshot())
    reader.catch_up()
    assert [revision for _, _, revision in reader.events] == [7, 8, 9]
    far = Reader(behind.store)
    far.watch(b"k", start=50)
    behind.store.restore(ahead.store.snapshot())
    StoreClient(behind.store).put(b"k", b"later")
    assert far.events == []


def test_pysyncobj_202_term_and_vote_survive_the_restart_of_everybody() -> None:
    """All terms began at 0 again, so an old log seemed newer than entries committed later."""
    disk, founders = SimulatedDisk(), [Member(n, "", (f"http://m{n}:1",), ()) for n in (1, 2, 3)]
    storage = RaftStorage(disk, "/data", 64 * 1024)
    replica = _replica(storage, storage.create(MemberIdentity(1, 1), founders))
    _work(replica)
    replica.raft.step(Message(MessageType.VOTE, 1, 2, term=7, log_term=9, index=9))
    _work(replica)
    disk.crash(seeded(1))
    storage = RaftStorage(disk, "/data", 64 * 1024)
    again = _replica(storage, storage.open(founders))
    assert (again.raft.term, again.raft.vote) == (7, 2)


def _replica(storage: RaftStorage, restart: object) -> Replica:
    return Replica(RaftConfig(member_id=1), seeded(1), storage, restart, StoreMachine())  # type: ignore[arg-type]


def _work(replica: Replica) -> None:
    while (ready := replica.begin()) is not None:
        replica.persist(ready)
        replica.apply(ready)
        replica.finish(ready)
