"""Snapshots on a disk that has no room for them, and after room was made."""

from __future__ import annotations

import errno

import pytest

from etcd_raft.interfaces import EtcdError
from etcd_raft.raft.core import HANDLERS
from etcd_raft.raft.messages import Message, MessageType, Role
from tests.unit.etcd_raft.members import MemberGroup


def no_room(*_: object) -> None:
    raise OSError(errno.ENOSPC, "No space left on device")


async def test_snapshot_on_full_disk_leaves_no_file() -> None:
    """Such a file stayed open, too, and a leader sends its snapshot again with each heartbeat."""
    async with MemberGroup(1) as crew:
        crew.disks[1].before = lambda kind: no_room() if kind == "write" else None
        with pytest.raises(EtcdError, match="No space left"):
            await crew.leader.write_snapshot()
        assert crew.disks[1].list("/data/member/snap") == []


async def test_a_snapshot_that_a_new_member_needs_is_tried_again_although_nothing_is_written(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Nothing can be written before the second voter has caught up."""
    async with MemberGroup(1) as crew:
        leader, tries = crew.leader, list[str]()
        for _ in range(20):
            await leader.propose(bytes(10_000))
        await crew.pass_time(2.0)
        assert leader._raw.log.has_gap

        def refuse_new_files(kind: str) -> None:
            if kind == "create":
                tries.append(kind)
                no_room()

        added = await leader.add_member(["http://m2:1"])
        crew.disks[1].before = refuse_new_files
        crew.start(added.id, join=True)
        await crew.pass_time(3.0)
        assert len(tries) == 1, "not at each tick"
        crew.disks[1].before = None
        offered = list[Message]()  # these wires carry no files
        monkeypatch.setitem(HANDLERS[Role.FOLLOWER], MessageType.SNAPSHOT, lambda _, message: offered.append(message))
        await crew.pass_time(10.0)
        assert offered
