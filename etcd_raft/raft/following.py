"""What a follower does with its leader's messages (thesis sections 3.5, 5.3), and how it passes on client requests.

Candidates use the same handlers: a message of their own term from a leader tells them that the election is over.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from etcd_raft.raft import voting
from etcd_raft.raft.messages import NO_MEMBER, Message, MessageType, ReadState, Role

if TYPE_CHECKING:
    from etcd_raft.raft.core import Raft


def _acknowledge_leader(raft: Raft, message: Message) -> None:
    assert message.term == raft.term
    if raft.role is not Role.FOLLOWER:
        raft.become_follower(message.term, message.sender)
    assert raft.leader in (NO_MEMBER, message.sender), (
        f"two leaders in term {raft.term}: {raft.leader}, {message.sender}"
    )
    raft.election_elapsed = raft.ticks_since_leader = 0
    raft.leader = message.sender


def handle_append(raft: Raft, message: Message) -> None:
    _acknowledge_leader(raft, message)
    log = raft.log
    kind = MessageType.APPEND_RESPONSE
    if message.index < log.committed:
        raft.send(Message(kind, message.sender, raft.id, raft.term, index=log.committed))
        return
    matched = log.append_after(message.index, message.log_term, message.entries)
    if matched is not None:
        log.commit_to(min(message.commit, matched))
        if not message.is_notice:
            raft.send(Message(kind, message.sender, raft.id, raft.term, index=matched))
        return
    # The last index at which the logs can agree: the leader skips a whole divergent term at once (section 3.5).
    hint, hint_term = log.conflict_hint(message.index, message.log_term)
    raft.send(
        Message(kind, message.sender, raft.id, raft.term, hint_term or 0, message.index, reject=True, reject_hint=hint)
    )


def handle_heartbeat(raft: Raft, message: Message) -> None:
    _acknowledge_leader(raft, message)
    # The leader never sends a higher `commit` than was acknowledged: if the entry is missing, the disk has lost it.
    raft.log.commit_to(message.commit)
    raft.send(Message(MessageType.HEARTBEAT_RESPONSE, message.sender, raft.id, raft.term, context=message.context))


def handle_snapshot(raft: Raft, message: Message) -> None:
    _acknowledge_leader(raft, message)
    snapshot = message.snapshot
    assert snapshot is not None
    log = raft.log
    if snapshot.index > log.committed:
        if log.matches(snapshot.index, snapshot.term):
            log.commit_to(snapshot.index)
        else:
            log.restore(snapshot)
    raft.send(Message(MessageType.APPEND_RESPONSE, message.sender, raft.id, raft.term, index=log.committed))


def handle_timeout_now(raft: Raft, message: Message) -> None:
    if raft.is_promotable():
        voting.campaign(raft, voting.ElectionKind.TRANSFER)


def handle_read_response(raft: Raft, message: Message) -> None:
    raft.read_states.append(ReadState(message.index, message.context))


def forward_proposal(raft: Raft, message: Message) -> None:
    """Forwards a misdirected proposal to the leader, but never back to its sender, which could loop forever."""
    if raft.leader != NO_MEMBER and raft.leader != message.sender:
        raft.send(Message(MessageType.PROPOSE, raft.leader, raft.id, entries=message.entries))


def forward_transfer(raft: Raft, message: Message) -> None:
    if raft.leader != NO_MEMBER:
        raft.send(Message(MessageType.TRANSFER_LEADER, raft.leader, message.sender, raft.term))
