"""Conditions that must hold at every moment of every run (thesis figure 3.2), and the promises to clients."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from etcd_raft.member.replica import Replica
from etcd_raft.raft.messages import LogEntry, Message, MessageType, Role


class Invariants:
    def __init__(self) -> None:
        self._leaders: dict[int, int] = {}
        self._votes: dict[tuple[int, int], int] = {}
        #: By index: the term and data of the entry applied first, and a term by which it was committed.
        self._history: dict[int, tuple[int, bytes, int]] = {}
        self._last: dict[int, tuple[int, int]] = {}
        self.promised: dict[bytes, int] = {}
        self.highest_acknowledged = 0
        self.reads_answered = 0

    def booted(self, member: int, replica: Replica) -> None:
        raft = replica.raft
        self._last[member] = (raft.term, 0)

    def sent(self, message: Message) -> None:
        """Election safety at its root: a member grants one vote in each term."""
        if message.kind is MessageType.VOTE_RESPONSE and not message.reject:
            before = self._votes.setdefault((message.term, message.sender), message.to)
            assert before == message.to, f"m{message.sender} voted twice in term {message.term}"
        elif message.kind is MessageType.VOTE:
            before = self._votes.setdefault((message.term, message.sender), message.sender)
            assert before == message.sender, f"m{message.sender} voted for another and then for itself"

    def applied(self, member: int, term: int, entries: Iterable[LogEntry]) -> None:
        """State machine safety: all members apply the same entry at the same index, in every life."""
        for entry in entries:
            known = self._history.setdefault(entry.index, (entry.term, entry.data, term))
            assert known[:2] == (entry.term, entry.data), f"m{member} applies another entry {entry.index}"

    def acknowledged(self, data: bytes, index: int) -> None:
        self.promised[data] = index
        self.highest_acknowledged = max(self.highest_acknowledged, index)

    def read(self, index: int, acknowledged_before: int) -> None:
        """Linearizability: a read sees all writes that were acknowledged before it was requested."""
        assert index >= acknowledged_before, f"a read at {index} misses an acknowledged write at {acknowledged_before}"
        self.reads_answered += 1

    def check(self, now: float, replicas: Mapping[int, Replica]) -> None:
        for member, replica in replicas.items():
            raft, log = replica.raft, replica.raft.log
            term, committed = self._last[member]
            assert raft.term >= term, "terms only grow"
            assert log.committed >= committed, "what is committed stays committed"
            self._last[member] = (raft.term, log.committed)
            assert log.applied <= log.committed <= log.last_index
            assert log.stable <= log.last_index
            if raft.role is Role.LEADER:
                self._check_leader(member, replica)

    def _check_leader(self, member: int, replica: Replica) -> None:
        raft, log = replica.raft, replica.raft.log
        if self._leaders.setdefault(raft.term, member) != member:
            raise AssertionError(f"two leaders in term {raft.term}: m{self._leaders[raft.term]} and m{member}")
        # Leader completeness. Checking the newest entries is enough, since log matching covers earlier ones.
        for index in (max(self._history, default=0), self.highest_acknowledged):
            if index < log.first:
                continue
            term, _, committed_by = self._history[index]
            if raft.term > committed_by:
                assert log.term(index) == term, f"leader m{member} of term {raft.term} lacks entry {index}"

    def check_agreement(self, lines: Mapping[int, list[bytes]]) -> None:
        """At rest, all members have the same state with every acknowledged write."""
        first, *others = lines.values()
        assert all(other == first for other in others), {m: len(value) for m, value in lines.items()}
        held = set(first)
        lost = [data for data in self.promised if data not in held]
        assert not lost, f"{len(lost)} acknowledged writes are lost, first {lost[0]!r}"
