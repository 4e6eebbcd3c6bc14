"""Packs requests into log entries: requests that wait at the same time share one entry.

The costs of an entry, on the wire, on disk and in every member's log, are then paid only once. A single request becomes
an entry of kind NORMAL, several become one of kind BATCH. Both contain the id of the member that received the requests,
and their numbers, by which it finds the waiting callers.
"""

import struct
from collections.abc import Sequence

import msgspec

from etcd_raft.raft.messages import EntryKind, LogEntry

#: An entry of this size gets no more requests, so that what is sent or applied in one piece stays small.
ENTRY_BYTES = 256 << 10
_REQUEST_ID = struct.Struct("<QQ")


class ProposalBatch(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """Client requests that share one Raft log entry.

    `member` is the ID of the member that received them. `requests` holds their request numbers and `datas` their
    payloads, in the same order.
    """

    member: int
    requests: list[int]
    datas: list[bytes]


_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(ProposalBatch).decode


def pack_entries(member: int, pending: Sequence[tuple[int, bytes]]) -> list[tuple[bytes, EntryKind]]:
    """Packs a member's pending (request number, payload) pairs into Raft log entries, keeping their order.

    Returns (data, entry kind) pairs to propose.
    """
    entries: list[tuple[bytes, EntryKind]] = []
    start = 0
    size = 0
    for end, (_, data) in enumerate(pending, 1):
        size += len(data)
        if size >= ENTRY_BYTES or end == len(pending):
            entries.append(_pack_entry(member, pending[start:end]))
            start = end
            size = 0
    return entries


def _pack_entry(member: int, pending: Sequence[tuple[int, bytes]]) -> tuple[bytes, EntryKind]:
    if len(pending) == 1:
        request, data = pending[0]
        return _REQUEST_ID.pack(member, request) + data, EntryKind.NORMAL
    requests, datas = zip(*pending, strict=True)
    return _encode(ProposalBatch(member, list(requests), list(datas))), EntryKind.BATCH


def unpack_entry(entry: LogEntry) -> ProposalBatch:
    """Decodes the client requests in a NORMAL or BATCH Raft log entry. The empty entry that starts a term has none."""
    data = entry.data
    if entry.kind is EntryKind.BATCH:
        return _decode(data)
    if not data:
        return ProposalBatch(0, [], [])
    member, request = _REQUEST_ID.unpack_from(data)
    return ProposalBatch(member, [request], [data[_REQUEST_ID.size :]])
