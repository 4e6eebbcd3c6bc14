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

    def is_host_down(self, member: int) -> bool:
        """Returns whether the member's host sends no TCP ACKs. It also sends a probe, so call it again some ticks
        later.
        """

    def is_reachable(self, member: int) -> bool:
        """Whether the member is connected, and its host acknowledges what was sent. Sends nothing itself."""


class FailureDetector:
    """Detects a lost leader or lost quorum. Call `tick` on each Raft tick, before the other methods."""

    def __init__(self, raft: Raft, reachability: Reachability) -> None:
        self._raft = raft
        self._reachability = reachability
        #: Members that were reached at some time. Others may be about to start for the first time.
        self._ever_reached: set[int] = set()
        self._isolated_ticks = 0

    def tick(self) -> None:
        has_other_leader = self._raft.leader not in (NO_MEMBER, self._raft.id)
        members = self._raft.configuration
        local_id = self._raft.id
        others = members.voters - {local_id}
        reachable = {member for member in others if self._reachability.is_reachable(member)}
        self._ever_reached |= reachable
        votes = {local_id: True} | {
            member: member in reachable or member not in self._ever_reached for member in others
        }
        has_quorum = (
            vote_result(members.voters, votes) is VoteResult.WON
        )  # at each tick, as it also notes who was reached
        self._isolated_ticks = 0 if has_other_leader or has_quorum else self._isolated_ticks + 1

    @property
    def lost_leader(self) -> int:
        """The leader's ID if its host is down, so that the election timeout can be skipped; otherwise NO_MEMBER."""
        raft = self._raft
        is_silent = raft.ticks_since_leader >= LEADER_PROBE_TICKS and raft.leader not in (NO_MEMBER, raft.id)
        return raft.leader if is_silent and self._reachability.is_host_down(raft.leader) else NO_MEMBER

    @property
    def is_partitioned(self) -> bool:
        """Whether neither this member nor a leader that it knows can reach a majority."""
        return self._isolated_ticks >= PARTITION_TICKS
