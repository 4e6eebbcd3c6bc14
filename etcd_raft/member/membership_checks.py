"""Checks of membership changes before they are proposed, with etcd's error messages.

`MemberRoster.check` runs when a change is applied. These checks use knowledge that is not replicated, such as which
members have started, and how much of the log a learner has.
"""

from collections.abc import Collection, Sequence

from component_base.rpc import Code
from etcd_raft.interfaces import EtcdError, Member, failed_precondition, unavailable_error
from etcd_raft.member import roster as roster_rules
from etcd_raft.member.replica import Replica
from etcd_raft.raft.quorum import quorum_size

NOT_ENOUGH_STARTED = "re-configuration failed due to not enough started members"
UNHEALTHY = "unhealthy cluster"
NOT_IN_SYNC = "can only promote a learner member which is in sync with leader"
#: A learner may become a voter when it has this share of the leader's log.
LEARNER_READY_FRACTION = 0.9


def to_etcd_error(error: Exception) -> EtcdError:
    """Converts an error from applying a membership change to the gRPC error that etcd clients expect."""
    text = str(error)
    if not text.startswith("etcdserver: "):
        return failed_precondition(text)
    code = Code.NOT_FOUND if text == roster_rules.NOT_FOUND else Code.FAILED_PRECONDITION
    return EtcdError(code, text)


def check_member_addition(members: Sequence[Member], is_learner: bool, reachable: Collection[int]) -> None:
    """Rejects a new voter unless the started voters, and the reachable ones, would still form a quorum.

    `reachable` has the IDs of the reachable members, including this one.
    """
    if is_learner:
        return
    voters = [member for member in members if not member.is_learner]
    started = sum(bool(member.name) for member in voters)
    if len(voters) == 1 and started == 1:
        return  # With one member, the majority is always lost until the new one starts.
    needed = (len(voters) + 1) // 2 + 1
    if started < needed:
        raise failed_precondition(NOT_ENOUGH_STARTED)
    if sum(member.id in reachable for member in voters) < needed:
        raise unavailable_error(UNHEALTHY)


def check_member_removal(members: Sequence[Member], member_id: int, reachable: Collection[int]) -> None:
    """Rejects a removal that would lose quorum. Reachability counts only if the removed member is up."""
    voters = [member for member in members if not member.is_learner]
    removed = next((member for member in voters if member.id == member_id), None)
    if removed is None or not removed.name:
        return  # Learners and members that never started do not count for a majority.
    remaining = [member for member in voters if member is not removed]
    if not remaining or sum(bool(member.name) for member in remaining) < quorum_size(remaining):
        raise failed_precondition(NOT_ENOUGH_STARTED)
    if member_id in reachable and sum(member.id in reachable for member in remaining) < quorum_size(remaining):
        raise unavailable_error(UNHEALTHY)


def check_learner_promotion(replica: Replica, member_id: int) -> None:
    """Rejects the promotion of a learner that has not caught up. Call it on the leader."""
    progress = replica.raft.progress.get(member_id)
    if (
        progress is not None
        and progress.is_learner
        and progress.match < replica.raft.log.committed * LEARNER_READY_FRACTION
    ):
        raise failed_precondition(NOT_IN_SYNC)
