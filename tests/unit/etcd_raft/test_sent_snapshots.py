"""Snapshots on their way to a follower: rejected, damaged, or overtaken by newer ones."""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import Iterator

import pytest

from etcd_raft.raft.core import RaftConfig
from etcd_raft.raft.messages import Message, MessageType, SnapshotMeta
from etcd_raft.wal.records import MemberIdentity
from etcd_raft.wal.snapshots import SnapshotHeader
from tests.support.manual_clock import ManualClock
from tests.support.waiting import until
from tests.unit.etcd_raft.members import MemberGroup
from tests.unit.etcd_raft.network import Network, founded
from tests.unit.etcd_raft.test_full_disk import no_room
from tests.unit.etcd_raft.test_transport import CLUSTER, Pair


async def test_snapshots_to_full_follower_back_off(
    caplog: pytest.LogCaptureFixture,
) -> None:
    """The leader sends the next one when it has heard of the last."""
    pair, meta = Pair(), SnapshotMeta(50, 3)
    clock = pair.transport.clock = ManualClock()
    pair.from_files.store.create(SnapshotHeader(MemberIdentity(CLUSTER, 1), meta, b"roster")).finish()
    pair.to_files.disk.before = no_room
    async with pair:
        pair.transport.send([Message(MessageType.SNAPSHOT, 2, 1, 3, snapshot=meta)])
        await until(lambda: "No space left on device" in caplog.text)
        await asyncio.sleep(0)
        assert not pair.sender.snapshots
        clock.advance(1.0)
        await until(lambda: pair.sender.snapshots == [(2, False)])


@pytest.mark.parametrize("is_gone", [False, True])
async def test_unreadable_snapshot_is_rewritten(is_gone: bool) -> None:
    """Also without new entries, for which the follower's vote may be needed."""
    async with MemberGroup(1) as crew, Pair() as pair:
        leader, disk = crew.leader, crew.disks[1]
        await leader.propose(b"state")
        await leader.write_snapshot()
        ((_, _, path),) = leader._replica.storage.snapshots.files()
        intact = disk.read(path)
        if is_gone:
            disk.remove(path)
        else:
            disk.open(path).write_at(intact.index(b"state"), b"other")
        pair.transport.source, pair.transport.listener = leader._replica.storage, leader
        pair.transport.send([Message(MessageType.SNAPSHOT, 2, 1, 3, snapshot=leader._raw.log.snapshot)])
        await until(lambda: not pair.transport._peers[2]._snapshots)
        await crew.pass_time(1.0)
        assert disk.read(path) == intact
        assert not leader._raw.wants_snapshot


async def test_a_snapshot_is_read_by_a_worker_until_its_member_is_removed(monkeypatch: pytest.MonkeyPatch) -> None:
    loops = []

    def endless(_: object) -> Iterator[bytes]:
        loops.append(asyncio._get_running_loop())
        yield from itertools.repeat(bytes(10_000))

    async with Pair() as pair:
        meta = SnapshotMeta(50, 3)
        pair.from_files.create_snapshot(meta, b"roster").finish()
        monkeypatch.setattr(pair.from_files, "chunks", endless)
        pair.transport.send([Message(MessageType.SNAPSHOT, 2, 1, 3, snapshot=meta)])
        await until(lambda: loops and pair.to_files.unfinished)
        pair.transport.set_peers([])
        await until(lambda: pair.host and not pair.host.connections and not pair.to_files.unfinished)
        assert pair.sender.snapshots == [(2, False)]
        assert loops == [None]


def write_and_compact(net: Network) -> None:
    for _ in range(5):
        net.propose(1, b"more")
    leader = net.nodes[1]
    leader.compact(SnapshotMeta(leader.log.applied, leader.term, leader.configuration))


@pytest.fixture
def sending() -> Network:
    """The leader has begun to send a snapshot to member 3."""
    config = RaftConfig(member_id=1, catch_up_entries=1)
    net = Network(founded(1, (1, 2, 3), config=config), founded(2, (1, 2, 3)), founded(3, (1, 2, 3)))
    net.elect(1)
    net.isolate(3)
    write_and_compact(net)
    net.drop = lambda message: message.kind is MessageType.SNAPSHOT
    net.tick(3)
    return net


def test_a_slow_follower_finds_the_entries_behind_its_snapshot(sending: Network) -> None:
    (slow,) = [message for message in sending.sent if message.kind is MessageType.SNAPSHOT]
    for _ in range(3):
        write_and_compact(sending)
    sending.nodes[1].report_snapshot(3, arrived=True)
    write_and_compact(sending)  # while the follower reads it
    sending.nodes[3].step(slow)
    sending.tick(3)
    assert sending.nodes[3].log.committed == sending.nodes[1].log.committed


@pytest.mark.parametrize("arrived", [False, True])
def test_a_follower_that_makes_nothing_of_its_snapshot_does_not_keep_the_log_for_ever(
    sending: Network, arrived: bool
) -> None:
    leader = sending.nodes[1]
    leader.report_snapshot(3, arrived)
    for _ in range(1 + arrived):
        write_and_compact(sending)
    assert leader.log.first == leader.log.last_index


async def test_a_file_stays_while_it_is_sent() -> None:
    async with MemberGroup(3) as crew:
        leader, slow = crew.leader, crew.follower().member_id

        async def write() -> SnapshotMeta:
            await leader.propose(b"more")
            await leader.write_snapshot()
            return leader._raw.log.snapshot

        crew.wires.cut.add(slow)
        sent = await write()
        leader._raw.progress[slow].become_snapshot(sent.index)
        for _ in range(3):
            await write()
        assert leader._replica.storage.find_snapshot(sent) is not None
        leader.snapshot_sent(slow, arrived=True)
        await write()
        await write()
        assert len(leader._replica.storage.snapshots.files()) == 2
