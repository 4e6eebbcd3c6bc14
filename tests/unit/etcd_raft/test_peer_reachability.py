"""Which members a member still reaches."""

from __future__ import annotations

import random

from etcd_raft.member.failure_detector import FailureDetector
from etcd_raft.raft.core import RaftConfig
from etcd_raft.raft.membership import MembershipConfig
from etcd_raft.raft.messages import Message, MessageType, SnapshotMeta
from etcd_raft.raft.rawnode import RawNode


class Network:
    is_up = True

    def is_host_down(self, member: int) -> bool:
        return not self.is_up

    def is_reachable(self, member: int) -> bool:
        return self.is_up


def test_a_member_that_joined_a_running_cluster_notices_that_it_is_alone() -> None:
    network = Network()
    member = RawNode(RaftConfig(3), random.Random(1), SnapshotMeta(1, 1, MembershipConfig()))
    contact = FailureDetector(member, network)
    contact.tick()
    member.configuration = MembershipConfig(frozenset({1, 2, 3}))  # as the leader's log says
    member.step(Message(MessageType.HEARTBEAT, 3, 1, 1))
    contact.tick()
    network.is_up = False
    assert contact.lost_leader == 0, "it has just been heard"
    for _ in range(40):
        member.tick()
        contact.tick()
        if leader := contact.lost_leader:
            member.report_unreachable(leader)
    assert contact.is_partitioned
    network.is_up = True
    contact.tick()
    assert not contact.is_partitioned
