"""Elections: requesting, granting and counting votes (thesis sections 3.4, 3.6.1, 9.6).

With PreVote, a member first asks whether a majority *would* vote for it, which changes no member's term. Only then does
it enter a new term and request real votes.
"""

from enum import Enum
from typing import TYPE_CHECKING

from etcd_raft.raft import leading
from etcd_raft.raft.messages import NO_MEMBER, EntryKind, Message, MessageType, Role
from etcd_raft.raft.quorum import VoteResult, vote_result

if TYPE_CHECKING:
    from etcd_raft.raft.core import Raft

#: Context of a vote request in a transfer of leadership: members grant it although they still hear the old leader.
TRANSFER = b"transfer"


class ElectionKind(Enum):
    """The kind of an election: pre-vote, normal, or leadership transfer."""

    PRE_VOTE = "pre-vote"
    VOTE = "vote"
    TRANSFER = "transfer"


def campaign(raft: "Raft", kind: ElectionKind) -> None:
    if any(entry.kind is EntryKind.MEMBERSHIP for entry in raft.log.unapplied()):
        return  # it would count votes for an outdated configuration
    if kind is ElectionKind.PRE_VOTE:
        raft.become_pre_candidate()
        request = MessageType.PRE_VOTE
        term = raft.term + 1
    else:
        raft.become_candidate()
        request = MessageType.VOTE
        term = raft.term
    if _record_vote(raft, raft.id, granted=True):
        return
    context = TRANSFER if kind is ElectionKind.TRANSFER else b""
    for voter in sorted(raft.configuration.voters):
        if voter != raft.id:
            last = raft.log.last_index
            last_term = raft.log.last_term
            raft.send(Message(request, voter, raft.id, term, last_term, last, context=context))


def _record_vote(raft: "Raft", voter: int, granted: bool) -> bool:
    """Counts a vote; returns True if the election is decided."""
    raft.votes.setdefault(voter, granted)
    result = vote_result(raft.configuration.voters, raft.votes)
    if result is VoteResult.PENDING:
        return False
    if result is VoteResult.LOST:
        raft.become_follower(raft.term, NO_MEMBER)
    elif raft.role is Role.PRE_CANDIDATE:
        campaign(raft, ElectionKind.VOTE)
    else:
        raft.become_leader()
        leading.broadcast_append(raft)
    return True


def handle_vote_response(raft: "Raft", message: Message) -> None:
    _record_vote(raft, message.sender, granted=not message.reject)


def handle_vote_request(raft: "Raft", message: Message) -> None:
    is_pre_vote = message.kind is MessageType.PRE_VOTE
    response = MessageType.PRE_VOTE_RESPONSE if is_pre_vote else MessageType.VOTE_RESPONSE
    can_vote = (
        raft.vote == message.sender
        or (raft.vote == NO_MEMBER and raft.leader == NO_MEMBER)
        or (is_pre_vote and message.term > raft.term)
    )
    if not can_vote or not raft.log.is_up_to_date(message.index, message.log_term):
        raft.send(Message(response, message.sender, raft.id, raft.term, reject=True))
        return
    if not is_pre_vote:
        raft.election_elapsed = 0
        raft.vote = message.sender
    # The response to a granted pre-vote carries the requested term, which this member has not entered.
    raft.send(Message(response, message.sender, raft.id, message.term))
