"""Detects unreachable members within tenths of a second, before Raft's timeouts expire.

A member that is only busy counts as reachable, since its kernel still acknowledges TCP segments.
"""

from typing import Protocol

from etcd_raft.raft.core import Raft
from etcd_raft.raft.messages import NO_MEMBER
from etcd_raft.raft.quorum import VoteResult, vote_result

#: After this many ticks without a message from the leader, a follower probes the leader's host.
LEADER_PROBE_TICKS = 2
#: After this many ticks without a reachable quorum, a member counts as partitioned. A dropped connection has
#: reconnected by then.
PARTITION_TICKS = 3


class Reachability(Protocol):
    """The transport's view of which peers are reachable."""

    def is_lost(self, member: int) -> bool:
        """Returns whether the member's host sends no TCP ACKs. It also sends a probe, so call it again some ticks
        later.
        """

    def is_reached(self, member: int) -> bool:
        """Whether the member is connected, and its host acknowledges what was sent. Sends nothing itself."""


class FailureDetector:
    """Detects a lost leader or lost quorum. Call `tick` on each Raft tick, before the other methods."""

    def __init__(self, raft: Raft, reach: Reachability) -> None:
        self._raft = raft
        self._reach = reach
        #: Members that were reached at some time. Others may be about to start for the first time.
        self._met: set[int] = set()
        self._alone_ticks = 0

    def tick(self) -> None:
        follows = self._raft.leader not in (NO_MEMBER, self._raft.id)
        members, here = self._raft.configuration, self._raft.id
        others = members.voters - {here}
        reached = {member for member in others if self._reach.is_reached(member)}
        self._met |= reached
        votes = {here: True} | {member: member in reached or member not in self._met for member in others}
        reaches = vote_result(members.voters, votes) is VoteResult.WON  # at each tick, as it also notes who was reached
        self._alone_ticks = 0 if follows or reaches else self._alone_ticks + 1

    @property
    def lost_leader(self) -> int:
        """The leader's ID if its host is down, so that the election timeout can be skipped; otherwise NO_MEMBER."""
        raft = self._raft
        is_silent = raft.silence >= LEADER_PROBE_TICKS and raft.leader not in (NO_MEMBER, raft.id)
        return raft.leader if is_silent and self._reach.is_lost(raft.leader) else NO_MEMBER

    @property
    def is_cut_off(self) -> bool:
        """Whether neither this member nor a leader that it knows can reach a majority."""
        return self._alone_ticks >= PARTITION_TICKS
