"""The member in its event loop: responses, group commit, rejections with etcd's messages, membership, snapshots."""

from __future__ import annotations

import asyncio
import errno
import threading
from copy import deepcopy
from functools import partial

import pytest

from etcd_raft.interfaces import EtcdError
from etcd_raft.member.node import RaftNode
from etcd_raft.member.proposal_batching import pack_entries
from etcd_raft.member.snapshotting import SnapshotPolicy
from etcd_raft.member.wal_writer import MemberStoppedError
from etcd_raft.raft.messages import LogEntry, Message, MessageType
from etcd_raft.wal.snapshots import SnapshotWriter
from tests.unit.etcd_raft.members import MemberGroup, Wire


async def test_single_member_put_needs_one_fsync() -> None:
    async with MemberGroup(1) as crew:
        node = crew.leader
        before = crew.syncs[1]
        assert await node.propose(b"a") == 1
        assert crew.syncs[1] == before + 1
        await node.read_index()
        assert crew.syncs[1] == before + 1


async def test_single_member_applies_during_fsync_and_responds_after() -> None:
    async with MemberGroup(1) as crew:
        node, lines, seen = with_quick_disk(crew), crew.machines[1].lines, list[tuple[str, int, bool]]()
        requested = asyncio.ensure_future(node.propose(b"a"))
        crew.disks[1].before = lambda kind: seen.append((kind, len(lines), requested.done()))
        assert await requested == 1
        assert seen == [("write", 0, False), ("sync", 1, False), ("write", 1, False)]  # WAL, then watermark


async def test_unpersisted_write_is_never_visible() -> None:
    async with MemberGroup(1) as crew:
        node, hidden = with_quick_disk(crew), list[str]()

        def fail(kind: str) -> None:
            if kind == "sync":
                asyncio.get_running_loop().call_soon(hidden.append, "others had their turn")
                raise OSError(errno.EIO, "Input/output error")

        crew.disks[1].before = fail
        node.disconnect_clients = lambda: hidden.append("hidden")
        with pytest.raises(EtcdError):
            await node.propose(b"a")
        assert crew.machines[1].lines == [b"a"]
        assert hidden[0] == "hidden"
        with pytest.raises(MemberStoppedError):
            await crew.tasks[1]


def with_quick_disk(crew: MemberGroup) -> RaftNode:
    for _ in range(10):
        crew.leader._wal_writer.latency.observe(0.0, in_loop=True)
    return crew.leader


async def test_pending_proposals_share_fsync() -> None:
    async with MemberGroup(1) as crew:
        node, before = crew.leader, crew.syncs[1]
        responses = await asyncio.gather(*(node.propose(b"%d" % n) for n in range(500)))
        assert sorted(map(int, map(str, responses))) == list(range(1, 501))
        assert crew.syncs[1] - before <= 3


async def test_forwarded_proposals_share_append() -> None:
    async with MemberGroup(3) as crew:
        leader, followers = crew.leader, [node for node in crew.wires.nodes.values() if not node.is_leader]
        before = crew.syncs[leader.member_id]
        asking = [asyncio.ensure_future(node.propose(b"%d" % n)) for n in range(20) for node in followers]
        await crew.pass_time(0.5)
        await asyncio.gather(*asking)
        assert crew.syncs[leader.member_id] - before <= 4


async def test_proposals_during_batch_form_next_batch() -> None:
    async with MemberGroup(3) as crew:
        leader = crew.leader
        first = leader.raft_index
        asking = []
        for n in range(50):
            asking.append(asyncio.ensure_future(leader.propose(b"%d" % n)))
            await asyncio.sleep(0)
        await crew.pass_time(0.3)
        await asyncio.gather(*asking)
        assert crew.machines[leader.member_id].lines == [b"%d" % n for n in range(50)]
        assert leader.raft_index - first <= 20, "fifty requests in a few entries"


async def test_a_leader_whose_host_is_lost_is_replaced_before_a_whole_time_out() -> None:
    async with MemberGroup(3) as crew:
        lost = crew.leader
        crew.wires.cut = {lost.member_id}
        await crew.pass_time(0.8)
        assert crew.leader is not lost


async def test_a_leader_that_is_only_busy_keeps_the_lead(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Wire, "is_host_down", lambda self, member: False)
    monkeypatch.setattr(Wire, "is_reachable", lambda self, member: True)
    async with MemberGroup(3) as crew:
        busy = crew.leader
        crew.wires.cut = {busy.member_id}
        await crew.pass_time(0.8)
        crew.wires.cut = set()
        await crew.pass_time(1.0)
        assert crew.leader is busy


async def test_leader_without_quorum_rejects_immediately() -> None:
    """They may reach the others, which elect a new leader."""
    async with MemberGroup(3) as crew:
        alone = crew.leader
        crew.wires.cut = {alone.member_id}
        requested = [asyncio.ensure_future(alone.propose(b"x")), asyncio.ensure_future(alone.read_index())]
        await crew.pass_time(0.4)
        requested += [asyncio.ensure_future(alone.propose(b"y")), asyncio.ensure_future(alone.read_index())]
        await crew.pass_time(0.1)
        for request in requested:
            with pytest.raises(EtcdError, match="possibly due to connection lost"):
                await request
        assert not alone.is_leader
        crew.wires.cut = set()
        await crew.pass_time(3.0)
        assert await asyncio.gather(alone.read_index(), crew.pass_time(0.5))


async def test_requests_wait_for_members_that_start_for_the_first_time() -> None:
    async with MemberGroup(1) as crew:
        await crew.leader.add_member(("http://m2:1",))
        requested = asyncio.ensure_future(crew.leader.propose(b"x"))
        await crew.pass_time(0.9)
        assert not requested.done()
        requested.cancel()


async def test_a_lost_request_does_not_hold_up_those_behind_it() -> None:
    async with MemberGroup(3) as crew:
        follower = crew.follower()
        crew.wires.cut = {crew.leader.member_id}
        lost = asyncio.ensure_future(follower.propose(b"lost"))
        await crew.settle()
        crew.wires.cut = set()
        later = asyncio.ensure_future(follower.propose(b"later"))
        await crew.pass_time(0.5)
        assert later.done()
        assert later.result() == 1
        lost.cancel()


async def test_forwarded_proposal_survives_leader_transfer() -> None:
    async with MemberGroup(3) as crew:
        leader, asking = crew.leader, crew.follower()
        heir = next(n for n in crew.wires.nodes.values() if n not in (leader, asking))
        for is_reached in (False, True):
            # The chosen successor may hear of it late, or take over at once.
            crew.wires.cut = set() if is_reached else {heir.member_id}
            leader._raw.transfer_leader(heir.member_id)
            requested = asyncio.ensure_future(asking.propose(b"x"))
            await crew.pass_time(1.5)
            assert requested.done()
            await requested


async def test_stale_forwarded_proposal_is_dropped() -> None:
    """The client has been told that the request failed."""
    async with MemberGroup(3) as crew:
        leader, asking = crew.leader, crew.follower()
        crew.wires.cut = {m for m in (1, 2, 3) if m != leader.member_id}
        own = asyncio.ensure_future(leader.propose(b"own"))
        await crew.settle()
        late = [LogEntry(0, 0, data, kind) for data, kind in pack_entries(asking.member_id, [(1, b"late")])]
        leader.deliver([Message(MessageType.PROPOSE, leader.member_id, asking.member_id, entries=tuple(late))])
        await crew.pass_time(8.0)
        with pytest.raises(EtcdError, match="timed out"):
            await own
        # With the third member, `asking` could win the election without what is in the leader's log.
        crew.wires.cut = {1, 2, 3} - {leader.member_id, asking.member_id}
        await crew.pass_time(6.0)
        assert crew.machines[asking.member_id].lines == [b"own"]


async def test_lost_proposal_fails_after_new_election() -> None:
    """Before the time-out of a request has passed, since the client may retry at once."""
    async with MemberGroup(3) as crew:
        follower = crew.follower()
        crew.wires.cut = {crew.leader.member_id}
        lost = asyncio.ensure_future(follower.propose(b"lost"))
        await crew.pass_time(3.0)
        assert lost.done()
        with pytest.raises(EtcdError, match="possibly due to previous leader failure"):
            await lost
        later = asyncio.ensure_future(follower.propose(b"later"))
        await crew.pass_time(0.5)
        assert await later == 1


async def test_an_idle_member_leaves_the_disk_alone() -> None:
    async with MemberGroup(1) as crew:
        before = crew.disks[1].syncs
        await crew.pass_time(5.0)
        assert crew.disks[1].syncs == before


async def test_a_member_without_others_wakes_rarely_until_one_joins(monkeypatch: pytest.MonkeyPatch) -> None:
    async with MemberGroup(1) as crew:
        sleep, pauses = crew.clock.sleep, list[float]()

        async def noted(seconds: float) -> None:
            pauses.append(seconds)
            await sleep(seconds)

        monkeypatch.setattr(crew.clock, "sleep", noted)
        await crew.pass_time(5.0)
        assert set(pauses) == {0.5}
        await crew.leader.add_member(["http://m2:1"], is_learner=True)
        await crew.pass_time(0.5)  # the long pause ends
        pauses.clear()
        await crew.pass_time(1.0)
        assert set(pauses) == {0.1}


async def test_any_member_may_propose_and_read() -> None:
    async with MemberGroup(3) as crew:
        follower = crew.follower()
        proposal = asyncio.ensure_future(follower.propose(b"x"))
        await crew.pass_time(0.5)
        assert await proposal == 1
        read = asyncio.ensure_future(follower.read_index())
        await crew.pass_time(0.3)
        await read
        assert crew.machines[follower.member_id].lines == [b"x"]


async def test_reads_do_not_wait_for_writes_of_others() -> None:
    async with MemberGroup(1) as crew:
        node = crew.leader
        writing = [asyncio.ensure_future(node.propose(bytes(100))) for _ in range(50)]
        await asyncio.sleep(0)
        await node.read_index()
        await asyncio.gather(*writing)


async def test_timeout_without_quorum_matches_etcd() -> None:
    async with MemberGroup(3) as crew:
        leader = crew.leader
        crew.wires.cut = {m for m in (1, 2, 3) if m != leader.member_id}
        put = asyncio.ensure_future(leader.propose(b"x"))
        read = asyncio.ensure_future(leader.read_index())
        await crew.pass_time(8.0)
        for waiting in (put, read):
            with pytest.raises(EtcdError, match=r"^UNAVAILABLE: etcdserver: request timed out") as caught:
                await waiting
            assert caught.value.code == 14
        assert leader.leader_id == 0
        assert not leader.is_leader


async def test_oversized_request_is_rejected() -> None:
    async with MemberGroup(1) as crew:
        with pytest.raises(EtcdError, match="etcdserver: request is too large"):
            await crew.leader.propose(bytes(2 << 20))


async def test_a_restarted_member_applies_its_log_again() -> None:
    async with MemberGroup(1) as crew:
        for n in range(30):
            await crew.leader.propose(b"%d" % n)
        await crew.stop(1)
        node = crew.start(1)
        await crew.settle()
        await node.read_index()
        assert crew.machines[1].lines == [b"%d" % n for n in range(30)]
        assert await node.propose(b"more") == 31


async def test_names_and_client_urls_are_published_once() -> None:
    async with MemberGroup(3) as crew:
        await crew.pass_time(2.0)
        assert [(m.name, m.client_urls) for m in crew.leader.members()] == [
            (f"m{n}", (f"http://m{n}:2",)) for n in (1, 2, 3)
        ]
        index = crew.leader.raft_index
        await crew.pass_time(10.0)
        assert crew.leader.raft_index == index


async def test_snapshot_truncates_log() -> None:
    async with MemberGroup(1, SnapshotPolicy(entries=20)) as crew:
        for n in range(200):
            await crew.leader.propose(b"%d" % n)
            if n % 10 == 0:
                await crew.pass_time(0.2)
        await crew.pass_time(0.5)
        assert crew.leader._replica.snapshot_index > 100
        await crew.stop(1)
        node = crew.start(1)
        await crew.settle()
        await node.read_index()
        assert crew.machines[1].lines == [b"%d" % n for n in range(200)]


async def test_a_defragmentation_replaces_the_log_by_a_snapshot() -> None:
    async with MemberGroup(1) as crew:
        for _ in range(20):
            await crew.leader.propose(bytes(1000))
        assert crew.leader.stored_bytes > 20_000
        crew.machines[1].lines.clear()
        await crew.leader.write_snapshot()
        assert 0 < crew.leader.stored_bytes < 1000
        await crew.stop(1)
        node = crew.start(1)
        await crew.settle()
        assert 0 < node.stored_bytes < 1000, "a restart knows what is on the disk"


async def test_defragment_survives_client_disconnect() -> None:
    """Otherwise the event loop would write the log while the thread still writes the snapshot's marker."""
    async with MemberGroup(1) as crew:
        node, marking, may_go_on = with_quick_disk(crew), threading.Event(), threading.Event()

        def wait_on_the_thread(kind: str) -> None:
            if threading.current_thread().name.startswith("wal") and not marking.is_set():
                marking.set()
                assert may_go_on.wait(10)

        crew.disks[1].before = wait_on_the_thread
        requested = asyncio.ensure_future(node.write_snapshot())
        assert await asyncio.to_thread(marking.wait, 10)
        requested.cancel()
        await asyncio.sleep(0.01)
        put = asyncio.ensure_future(node.propose(b"a"))
        await asyncio.sleep(0.01)
        assert not put.done()
        may_go_on.set()
        assert await put
        await crew.settle()
        assert node._replica.snapshot_index
        await crew.stop(1)
        crew.start(1)
        await crew.settle()
        assert crew.machines[1].lines == [b"a"]


async def test_defragment_fails_on_full_disk() -> None:
    async with MemberGroup(1) as crew:

        def fail(kind: str) -> None:
            raise OSError(errno.ENOSPC, "No space left on device")

        crew.disks[1].before = fail
        with pytest.raises(EtcdError, match="No space left"):
            await crew.leader.write_snapshot()


async def test_followers_keep_the_log_since_one_of_them_may_lead_next() -> None:
    async with MemberGroup(3) as crew:
        for _ in range(20):
            await crew.leader.propose(bytes(10_000))
        await crew.pass_time(0.5)
        assert all(node._replica.raft.log.held_bytes > 200_000 for node in crew.wires.nodes.values())


async def test_after_a_restart_only_the_end_of_a_long_log_is_in_memory() -> None:
    async with MemberGroup(3) as crew:
        lines = [b"%d " % n * 500 for n in range(300)]
        for line in lines:
            await crew.leader.propose(line)
        await crew.pass_time(0.5)
        for member in (1, 2, 3):
            await crew.stop(member)
        for member in (1, 2, 3):
            log = crew.start(member)._replica.raft.log
            assert log.held_bytes < 200_000 < sum(map(len, lines))
            assert crew.machines[member].lines == lines[: len(crew.machines[member].lines)] != []
        await crew.pass_time(3.0)
        await crew.leader.propose(b"next")
        await crew.pass_time(0.5)
        assert all(machine.lines == [*lines, b"next"] for machine in crew.machines.values())


def _note(heard: list[tuple[int, bool, int]], member: int, leads: bool, term: int) -> None:
    heard.append((member, leads, term))


async def test_leadership_is_announced_with_everything_applied() -> None:
    async with MemberGroup(3) as crew:
        received: list[tuple[int, bool, int]] = []
        for node in crew.wires.nodes.values():
            node.on_leadership(partial(_note, received, node.member_id))
        old = crew.leader
        await crew.stop(old.member_id)
        await crew.pass_time(4.0)
        new = crew.leader
        assert received[-1] == (new.member_id, True, new.term)


async def test_a_member_is_added_as_learner_promoted_and_removed() -> None:
    async with MemberGroup(1) as crew:
        leader = crew.leader
        for n in range(20):
            await leader.propose(b"%d" % n)
        added = asyncio.ensure_future(leader.add_member(["http://m9:1"], is_learner=True))
        await crew.pass_time(0.3)
        learner = await added
        with pytest.raises(EtcdError, match="in sync with leader"):
            await leader.promote_member(learner.id)
        with pytest.raises(EtcdError, match="Peer URLs already exists"):
            await leader.add_member(["http://m9:1"], is_learner=False)
        crew.founders = []
        node = crew.start(learner.id, join=True)
        await crew.pass_time(2.0)
        assert node.is_learner
        assert crew.machines[learner.id].lines == crew.machines[1].lines
        promoted = asyncio.ensure_future(node.promote_member(learner.id))
        await crew.pass_time(1.0)
        await promoted
        assert node.member_id in {m.id for m in leader.members() if not m.is_learner}
        removed = asyncio.ensure_future(leader.remove_member(learner.id))
        await crew.pass_time(1.0)
        await removed
        assert [m.id for m in leader.members()] == [1]
        with pytest.raises(EtcdError, match="member not found") as caught:
            await leader.remove_member(learner.id)
        assert caught.value.code == 5


async def test_stale_data_directory_stops_member() -> None:
    """The leader knows how far the member had come, and would never send the missing entries again."""
    async with MemberGroup(3) as crew:
        old = crew.follower().member_id
        await crew.stop(old)
        copy = deepcopy(crew.disks[old])
        crew.start(old)
        await crew.pass_time(0.5)
        for _ in range(5):
            asking = asyncio.ensure_future(crew.leader.propose(b"more"))
            await crew.pass_time(0.3)
            await asking
        await crew.stop(old)
        crew.disks[old] = copy
        node = crew.start(old)
        await crew.pass_time(1.0)
        with pytest.raises(MemberStoppedError, match="an old copy of the data directory was put back") as caught:
            await crew.tasks[old]
        assert "member remove" in str(caught.value)
        assert node.has_failed
        with pytest.raises(EtcdError, match="lost a part of its log"):
            await node.propose(b"x")


async def test_removed_member_exits_with_error() -> None:
    async with MemberGroup(3) as crew:
        await crew.pass_time(2.0)
        leader = crew.leader
        task = crew.tasks[leader.member_id]
        gone = asyncio.ensure_future(leader.remove_member(leader.member_id))
        await crew.pass_time(1.0)
        await gone
        with pytest.raises(MemberStoppedError, match="has been removed"):
            await task
        crew.wires.nodes.pop(leader.member_id)
        await crew.pass_time(3.0)
        assert len(crew.leader.members()) == 2


async def test_while_a_member_is_down_only_that_one_can_be_replaced() -> None:
    """If two of three members respond, the cluster cannot afford a fourth that does not, nor the loss of one of the
    two.
    """
    async with MemberGroup(3) as crew:
        dead = crew.follower().member_id
        await crew.stop(dead)
        leader = crew.leader
        alive = next(m for m in (1, 2, 3) if m not in (dead, leader.member_id))
        for refused in (leader.add_member(["http://m9:1"]), leader.remove_member(alive)):
            with pytest.raises(EtcdError, match="unhealthy cluster"):
                await refused
        for accepted in (leader.remove_member(dead), leader.add_member(["http://m9:1"])):
            change = asyncio.ensure_future(accepted)
            await crew.pass_time(0.5)
            await change
        assert len(leader.members()) == 3


async def test_removing_a_started_member_must_leave_a_majority() -> None:
    async with MemberGroup(1) as crew:
        await crew.pass_time(1.0)
        with pytest.raises(EtcdError, match="not enough started members"):
            await crew.leader.remove_member(1)


async def test_a_disk_that_fails_stops_the_member() -> None:
    async with MemberGroup(1) as crew:
        node, task = crew.leader, crew.tasks[1]

        def fail(kind: str) -> None:
            raise OSError(5, "input/output error")

        crew.disks[1].before = fail
        with pytest.raises(EtcdError, match="write-ahead log failed"):
            await node.propose(b"x")
        with pytest.raises(MemberStoppedError, match="cannot write the log"):
            await task
        assert node.has_failed
        with pytest.raises(EtcdError):
            await node.propose(b"y")


async def test_requests_fail_at_once_when_the_log_fails_during_a_slow_snapshot(monkeypatch: pytest.MonkeyPatch) -> None:
    """The member exits only when the snapshot's thread has ended. Until then it must not count as healthy."""
    async with MemberGroup(1) as crew:
        node, writing, may_go_on = crew.leader, threading.Event(), threading.Event()

        def write_slowly(*_: object) -> None:
            writing.set()
            may_go_on.wait(30)

        def fail(kind: str) -> None:
            raise OSError(errno.EIO, "Input/output error")

        monkeypatch.setattr(SnapshotWriter, "write", write_slowly)
        await node.propose(b"a")
        snapshot = asyncio.ensure_future(node.write_snapshot())
        assert await asyncio.to_thread(writing.wait, 10)
        crew.disks[1].before = fail
        try:
            with pytest.raises(EtcdError, match="write-ahead log failed"):
                await asyncio.wait_for(node.propose(b"b"), 10)
            with pytest.raises(EtcdError, match="write-ahead log failed"):
                await node.read_index()
            assert node.has_failed
            assert not crew.tasks[1].done()
        finally:
            crew.disks[1].before = None
            may_go_on.set()
            stopped, _ = await asyncio.gather(crew.tasks[1], snapshot, return_exceptions=True)
        assert isinstance(stopped, MemberStoppedError)


async def test_the_lead_is_handed_over_before_a_planned_stop() -> None:
    async with MemberGroup(3) as crew:
        old = crew.leader
        handing = asyncio.ensure_future(old.transfer_leadership_before_stop())
        await crew.pass_time(0.5)
        await handing
        assert crew.leader is not old
        with pytest.raises(EtcdError, match="not leader"):
            await old.transfer_leader(old.member_id)


async def test_responds_to_member_added_during_downtime() -> None:
    """Found by simulation: the leader could not learn where the logs of returning members ended."""
    async with MemberGroup(3) as crew:
        node = crew.follower()
        node.add_unknown_peer(99, ("http://m99:1",))
        assert [m.id for m in node._transport.peers if m.peer_urls == ("http://m99:1",)] == [99]  # type: ignore[attr-defined]
        node.add_unknown_peer(node.leader_id, ("http://elsewhere:1",))
        assert all(m.peer_urls != ("http://elsewhere:1",) for m in node._transport.peers)  # type: ignore[attr-defined]


class Requester:
    """A `Waiter` that records its result."""

    def __init__(self) -> None:
        self.has_left = False
        self.told: list[object] = []

    def cancelled(self) -> bool:
        return self.has_left

    def on_applied(self, result: object) -> None:
        self.told.append(result)

    def on_failed(self, error: EtcdError) -> None:
        self.told.append(error.message)


async def test_proposal_callback_runs_once() -> None:
    async with MemberGroup(1) as crew:
        asker, gone = Requester(), Requester()
        gone.has_left = True
        crew.leader.propose_nowait(b"dropped", gone)
        crew.leader.propose_nowait(b"kept", asker)
        await crew.leader.propose(b"behind them")
        assert asker.told == [1], "what nobody waits for any more was not proposed"
        assert gone.told == []
        assert crew.leader.pending_proposals == 0


async def test_a_proposal_without_a_task_times_out(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Wire, "is_reachable", lambda self, member: True)  # the hosts are there, their members hang
    async with MemberGroup(3) as crew:
        node = crew.leader
        for other in [member for member in crew.wires.nodes if member != node.member_id]:
            await crew.stop(other)
        asker, gone = Requester(), Requester()
        node.propose_nowait(b"never", asker)
        node.propose_nowait(b"never", gone)
        gone.has_left = True
        await crew.pass_time(20.0)
        assert asker.told == ["etcdserver: request timed out"]
        assert gone.told == []
        assert node.pending_proposals == 0
        with pytest.raises(EtcdError, match="too large"):
            node.propose_nowait(bytes(2_000_000), asker)
