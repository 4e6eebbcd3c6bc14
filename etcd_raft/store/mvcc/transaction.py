"""Executes writes and transactions. Everything is checked before the first change, so nothing must be undone."""

from collections.abc import Iterator
from typing import Final, TypeVar

from component_base.varints import number, sized
from etcd_raft.store.lease.table import LeaseTable
from etcd_raft.store.mvcc.keyspace import Keyspace, range_bounds
from etcd_raft.store.mvcc.reading import check_revision, range_body
from etcd_raft.store.mvcc.record import KeyRecord, Reply
from etcd_raft.store.mvcc.wire import as_field_3, decode_kv, key_of_plain, revision_header
from etcd_raft.store.rpc_errors import etcd_error
from skiff_pb.etcd import rpc_pb2

_EQUAL: Final = rpc_pb2.Compare.EQUAL
_GREATER: Final = rpc_pb2.Compare.GREATER
_LESS: Final = rpc_pb2.Compare.LESS
_NOT_EQUAL: Final = rpc_pb2.Compare.NOT_EQUAL
_VERSION: Final = rpc_pb2.Compare.VERSION
_CREATE: Final = rpc_pb2.Compare.CREATE
_MOD: Final = rpc_pb2.Compare.MOD
_VALUE: Final = rpc_pb2.Compare.VALUE
_LEASE: Final = rpc_pb2.Compare.LEASE

T = TypeVar("T", int, bytes)


class WriteTxn:
    """One transaction: its operations change the key space at once, and `finish` commits them as one revision."""

    __slots__ = ("_leases", "_space", "changes", "revision")

    def __init__(self, space: Keyspace, leases: LeaseTable) -> None:
        self._space = space
        self._leases = leases
        self.changes: list[KeyRecord] = []
        self.revision = space.revision + 1

    def finish(self) -> int:
        """Returns the store's new revision."""
        if self.changes:
            self._space.commit(self.changes)
        return self._space.revision

    @property
    def seen_revision(self) -> int:
        return self.revision if self.changes else self.revision - 1

    def put(self, request: rpc_pb2.PutRequest) -> bytes:
        key, value, lease = request.key, request.value, request.lease
        if request.ignore_value or request.ignore_lease:
            present = self._space.live[key]
            if request.ignore_value:
                value = decode_kv(present.field).value
            if request.ignore_lease:
                lease = present.lease
        record, old = self._space.put(key, value, lease, self.revision)
        self.changes.append(record)
        before = old.lease if old is not None else 0
        if before != lease:
            self._leases.move(record.key, before, lease)
        return old.field if request.prev_kv and old is not None else b""

    def delete_range(self, request: rpc_pb2.DeleteRangeRequest) -> bytes:
        records = self._space.records(request.key, range_bounds(request.range_end))
        self.delete(records)
        body = number(b"\x10", len(records))
        if request.prev_kv:
            body += b"".join([as_field_3(record.field) for record in records])
        return body

    def delete(self, records: list[KeyRecord]) -> None:
        for record in records:
            self.changes.append(self._space.delete(record, self.revision))
            if record.lease:
                self._leases.move(record.key, record.lease, 0)

    def run(self, request: rpc_pb2.TxnRequest, path: Iterator[bool], reads: bool) -> bytes:
        """Executes a transaction. `path` yields the comparison results for it and its nested transactions, in order."""
        succeeded = next(path)
        parts = [b"\x10\x01"] if succeeded else []
        for operation in request.success if succeeded else request.failure:
            parts.append(sized(b"\x1a", self._operation(operation, path, reads)))
        return b"".join(parts)

    def _operation(self, operation: rpc_pb2.RequestOp, path: Iterator[bool], reads: bool) -> bytes:
        kind = operation.WhichOneof("request")
        if kind == "request_put":
            body = self.put(operation.request_put)
            return sized(b"\x12", revision_header(self.seen_revision) + body)
        if kind == "request_range" and reads:
            body = range_body(self._space, operation.request_range, self.changes)
            return sized(b"\x0a", revision_header(self.seen_revision) + body)
        if kind == "request_delete_range":
            body = self.delete_range(operation.request_delete_range)
            return sized(b"\x1a", revision_header(self.seen_revision) + body)
        if kind == "request_txn":
            # As in etcd, the response of a nested transaction has an empty header.
            return sized(b"\x22", b"\x0a\x00" + self.run(operation.request_txn, path, reads))
        return b""


def put(space: Keyspace, leases: LeaseTable, request: rpc_pb2.PutRequest) -> Reply:
    _check_lease(leases, request)
    _check_present(space, request)
    write = WriteTxn(space, leases)
    body = write.put(request)
    return Reply(write.finish(), body)


def put_plain(space: Keyspace, leases: LeaseTable, request: bytes) -> Reply:
    """Applies a put with only a key and a value, the most common write. `request` includes its type byte."""
    record, old = space.put(key_of_plain(request), b"", 0, space.revision + 1, request)
    space.commit((record,))
    if old is not None and old.lease:
        leases.move(record.key, old.lease, 0)
    return Reply(record.mod, b"")


def delete_range(space: Keyspace, leases: LeaseTable, request: rpc_pb2.DeleteRangeRequest) -> Reply:
    write = WriteTxn(space, leases)
    body = write.delete_range(request)
    return Reply(write.finish(), body)


def transact(space: Keyspace, leases: LeaseTable, request: rpc_pb2.TxnRequest, reads: bool = True) -> Reply:
    """Evaluates and applies a transaction.

    Without `reads`, ranges are only validated: a response too large for memory must not crash all members for good.
    """
    path = list(_path(space, request))
    _check(space, leases, request, iter(path))
    write = WriteTxn(space, leases)
    body = write.run(request, iter(path), reads)
    return Reply(write.finish(), body)


def is_read_only(request: rpc_pb2.TxnRequest) -> bool:
    """Whether neither branch can change anything."""
    for operations in (request.success, request.failure):
        for operation in operations:
            kind = operation.WhichOneof("request")
            if kind in ("request_put", "request_delete_range"):
                return False
            if kind == "request_txn" and not is_read_only(operation.request_txn):
                return False
    return True


def has_puts(request: rpc_pb2.TxnRequest) -> bool:
    """Whether one of the branches may make the store grow."""
    return any(
        operation.HasField("request_put") or (operation.HasField("request_txn") and has_puts(operation.request_txn))
        for operations in (request.success, request.failure)
        for operation in operations
    )


def is_serializable(request: rpc_pb2.TxnRequest) -> bool:
    """Whether all reads accept this member's state, which may be older than the leader's; never with nested ones."""
    return all(
        operation.request_range.serializable
        for operations in (request.success, request.failure)
        for operation in operations
    )


def _path(space: Keyspace, request: rpc_pb2.TxnRequest) -> Iterator[bool]:
    """Evaluates all comparisons on the state before the outermost transaction."""
    succeeded = all(_holds(space, comparison) for comparison in request.compare)
    yield succeeded
    for operation in request.success if succeeded else request.failure:
        if operation.HasField("request_txn"):
            yield from _path(space, operation.request_txn)


def _check(space: Keyspace, leases: LeaseTable, request: rpc_pb2.TxnRequest, path: Iterator[bool]) -> None:
    for operation in request.success if next(path) else request.failure:
        kind = operation.WhichOneof("request")
        if kind == "request_put":
            _check_present(space, operation.request_put)
            _check_lease(leases, operation.request_put)
        elif kind == "request_range":
            revision = operation.request_range.revision
            # Elsewhere a negative revision means the present; within a transaction, etcd takes it for compacted.
            check_revision(space, 1 if revision < 0 else revision)
        elif kind == "request_txn":
            _check(space, leases, operation.request_txn, path)


def _check_lease(leases: LeaseTable, request: rpc_pb2.PutRequest) -> None:
    if request.lease and request.lease not in leases.leases:
        raise etcd_error("requested lease not found")


def _check_present(space: Keyspace, request: rpc_pb2.PutRequest) -> None:
    if (request.ignore_value or request.ignore_lease) and request.key not in space.live:
        raise etcd_error("key not found")


def _holds(space: Keyspace, comparison: rpc_pb2.Compare) -> bool:
    """A range without keys is compared like an absent key."""
    records = space.records(comparison.key, range_bounds(comparison.range_end))
    return all(_compare(comparison, record) for record in records) if records else _compare(comparison, None)


def _compare(comparison: rpc_pb2.Compare, record: KeyRecord | None) -> bool:
    target = comparison.target
    if target == _VALUE:
        return record is not None and _result(comparison.result, decode_kv(record.field).value, comparison.value)
    if target == _MOD:
        return _result(comparison.result, record.mod if record else 0, comparison.mod_revision)
    if target == _CREATE:
        return _result(comparison.result, record.create if record else 0, comparison.create_revision)
    if target == _VERSION:
        return _result(comparison.result, record.version if record else 0, comparison.version)
    if target == _LEASE:
        return _result(comparison.result, record.lease if record else 0, comparison.lease)
    return _result(comparison.result, 0, 0)


def _result(operator: int, have: T, want: T) -> bool:
    if operator == _EQUAL:
        return have == want
    if operator == _GREATER:
        return have > want
    if operator == _LESS:
        return have < want
    # As in etcd, an unknown operator always holds.
    return operator != _NOT_EQUAL or have != want
