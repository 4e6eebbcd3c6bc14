"""ReadIndex (thesis 6.4): a read is served only after a majority has confirmed the leader since the read arrived."""

from __future__ import annotations

import pytest

from etcd_raft.member.reads import LeaderLease
from etcd_raft.raft.core import RaftConfig
from etcd_raft.raft.messages import Message, MessageType
from tests.unit.etcd_raft.network import Network, founded, trio


def test_a_lone_leader_confirms_its_reads_at_once() -> None:
    net = Network(founded(1, (1,)))
    net.elect(1)
    assert net.nodes[1].read_index(b"r")
    net.settle()
    assert [(r.index, r.context) for r in net.reads[1]] == [(net.nodes[1].log.committed, b"r")]


def test_reads_at_the_leader_and_at_a_follower() -> None:
    net = trio()
    net.elect(1)
    net.propose(1, b"x")
    for member in (1, 2):
        assert net.nodes[member].read_index(b"r%d" % member)
        net.settle()
        assert [r.index for r in net.reads[member]] == [net.nodes[1].log.committed]


def test_a_leader_cut_off_confirms_no_read() -> None:
    net = trio()
    net.elect(1)
    net.isolate(1)
    net.nodes[1].read_index(b"r")
    net.settle()
    assert net.reads[1] == []


def test_a_read_waits_for_the_terms_first_commit() -> None:
    net = trio()
    net.drop = lambda m: m.kind is MessageType.APPEND
    net.nodes[1].campaign()
    net.settle()
    net.nodes[1].read_index(b"r")
    net.settle()
    assert net.reads[1] == []
    net.heal()
    net.tick(3)
    assert [r.index for r in net.reads[1]] == [net.nodes[1].log.committed]


def test_no_leader_no_read() -> None:
    assert not trio().nodes[1].read_index(b"r")


def test_one_confirmation_releases_all_older_reads() -> None:
    net = trio()
    net.elect(1)
    net.drop = lambda m: m.kind is MessageType.HEARTBEAT
    for n in range(3):
        net.nodes[1].read_index(b"r%d" % n)
    net.settle()
    assert net.reads[1] == []
    net.heal()
    net.tick(1)
    assert [r.context for r in net.reads[1]] == [b"r0", b"r1", b"r2"]


def promising(member: int) -> RaftConfig:
    return RaftConfig(member_id=member, lease_reads=True)


def test_a_confirmed_round_is_a_lease_for_most_of_an_election_timeout() -> None:
    net = Network(*(founded(m, (1, 2, 3), config=promising(m)) for m in (1, 2, 3)))
    for node in net.nodes.values():
        node.ticks_since_leader = 10
    lease = LeaderLease(net.nodes[1], tick_seconds=0.1)
    lease.on_round_started(4.0)
    net.elect(1)
    lease.on_round_confirmed()
    assert not lease.is_valid(4.1), "it did not lead when it asked"
    lease.on_round_started(5.0)
    lease.on_round_confirmed()
    assert lease.is_valid(5.7)
    assert not lease.is_valid(5.8)
    net.drop = lambda message: message.kind is MessageType.TIMEOUT_NOW
    net.nodes[1].transfer_leader(2)
    net.tick(11)
    assert net.leader() == 1
    assert not lease.is_valid(5.7), "the word that lets the other lead at once may still arrive"


@pytest.mark.parametrize("kind", [MessageType.VOTE, MessageType.PRE_VOTE])
def test_no_vote_during_possible_leader_lease(kind: MessageType) -> None:
    """Also after a restart, and after the connection to the leader broke."""
    started = founded(2, (1, 2, 3), config=promising(2))
    net = Network(started)
    requested = Message(kind, 2, 3, term=9, log_term=1, index=1)

    def answers() -> list[bool]:
        started.step(requested)
        net.settle()
        return [
            message.reject
            for message in net.sent
            if message.kind in (MessageType.VOTE_RESPONSE, MessageType.PRE_VOTE_RESPONSE)
        ]

    started.report_unreachable(1)
    for _ in range(10):
        assert answers() == []
        started.tick()
    assert answers() == [False]


def test_bytes_on_their_way_to_a_follower_are_bounded() -> None:
    net = Network(*(founded(m, (1, 2, 3), config=RaftConfig(m, max_inflight_bytes=1000)) for m in (1, 2, 3)))
    net.elect(1)
    net.drop = lambda message: message.sender == 2
    before = net.count(MessageType.APPEND)
    for _ in range(50):
        net.propose(1, bytes(300))
    sent = [message for message in net.sent[before:] if message.kind is MessageType.APPEND and message.to == 2]
    assert sum(len(entry.data) for message in sent for entry in message.entries) == 1200
    net.heal()
    net.tick(5)
    assert len(net.data(2)) == 50
