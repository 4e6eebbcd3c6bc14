"""Renewals of Leases wait a little, to share a sync."""

import asyncio

from tests.unit.etcd_raft.members import Crew
from tests.unit.etcd_raft.test_node import Asker


async def test_patient_proposals_share_a_sync() -> None:
    async with Crew(1) as crew:
        asker, before = Asker(), crew.leader.raft_index
        crew.leader.begin(b"one", asker, is_patient=True)
        crew.leader.begin(b"two", asker, is_patient=True)
        for _ in range(20):
            await asyncio.sleep(0)
        assert asker.told == []
        await crew.leader.propose(b"three")
        assert (len(asker.told), crew.leader.raft_index) == (2, before + 1), "with the first that is in a hurry"
        crew.leader.begin(b"four", asker, is_patient=True)
        await crew.pass_time(0.6)
        assert len(asker.told) == 3


async def test_many_patient_proposals_do_not_wait_for_the_clock() -> None:
    async with Crew(1) as crew:
        asker, before = Asker(), crew.leader.raft_index
        for _ in range(8):
            crew.leader.begin(b"renewal", asker, is_patient=True)
        for _ in range(20):
            await asyncio.sleep(0)
        assert crew.leader._proposals.has_unsubmitted is False
        await crew.pass_time(0.1)
        assert (len(asker.told), crew.leader.raft_index) == (8, before + 1)
