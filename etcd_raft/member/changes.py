"""Checks of membership changes before they are proposed, with etcd's error messages.

`MemberRoster.check` runs when a change is applied. These checks use knowledge that is not replicated, such as which
members have started, and how much of the log a learner has.
"""

from collections.abc import Collection, Sequence

from component_base.rpc import Code
from etcd_raft.interfaces import EtcdError, Member, precondition, unavailable
from etcd_raft.member import roster as words_of
from etcd_raft.member.replica import Replica
from etcd_raft.raft.quorum import quorum_size

NOT_ENOUGH_STARTED = "re-configuration failed due to not enough started members"
UNHEALTHY = "unhealthy cluster"
NOT_IN_SYNC = "can only promote a learner member which is in sync with leader"
#: A learner may become a voter when it has this share of the leader's log.
READY_SHARE = 0.9


def to_etcd_error(problem: Exception) -> EtcdError:
    """The client's error for a check that failed when the change was applied."""
    text = str(problem)
    if not text.startswith("etcdserver: "):
        return precondition(text)
    code = Code.NOT_FOUND if text == words_of.NOT_FOUND else Code.FAILED_PRECONDITION
    return EtcdError(code, text)


def check_add(members: Sequence[Member], is_learner: bool, answering: Collection[int]) -> None:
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
        raise precondition(NOT_ENOUGH_STARTED)
    if sum(member.id in answering for member in voters) < needed:
        raise unavailable(UNHEALTHY)


def check_remove(members: Sequence[Member], member_id: int, answering: Collection[int]) -> None:
    """Rejects a removal that would lose quorum. Reachability counts only if the removed member is up."""
    voters = [member for member in members if not member.is_learner]
    gone = next((member for member in voters if member.id == member_id), None)
    if gone is None or not gone.name:
        return  # Learners and members that never started do not count for a majority.
    left = [member for member in voters if member is not gone]
    if not left or sum(bool(member.name) for member in left) < quorum_size(left):
        raise precondition(NOT_ENOUGH_STARTED)
    if member_id in answering and sum(member.id in answering for member in left) < quorum_size(left):
        raise unavailable(UNHEALTHY)


def check_promote(replica: Replica, member_id: int) -> None:
    """Rejects the promotion of a learner that has not caught up. Call it on the leader."""
    progress = replica.raw.progress.get(member_id)
    if progress is not None and progress.is_learner and progress.match < replica.raw.log.committed * READY_SHARE:
        raise precondition(NOT_IN_SYNC)
