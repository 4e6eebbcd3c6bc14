"""Executes writes and transactions. Everything is checked before the first change, so nothing must be undone."""

from collections.abc import Iterator
from typing import Final, TypeVar

from component_base.varints import bytes_field, varint_field
from etcd_raft.store.lease.table import LeaseTable
from etcd_raft.store.mvcc.keyspace import Keyspace, range_bounds
from etcd_raft.store.mvcc.reading import check_revision, range_body
from etcd_raft.store.mvcc.record import ApplyResult, KeyRecord
from etcd_raft.store.mvcc.wire import decode_kv, key_of_plain, retag_as_prev_kv, revision_header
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

    def __init__(self, keyspace: Keyspace, leases: LeaseTable) -> None:
        self._space = keyspace
        self._leases = leases
        self.changes: list[KeyRecord] = []
        self.revision = keyspace.revision + 1

    def finish(self) -> int:
        """Returns the store's new revision."""
        if self.changes:
            self._space.commit(self.changes)
        return self._space.revision

    @property
    def seen_revision(self) -> int:
        return self.revision if self.changes else self.revision - 1

    def put(self, request: rpc_pb2.PutRequest) -> bytes:
        key = request.key
        value = request.value
        lease = request.lease
        if request.ignore_value or request.ignore_lease:
            current = self._space.live[key]
            if request.ignore_value:
                value = decode_kv(current.field).value
            if request.ignore_lease:
                lease = current.lease
        record, old = self._space.put(key, value, lease, self.revision)
        self.changes.append(record)
        old_lease = old.lease if old is not None else 0
        if old_lease != lease:
            self._leases.reattach(record.key, old_lease, lease)
        return old.field if request.prev_kv and old is not None else b""

    def delete_range(self, request: rpc_pb2.DeleteRangeRequest) -> bytes:
        records = self._space.records(request.key, range_bounds(request.range_end))
        self.delete(records)
        body = varint_field(b"\x10", len(records))
        if request.prev_kv:
            body += b"".join([retag_as_prev_kv(record.field) for record in records])
        return body

    def delete(self, records: list[KeyRecord]) -> None:
        for record in records:
            self.changes.append(self._space.delete(record, self.revision))
            if record.lease:
                self._leases.reattach(record.key, record.lease, 0)

    def run(self, request: rpc_pb2.TxnRequest, path: Iterator[bool], reads: bool) -> bytes:
        """Executes a transaction. `path` yields the comparison results for it and its nested transactions, in order."""
        succeeded = next(path)
        parts = [b"\x10\x01"] if succeeded else []
        for operation in request.success if succeeded else request.failure:
            parts.append(bytes_field(b"\x1a", self._run_operation(operation, path, reads)))
        return b"".join(parts)

    def _run_operation(self, operation: rpc_pb2.RequestOp, path: Iterator[bool], reads: bool) -> bytes:
        kind = operation.WhichOneof("request")
        if kind == "request_put":
            body = self.put(operation.request_put)
            return bytes_field(b"\x12", revision_header(self.seen_revision) + body)
        if kind == "request_range" and reads:
            body = range_body(self._space, operation.request_range, self.changes)
            return bytes_field(b"\x0a", revision_header(self.seen_revision) + body)
        if kind == "request_delete_range":
            body = self.delete_range(operation.request_delete_range)
            return bytes_field(b"\x1a", revision_header(self.seen_revision) + body)
        if kind == "request_txn":
            # As in etcd, the response of a nested transaction has an empty header.
            return bytes_field(b"\x22", b"\x0a\x00" + self.run(operation.request_txn, path, reads))
        return b""


def put(keyspace: Keyspace, leases: LeaseTable, request: rpc_pb2.PutRequest) -> ApplyResult:
    _check_lease(leases, request)
    _check_present(keyspace, request)
    write = WriteTxn(keyspace, leases)
    body = write.put(request)
    return ApplyResult(write.finish(), body)


def put_plain(keyspace: Keyspace, leases: LeaseTable, request: bytes) -> ApplyResult:
    """Applies a put with only a key and a value, the most common write. `request` includes its type byte."""
    record, old = keyspace.put(key_of_plain(request), b"", 0, keyspace.revision + 1, request)
    keyspace.commit((record,))
    if old is not None and old.lease:
        leases.reattach(record.key, old.lease, 0)
    return ApplyResult(record.mod, b"")


def delete_range(keyspace: Keyspace, leases: LeaseTable, request: rpc_pb2.DeleteRangeRequest) -> ApplyResult:
    write = WriteTxn(keyspace, leases)
    body = write.delete_range(request)
    return ApplyResult(write.finish(), body)


def transact(keyspace: Keyspace, leases: LeaseTable, request: rpc_pb2.TxnRequest, reads: bool = True) -> ApplyResult:
    """Evaluates and applies a transaction.

    Without `reads`, ranges are only validated: a response too large for memory must not crash all members for good.
    """
    path = list(_evaluate_branches(keyspace, request))
    _check(keyspace, leases, request, iter(path))
    write = WriteTxn(keyspace, leases)
    body = write.run(request, iter(path), reads)
    return ApplyResult(write.finish(), body)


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
    """Returns whether an etcd transaction consists only of serializable reads, which may use a member's possibly stale
    state.

    False if it has nested transactions.
    """
    return all(
        operation.request_range.serializable
        for operations in (request.success, request.failure)
        for operation in operations
    )


def _evaluate_branches(keyspace: Keyspace, request: rpc_pb2.TxnRequest) -> Iterator[bool]:
    """Evaluates all comparisons on the state before the outermost transaction."""
    succeeded = all(_evaluate_comparison(keyspace, comparison) for comparison in request.compare)
    yield succeeded
    for operation in request.success if succeeded else request.failure:
        if operation.HasField("request_txn"):
            yield from _evaluate_branches(keyspace, operation.request_txn)


def _check(keyspace: Keyspace, leases: LeaseTable, request: rpc_pb2.TxnRequest, path: Iterator[bool]) -> None:
    for operation in request.success if next(path) else request.failure:
        kind = operation.WhichOneof("request")
        if kind == "request_put":
            _check_present(keyspace, operation.request_put)
            _check_lease(leases, operation.request_put)
        elif kind == "request_range":
            revision = operation.request_range.revision
            # Elsewhere a negative revision means the present; within a transaction, etcd takes it for compacted.
            check_revision(keyspace, 1 if revision < 0 else revision)
        elif kind == "request_txn":
            _check(keyspace, leases, operation.request_txn, path)


def _check_lease(leases: LeaseTable, request: rpc_pb2.PutRequest) -> None:
    if request.lease and request.lease not in leases.leases:
        raise etcd_error("requested lease not found")


def _check_present(keyspace: Keyspace, request: rpc_pb2.PutRequest) -> None:
    if (request.ignore_value or request.ignore_lease) and request.key not in keyspace.live:
        raise etcd_error("key not found")


def _evaluate_comparison(keyspace: Keyspace, comparison: rpc_pb2.Compare) -> bool:
    """A range without keys is compared like an absent key."""
    records = keyspace.records(comparison.key, range_bounds(comparison.range_end))
    return all(_compare(comparison, record) for record in records) if records else _compare(comparison, None)


def _compare(comparison: rpc_pb2.Compare, record: KeyRecord | None) -> bool:
    target = comparison.target
    if target == _VALUE:
        return record is not None and _apply_operator(
            comparison.result, decode_kv(record.field).value, comparison.value
        )
    if target == _MOD:
        return _apply_operator(comparison.result, record.mod if record else 0, comparison.mod_revision)
    if target == _CREATE:
        return _apply_operator(comparison.result, record.create if record else 0, comparison.create_revision)
    if target == _VERSION:
        return _apply_operator(comparison.result, record.version if record else 0, comparison.version)
    if target == _LEASE:
        return _apply_operator(comparison.result, record.lease if record else 0, comparison.lease)
    return _apply_operator(comparison.result, 0, 0)


def _apply_operator(operator: int, actual: T, expected: T) -> bool:
    if operator == _EQUAL:
        return actual == expected
    if operator == _GREATER:
        return actual > expected
    if operator == _LESS:
        return actual < expected
    # As in etcd, an unknown operator always holds.
    return operator != _NOT_EQUAL or actual != expected
