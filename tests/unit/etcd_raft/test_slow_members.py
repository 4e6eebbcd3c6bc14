"""Members whose network or disk is slow: requests take longer, but do not fail for it."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Iterable, Iterator
from contextlib import contextmanager

import pytest

from etcd_raft.interfaces import EtcdError
from etcd_raft.member.node import RaftNode
from etcd_raft.raft.messages import Message, MessageType
from tests.unit.etcd_raft.members import MemberGroup


async def test_late_confirmation_serves_read(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async with MemberGroup(3) as crew:
        follower, carry, late = crew.follower(), crew.wires.carry, list[Message]()

        def hold_answers(messages: Iterable[Message]) -> None:
            for message in messages:
                if message.kind is MessageType.READ_INDEX_RESPONSE:
                    late.append(message)
                else:
                    carry([message])

        monkeypatch.setattr(crew.wires, "carry", hold_answers)
        first = asyncio.ensure_future(follower.read_index())
        await crew.settle()
        second = asyncio.ensure_future(follower.read_index())
        await crew.pass_time(1.3)
        assert len(late) == 3
        carry(late[:1])
        await crew.settle()
        assert first.done()
        assert not second.done(), "that round began before its call"
        carry(late[1:2])
        await crew.settle()
        assert second.done()
        await asyncio.gather(first, second)


async def test_confirmation_from_previous_run_serves_no_read() -> None:
    async with MemberGroup(3) as crew:
        follower, leader = crew.follower(), crew.leader
        crew.wires.cut = {leader.member_id}
        read = asyncio.ensure_future(follower.read_index())
        await crew.settle()
        for number in (0, 2**63):
            context = follower.member_id.to_bytes(8, "little") + number.to_bytes(8, "little")
            kind = MessageType.READ_INDEX_RESPONSE
            follower.deliver([Message(kind, follower.member_id, leader.member_id, leader.term, context=context)])
        await crew.settle()
        assert not read.done()
        read.cancel()


@contextmanager
def stalled_disk(crew: MemberGroup, node: RaftNode) -> Iterator[None]:
    """The member's next write of its log, on the thread for slow disks, does not end before this block."""
    may_go_on, is_busy = threading.Event(), crew._is_busy

    def stall(kind: str) -> None:
        assert may_go_on.wait(60)

    for in_loop in (True, False):
        node._wal_writer.latency.observe(100.0, in_loop)
    crew.disks[node.member_id].before = stall
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(crew, "_is_busy", lambda other: other is not node and is_busy(other))
        try:
            yield
        finally:
            may_go_on.set()


async def test_writes_through_a_follower_outlast_a_slow_sync_of_the_leader() -> None:
    async with MemberGroup(3) as crew:
        leader, follower = crew.leader, crew.follower()
        with stalled_disk(crew, leader):
            own = asyncio.ensure_future(leader.propose(b"own"))
            await crew.settle()
            forwarded = asyncio.ensure_future(follower.propose(b"forwarded"))
            await crew.pass_time(1.5)
        await crew.pass_time(0.5)
        assert crew.machines[follower.member_id].lines == [b"own", b"forwarded"]
        assert (await own, await forwarded) == (1, 2)


async def test_a_leader_whose_disk_hangs_hands_the_lead_over() -> None:
    """Its heartbeats do not wait for the disk, so the others would never elect another one."""
    async with MemberGroup(3) as crew:
        hanging, follower = crew.leader, crew.follower()
        with stalled_disk(crew, hanging):
            own = asyncio.ensure_future(hanging.propose(b"own"))
            await crew.pass_time(2.0)
            assert crew.leader is hanging, "a slow sync is no reason"
            await crew.pass_time(4.0)
            assert crew.leader is not hanging
            term = crew.leader.term
            own.cancel()
            await crew.pass_time(10.0)
            assert await follower.propose(b"later") == 2
        await crew.pass_time(1.0)
        assert crew.machines[hanging.member_id].lines == [b"own", b"later"]
        assert crew.leader.term == term


async def test_a_learner_that_is_behind_gets_no_vote_during_an_election() -> None:
    """Only a leader knows how far it has come."""
    async with MemberGroup(3) as crew:
        follower = crew.follower()
        learner = await crew.leader.add_member(["http://m9:1"], is_learner=True)
        await crew.settle()
        follower.peer_unreachable(follower.leader_id)
        assert follower.leader_id == 0
        requested = asyncio.ensure_future(follower.promote_member(learner.id))
        await crew.pass_time(3.0)
        assert [member.id for member in crew.leader.members() if member.is_learner] == [learner.id]
        with pytest.raises(EtcdError, match="no leader"):
            await requested
