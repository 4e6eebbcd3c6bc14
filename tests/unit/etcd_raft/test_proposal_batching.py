"""Several requests share an entry of the log, and each of them can be found again."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from etcd_raft.member.proposal_batching import ENTRY_BYTES, ProposalBatch, pack_entries, unpack_entry
from etcd_raft.raft.messages import EntryKind, LogEntry

MEMBER = 0xFEDCBA9876543210
REQUESTS = st.lists(st.tuples(st.integers(1, 2**64 - 1), st.binary(max_size=40)), max_size=12)


def found_in(entries: list[tuple[bytes, EntryKind]]) -> list[ProposalBatch]:
    return [unpack_entry(LogEntry(index, 1, data, kind)) for index, (data, kind) in enumerate(entries, 1)]


@given(REQUESTS)
def test_requests_come_out_as_they_went_in(waiting: list[tuple[int, bytes]]) -> None:
    unpacked = found_in(pack_entries(MEMBER, waiting))
    assert [pair for batch in unpacked for pair in zip(batch.requests, batch.datas, strict=True)] == waiting
    assert all(batch.member == MEMBER for batch in unpacked)
    assert len(unpacked) == bool(waiting), "small ones share one entry"


def test_entry_size_is_bounded() -> None:
    waiting = [(n, bytes(ENTRY_BYTES // 2)) for n in range(1, 6)]
    assert [len(batch.requests) for batch in found_in(pack_entries(MEMBER, waiting))] == [2, 2, 1]


def test_initial_term_entry_has_no_requests() -> None:
    assert unpack_entry(LogEntry(7, 2)).datas == []
