"""What a leader does: heartbeats, replication, commitment, reads, transfer (thesis 3.5, 3.6.2, 3.10, 6.2, 6.4).

A leader commits an entry once a majority holds it durably *and* it is of the leader's own term. Its own copy counts
when the caller has persisted it, like anybody else's.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from etcd_raft.raft.messages import NO_MEMBER, EntryKind, Message, MessageType, ReadState, Role
from etcd_raft.raft.progress import ProgressState
from etcd_raft.raft.quorum import VoteResult, committed_index, vote_result

if TYPE_CHECKING:
    from etcd_raft.raft.core import Raft


def tick(raft: Raft) -> None:
    raft.election_elapsed += 1
    if raft.election_elapsed >= raft.config.election_ticks:
        raft.election_elapsed = 0
        raft.trim_log()
        if not _quorum_is_active(raft):
            raft.become_follower(raft.term, NO_MEMBER)
            return
        raft.transferee = NO_MEMBER  # a transfer that takes longer than an election time-out has failed
    broadcast_heartbeat(raft)


def _quorum_is_active(raft: Raft) -> bool:
    active = {raft.id: True}
    for member, progress in raft.progress.items():
        if member != raft.id:
            active[member] = progress.recently_active
            progress.recently_active = False
    return vote_result(raft.configuration.voters, active) is VoteResult.WON


# -- Replication


def broadcast_if_due(raft: Raft) -> None:
    """Sends the Raft leader's new entries and commit index to its followers in one broadcast, if one has become due
    since the last call.
    """
    if raft.is_broadcast_due:
        raft.is_broadcast_due = False
        broadcast_append(raft)


def broadcast_append(raft: Raft) -> None:
    """Sends each follower its missing entries and the commit index. A commit-only update needs no response."""
    log = raft.log
    for member in sorted(raft.progress):
        progress = raft.progress[member]
        if member == raft.id:
            continue
        if progress.state is ProgressState.REPLICATE and progress.next > log.last_index:
            last = log.last_index
            term = log.last_term
            notice = Message(
                MessageType.APPEND, member, raft.id, raft.term, term, last, (), log.committed, is_notice=True
            )
            raft.send(notice)
        else:
            send_append(raft, member, even_if_empty=True)


def broadcast_heartbeat(raft: Raft) -> None:
    context = raft.reads.newest_context()
    for member in sorted(raft.progress):
        if member != raft.id:
            commit = min(raft.progress[member].match, raft.log.committed)
            raft.send(Message(MessageType.HEARTBEAT, member, raft.id, raft.term, commit=commit, context=context))


def send_append(raft: Raft, to: int, even_if_empty: bool) -> bool:
    """Sends the entries that `to` lacks, or a snapshot if the log no longer has them; False if nothing was sent."""
    progress = raft.progress[to]
    log = raft.log
    if progress.is_paused():
        return False
    if not even_if_empty and progress.next > log.last_index:
        return False
    previous = progress.next - 1
    previous_term = log.term(previous)
    if previous_term is None:
        return _send_snapshot(raft, to)
    entries = log.slice(progress.next, log.last_index + 1, raft.config.max_append_bytes)
    raft.send(Message(MessageType.APPEND, to, raft.id, raft.term, previous_term, previous, entries, log.committed))
    progress.on_append_sent(entries[-1].index if entries else None, sum([len(entry.data) for entry in entries]))
    return True


def _send_snapshot(raft: Raft, to: int) -> bool:
    progress = raft.progress[to]
    if not progress.recently_active:
        return False
    if raft.log.has_gap or raft.wants_snapshot:
        raft.wants_snapshot = True
        return False
    snapshot = raft.log.snapshot
    assert snapshot.index > 0, "entries vanished without a snapshot"
    raft.send(Message(MessageType.SNAPSHOT, to, raft.id, raft.term, snapshot=snapshot))
    progress.become_snapshot(snapshot.index)
    return True


def commit_and_broadcast(raft: Raft) -> bool:
    """Advances the commit index as far as a majority allows; the next broadcast sends it. True if it has changed."""
    match = {member: progress.match for member, progress in raft.progress.items()}
    index = committed_index(raft.configuration.voters, match)
    # Entries of older terms are committed only along with one of ours (section 3.6.2, figure 3.7).
    if index <= raft.log.committed or raft.log.term(index) != raft.term:
        return False
    raft.log.commit_to(index)
    _release_waiting_reads(raft)
    raft.is_broadcast_due = True
    return True


def on_entries_persisted(raft: Raft) -> None:
    """The caller has persisted entries, so the leader's own copy now counts for the majority."""
    progress = raft.progress.get(raft.id)
    if progress is not None and progress.on_acknowledged(raft.log.stable) and progress.match > raft.log.committed:
        commit_and_broadcast(raft)


def handle_append_response(raft: Raft, message: Message) -> None:
    progress = raft.progress.get(message.sender)
    if progress is None:
        return
    progress.recently_active = True
    if message.reject:
        hint = message.reject_hint
        if message.log_term > 0:
            hint = raft.log.conflict_hint(hint, message.log_term)[0]
        if progress.on_rejected(message.index, hint):
            if progress.state is ProgressState.REPLICATE:
                progress.become_probe()
            send_append(raft, message.sender, even_if_empty=True)
        return
    was_paused = progress.is_paused()
    has_advanced = progress.on_acknowledged(message.index)
    if has_advanced or (progress.match == message.index and progress.state is ProgressState.PROBE):
        has_snapshot = progress.state is ProgressState.SNAPSHOT and progress.match + 1 >= raft.log.first
        if has_snapshot or progress.state is ProgressState.PROBE:
            progress.become_replicate()
        progress.free_inflight(message.index)
        has_committed = progress.match > raft.log.committed and commit_and_broadcast(raft)
        if not has_committed and was_paused:
            send_append(raft, message.sender, even_if_empty=True)
        while send_append(raft, message.sender, even_if_empty=False):
            pass  # sends several messages if the missing entries exceed the size of one
    if message.sender == raft.transferee and progress.match == raft.log.last_index:
        raft.send(Message(MessageType.TIMEOUT_NOW, message.sender, raft.id, raft.term))


def handle_heartbeat_response(raft: Raft, message: Message) -> None:
    progress = raft.progress.get(message.sender)
    if progress is None:
        return
    progress.recently_active = True
    progress.probe_sent = False
    if progress.inflight and progress.is_full():
        progress.free_oldest()  # allows one more append per heartbeat, in case all unanswered ones were lost
    if progress.match < raft.log.last_index or progress.state is ProgressState.PROBE:
        send_append(raft, message.sender, even_if_empty=True)
    if message.context:
        _confirm_read(raft, message.sender, message.context)


def report_snapshot(raft: Raft, to: int, arrived: bool) -> None:
    progress = raft.progress.get(to)
    if raft.role is not Role.LEADER or progress is None or progress.state is not ProgressState.SNAPSHOT:
        return
    if not arrived:
        progress.pending_snapshot = 0
    progress.become_probe()
    # Wait for the response to the snapshot, or for the next heartbeat, before probing again.
    progress.probe_sent = True


def report_unreachable(raft: Raft, to: int) -> None:
    progress = raft.progress.get(to)
    if raft.role is Role.LEADER and progress is not None and progress.state is ProgressState.REPLICATE:
        progress.become_probe()


# -- Proposals


def propose(raft: Raft, entries: Sequence[tuple[bytes, EntryKind]]) -> bool:
    if raft.transferee != NO_MEMBER:
        return False
    if any(kind is EntryKind.MEMBERSHIP for _, kind in entries):
        if len(entries) > 1 or raft.pending_change_index > raft.log.applied:
            return False  # only one change at a time (section 4.1), and only after the term's first commit
        if not raft.is_committed_in_term():
            return False
        raft.pending_change_index = raft.log.last_index + 1
    raft.append_as_leader(entries)
    raft.is_broadcast_due = True
    return True


# -- Reads


def read_index(raft: Raft, requester: int, context: bytes) -> None:
    if not raft.is_committed_in_term():
        raft.reads.waiting_for_commit.append((requester, context))
        return
    raft.reads.add(requester, context, raft.log.committed)
    if raft.configuration.voters == {raft.id}:
        _confirm_read(raft, raft.id, context)
    else:
        broadcast_heartbeat(raft)


def _release_waiting_reads(raft: Raft) -> None:
    waiting = raft.reads.waiting_for_commit
    raft.reads.waiting_for_commit = []
    for requester, context in waiting:
        read_index(raft, requester, context)


def _confirm_read(raft: Raft, member: int, context: bytes) -> None:
    confirmed = raft.reads.confirm(member, context)
    if not confirmed or vote_result(raft.configuration.voters, {**confirmed, raft.id: True}) is not VoteResult.WON:
        return
    for read in raft.reads.release(context):
        if read.requester == raft.id:
            raft.read_states.append(ReadState(read.index, read.context))
        else:
            kind = MessageType.READ_INDEX_RESPONSE
            raft.send(Message(kind, read.requester, raft.id, raft.term, index=read.index, context=read.context))


# -- Transfer of leadership


def transfer_leadership(raft: Raft, to: int) -> None:
    if to == raft.id or to not in raft.configuration.voters or raft.transferee == to:
        return
    raft.transferee = to
    raft.has_started_transfer = True
    raft.election_elapsed = 0
    if raft.progress[to].match == raft.log.last_index:
        raft.send(Message(MessageType.TIMEOUT_NOW, to, raft.id, raft.term))
    else:
        send_append(raft, to, even_if_empty=True)
