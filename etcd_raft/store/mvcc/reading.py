"""Serves range requests: selects the records and encodes the response."""

import heapq
from collections.abc import Callable, Iterator, Sequence
from itertools import islice, repeat
from typing import Any, Final, NamedTuple

from component_base.varints import varint_field
from etcd_raft.store.mvcc.keyspace import Keyspace, in_range, range_bounds
from etcd_raft.store.mvcc.record import KeyRecord
from etcd_raft.store.mvcc.wire import decode_kv, encode_kv
from etcd_raft.store.rpc_errors import etcd_error
from skiff_pb.etcd import rpc_pb2

_NO_ORDER: Final = rpc_pb2.RangeRequest.NONE
_DESCEND: Final = rpc_pb2.RangeRequest.DESCEND
_BY_KEY: Final = rpc_pb2.RangeRequest.KEY
_SORT_KEYS: dict[int, Callable[[KeyRecord], Any]] = {
    rpc_pb2.RangeRequest.KEY: lambda record: record.key,
    rpc_pb2.RangeRequest.VERSION: lambda record: record.version,
    rpc_pb2.RangeRequest.CREATE: lambda record: record.create,
    rpc_pb2.RangeRequest.MOD: lambda record: record.mod,
    rpc_pb2.RangeRequest.VALUE: lambda record: decode_kv(record.field).value,
}
_SORT_ORDERS: Final = frozenset(rpc_pb2.RangeRequest.SortOrder.values())


def check_range(request: rpc_pb2.RangeRequest) -> None:
    """Validates the key and sort options of a range request. Raises EtcdError."""
    if not request.key:
        raise etcd_error("key is not provided")
    if request.sort_target not in _SORT_KEYS or request.sort_order not in _SORT_ORDERS:
        raise etcd_error("invalid sort option")


def check_revision(keyspace: Keyspace, revision: int) -> None:
    if revision <= 0:
        return
    if revision > keyspace.revision:
        raise etcd_error("mvcc: required revision is a future revision")
    if revision < keyspace.compacted:
        raise etcd_error("mvcc: required revision has been compacted")


class RangeResult(NamedTuple):
    """The result of a range. Records never change, so they can be encoded later."""

    records: Sequence[KeyRecord]
    #: The encoded fields after the records: whether there are more, and their number.
    tail: bytes
    keys_only: bool = False

    def encode(self, first: int = 0, last: int | None = None) -> bytes:
        """The encoded records first…last-1."""
        records = self.records[first:last]
        if self.keys_only:
            return b"".join([encode_kv(r.key, b"", r.create, r.mod, r.version, r.lease) for r in records])
        return b"".join([record.field for record in records])


def range_body(keyspace: Keyspace, request: rpc_pb2.RangeRequest, uncommitted: list[KeyRecord] | None = None) -> bytes:
    """Executes an etcd range request and returns the encoded RangeResponse without its header.

    `uncommitted` holds earlier writes of the same transaction.
    """
    result = select_range(keyspace, request, uncommitted)
    return result.encode() + result.tail


def select_range(
    keyspace: Keyspace, request: rpc_pb2.RangeRequest, uncommitted: list[KeyRecord] | None = None
) -> RangeResult:
    keyspace.ranges += 1
    start = request.key
    end = range_bounds(request.range_end)
    revision = request.revision
    limit = max(0, request.limit)
    order = request.sort_order
    target = request.sort_target
    needs_sort = target != _BY_KEY or order == _DESCEND
    has_filters = bool(
        request.min_mod_revision
        or request.max_mod_revision
        or request.min_create_revision
        or request.max_create_revision
    )
    fetch_limit = 0 if needs_sort or has_filters else limit
    if limit and target != _BY_KEY and order == _NO_ORDER and not has_filters:
        fetch_limit = limit + 1  # as in etcd, a limited range without an order only sorts the first keys
    if revision <= 0 or (revision == keyspace.revision and not uncommitted):
        if request.count_only:
            first, last = keyspace.span(start, end)
            return RangeResult((), varint_field(b"\x20", last - first))
        records = keyspace.records(start, end, fetch_limit)
        if end is None or not fetch_limit or len(records) < fetch_limit:
            count = len(records)
        else:
            first, last = keyspace.span(start, end)
            count = last - first
    else:
        count, past = _range_at_revision(keyspace, start, end, revision, uncommitted or [])
        if request.count_only:
            return RangeResult((), varint_field(b"\x20", count))
        records = list(islice(past, min(fetch_limit or count, count)))  # `islice` rejects more than 63 bits
    if has_filters:
        records = [record for record in records if _matches_filters(record, request)]
    if needs_sort:
        records = sorted(records, key=_SORT_KEYS[target], reverse=order == _DESCEND)
    more = count > len(records) if fetch_limit else bool(limit) and len(records) > limit
    if limit and len(records) > limit:
        more = True
        records = records[:limit]
    return RangeResult(records, (b"\x18\x01" if more else b"") + varint_field(b"\x20", count), request.keys_only)


def _range_at_revision(
    keyspace: Keyspace, start: bytes, end: bytes | None, revision: int, uncommitted: list[KeyRecord]
) -> tuple[int, Iterator[KeyRecord]]:
    """Returns the number of records in a range at an older revision, and a lazy iterator over them."""
    if end is None:
        record = keyspace.get_at(start, revision)
        return (0, iter(())) if record is None else (1, iter((record,)))
    # Only creations and deletions change which keys there are. Most of a cluster's history are updates.
    later = keyspace.history(revision + 1, keyspace.revision) + uncommitted
    creates_and_deletes = [change for change in later if change.version <= 1 and in_range(change.key, start, end)]
    deleted = [change.key for change in creates_and_deletes if not change.version]
    first, last = keyspace.span(start, end)
    keys = heapq.merge(
        keyspace.sorted_keys.islice(first, last), sorted({key for key in deleted if key not in keyspace.live})
    )
    created = len(creates_and_deletes) - len(deleted)
    return last - first - created + len(deleted), filter(None, map(keyspace.get_at, keys, repeat(revision)))


def _matches_filters(record: KeyRecord, request: rpc_pb2.RangeRequest) -> bool:
    return (
        record.mod >= request.min_mod_revision
        and (not request.max_mod_revision or record.mod <= request.max_mod_revision)
        and record.create >= request.min_create_revision
        and (not request.max_create_revision or record.create <= request.max_create_revision)
    )
