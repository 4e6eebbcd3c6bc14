"""Renewals of Leases wait a little, to share a sync."""

import asyncio

from tests.unit.etcd_raft.members import MemberGroup
from tests.unit.etcd_raft.test_node import Requester


async def test_deferred_proposals_share_fsync() -> None:
    async with MemberGroup(1) as crew:
        asker, before = Requester(), crew.leader.raft_index
        crew.leader.propose_nowait(b"one", asker, deferrable=True)
        crew.leader.propose_nowait(b"two", asker, deferrable=True)
        for _ in range(20):
            await asyncio.sleep(0)
        assert asker.told == []
        await crew.leader.propose(b"three")
        assert (len(asker.told), crew.leader.raft_index) == (2, before + 1), "with the first that is in a hurry"
        crew.leader.propose_nowait(b"four", asker, deferrable=True)
        await crew.pass_time(0.6)
        assert len(asker.told) == 3


async def test_many_deferred_proposals_flush_early() -> None:
    async with MemberGroup(1) as crew:
        asker, before = Requester(), crew.leader.raft_index
        for _ in range(8):
            crew.leader.propose_nowait(b"renewal", asker, deferrable=True)
        for _ in range(20):
            await asyncio.sleep(0)
        assert crew.leader._proposals.has_unsubmitted is False
        await crew.pass_time(0.1)
        assert (len(asker.told), crew.leader.raft_index) == (8, before + 1)
