"""Snapshots on a disk that has no room for them, and after room was made."""

from __future__ import annotations

import errno

import pytest

from etcd_raft.ports import EtcdError
from tests.unit.etcd_raft.members import Crew


def no_room(*_: object) -> None:
    raise OSError(errno.ENOSPC, "No space left on device")


async def test_a_snapshot_without_room_leaves_no_file_behind() -> None:
    """Such a file stayed open, too, and a leader sends its snapshot again with each heartbeat."""
    async with Crew(1) as crew:
        crew.disks[1].before = lambda kind: no_room() if kind == "write" else None
        with pytest.raises(EtcdError, match="No space left"):
            await crew.leader.write_snapshot()
        assert crew.disks[1].list("/data/member/snap") == []
