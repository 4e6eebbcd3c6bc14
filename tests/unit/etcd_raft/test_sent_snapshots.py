"""Snapshots on their way to a follower: refused, damaged, or overtaken by newer ones."""

from __future__ import annotations

import asyncio

import pytest

from etcd_raft.raft.messages import Message, MessageType, SnapshotMeta
from etcd_raft.wal.records import Identity
from etcd_raft.wal.snapshots import SnapshotHeader
from tests.manual_clock import ManualClock
from tests.unit.etcd_raft.members import Crew
from tests.unit.etcd_raft.test_full_disk import no_room
from tests.unit.etcd_raft.test_transport import CLUSTER, Pair
from tests.waiting import until


async def test_a_follower_without_room_is_not_sent_a_snapshot_with_each_heartbeat(
    caplog: pytest.LogCaptureFixture,
) -> None:
    """The leader sends the next one when it has heard of the last."""
    pair, meta = Pair(), SnapshotMeta(50, 3)
    clock = pair.transport.clock = ManualClock()
    pair.from_files.store.create(SnapshotHeader(Identity(CLUSTER, 1), meta, b"roster")).finish()
    pair.to_files.disk.before = no_room
    async with pair:
        pair.transport.send([Message(MessageType.SNAPSHOT, 2, 1, 3, snapshot=meta)])
        await until(lambda: "No space left on device" in caplog.text)
        await asyncio.sleep(0)
        assert not pair.sender.snapshots
        clock.advance(1.0)
        await until(lambda: pair.sender.snapshots == [(2, False)])


@pytest.mark.parametrize("is_gone", [False, True])
async def test_a_snapshot_that_cannot_be_read_is_written_anew(is_gone: bool) -> None:
    """Also without new entries, for which the follower's vote may be needed."""
    async with Crew(1) as crew, Pair() as pair:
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
