"""The KV service: ranges, writes, transactions, compaction."""

from collections.abc import AsyncIterator, Iterable

from google.protobuf.message import DecodeError

from component_base.rpc import CallContext, Code, DirectCall, RpcError
from component_base.time_slicing import next_time_slice
from etcd_raft.front.server.backend import ServiceBackend, check_member, prune_compacted_history, unary
from etcd_raft.store import requests
from etcd_raft.store.auth.accounts import READ
from etcd_raft.store.auth.permission_checks import check_txn as check_txn_access
from etcd_raft.store.mvcc import swap
from etcd_raft.store.mvcc.keyspace import in_range, range_bounds
from etcd_raft.store.mvcc.reading import RangeResult, check_range, check_revision, range_body, select_range
from etcd_raft.store.mvcc.transaction import has_puts, is_read_only, is_serializable, transact
from etcd_raft.store.mvcc.wire import plain_key
from etcd_raft.store.rpc_errors import etcd_error
from skiff_pb.etcd import rpc_pb2

#: Keys in one message of RangeStream.
_STREAM_KEYS = 500
#: Records of a range that are encoded without a pause.
_SLICE_RECORDS = 1000


class KvService:
    """etcd's KV gRPC service: Range, Put, DeleteRange, Txn and Compact."""

    def __init__(self, backend: ServiceBackend) -> None:
        self.backend = backend

    @unary
    async def range(self, request: rpc_pb2.RangeRequest, context: CallContext) -> bytes:
        check_range(request)
        if not request.serializable:
            await self.backend.node.read_index()
        store = self.backend.store
        store.accounts.check(self.backend.caller(context), request.key, request.range_end, READ)
        check_revision(store.keyspace, request.revision)
        return await _encode_range(self.backend.header(), select_range(store.keyspace, request))

    async def range_stream(
        self, request: rpc_pb2.RangeRequest, context: CallContext
    ) -> AsyncIterator[rpc_pb2.RangeStreamResponse]:
        """Implements etcd's RangeStream: yields the keys of a range in several messages, all read at one revision.

        The last message has the total count.
        """
        await check_member(self.backend, request, context)
        check_range(request)
        if request.sort_target != rpc_pb2.RangeRequest.KEY or request.sort_order == rpc_pb2.RangeRequest.DESCEND:
            raise RpcError(Code.UNIMPLEMENTED, "RangeStream does not support custom sort orders")
        if not request.serializable:
            await self.backend.node.read_index()
        self.backend.store.accounts.check(self.backend.caller(context), request.key, request.range_end, READ)
        page = rpc_pb2.RangeRequest()
        page.CopyFrom(request)
        page.revision = request.revision or self.backend.store.keyspace.revision
        remaining = request.limit
        while True:
            page.limit = min(remaining, _STREAM_KEYS) if remaining else _STREAM_KEYS
            keyspace = self.backend.store.keyspace
            check_revision(keyspace, page.revision)
            response = rpc_pb2.RangeResponse.FromString(self.backend.header() + range_body(keyspace, page))
            remaining -= len(response.kvs) if remaining else 0
            is_last = not response.more or (request.limit and not remaining)
            yield rpc_pb2.RangeStreamResponse(range_response=response)
            if is_last:
                return
            page.key = response.kvs[-1].key + b"\0"

    @unary
    async def put(self, request: rpc_pb2.PutRequest, context: CallContext) -> bytes:
        _check_put(request)
        await self.backend.enforce_quota(len(request.key) + len(request.value))
        return await self.backend.propose_and_encode(request, context)

    def begin_put(self, message: bytes, call: DirectCall) -> bool:
        """Tries the fast path for an etcd Put that has only a key and a value.

        Returns False if the regular `put` handler must serve it.
        """
        request = requests.PLAIN_PUT + message
        if not plain_key(request) or not self.backend.can_use_fast_path(len(message)):
            return False
        self.backend.propose_direct(request, call)
        return True

    @unary
    async def delete_range(self, request: rpc_pb2.DeleteRangeRequest, context: CallContext) -> bytes:
        if not request.key:
            raise etcd_error("key is not provided")
        return await self.backend.propose_and_encode(request, context)

    @unary
    async def txn(self, request: rpc_pb2.TxnRequest, context: CallContext) -> bytes:
        self._check_txn(request)
        if is_read_only(request):
            if not is_serializable(request):
                await self.backend.node.read_index()
            store = self.backend.store
            if store.accounts.is_enabled:
                check_txn_access(store.accounts, store.leases, self.backend.caller(context), request)
            reply = transact(store.keyspace, store.leases, request)
            return self.backend.header(reply.revision) + reply.body
        if has_puts(request):
            await self.backend.enforce_quota(request.ByteSize())
        return await self.backend.propose_and_encode(request, context)

    def _check_txn(self, request: rpc_pb2.TxnRequest) -> None:
        _check_txn(request, self.backend.limits.max_txn_ops)
        _check_writes(request.success)
        _check_writes(request.failure)

    def begin_txn(self, message: bytes, call: DirectCall) -> bool:
        """Tries the fast path for the most common form of writing etcd transaction.

        Returns False if the regular `txn` handler must serve it.
        """
        data = requests.TXN + message
        if not self.backend.can_use_fast_path(len(message)):
            return False
        limits = self.backend.limits
        parsed = swap.parse_compare_and_swap(data)
        prefix = limits.deferrable_prefix
        deferrable = bool(
            prefix and parsed and parsed[1] and parsed[0].startswith(prefix)
        )  # creates are never deferred
        try:
            if limits.max_txn_ops < 1 or parsed is None:
                request = rpc_pb2.TxnRequest.FromString(message)
                if is_read_only(request):
                    return False
                self._check_txn(request)
            self.backend.propose_direct(data, call, deferrable)
        except DecodeError:
            return False
        return True

    @unary
    async def compact(self, request: rpc_pb2.CompactionRequest, context: CallContext) -> bytes:
        """Compacts the history up to a revision. With `physical`, responds only after that history has been freed."""
        self.backend.check_admin(context)  # it affects all users' keys
        response = await self.backend.propose_and_encode(request, context)
        if request.physical:
            await prune_compacted_history(self.backend.store)
        return response


async def _encode_range(header: bytes, result: RangeResult) -> bytes:
    """Encodes a long response in slices: a leader that is silent for a second is replaced."""
    count = len(result.records)
    if count <= _SLICE_RECORDS:
        return b"".join((header, result.encode(), result.tail))
    parts = [header]
    for start in range(0, count, _SLICE_RECORDS):
        parts.append(result.encode(start, start + _SLICE_RECORDS))
        await next_time_slice()
    return b"".join((*parts, result.tail))


def _check_put(request: rpc_pb2.PutRequest) -> None:
    if not request.key:
        raise etcd_error("key is not provided")
    if request.ignore_value and request.value:
        raise etcd_error("value is provided")
    if request.ignore_lease and request.lease:
        raise etcd_error("lease is provided")


def _check_txn(request: rpc_pb2.TxnRequest, budget: int) -> None:
    operations = max(len(request.compare), len(request.success), len(request.failure))
    if operations > budget:
        raise etcd_error("too many operations in txn request")
    for comparison in request.compare:
        if not comparison.key:
            raise etcd_error("key is not provided")
    for branch in (request.success, request.failure):
        for operation in branch:
            _check_operation(operation, budget - operations)


def _check_operation(operation: rpc_pb2.RequestOp, budget: int) -> None:
    kind = operation.WhichOneof("request")
    if kind == "request_put":
        _check_put(operation.request_put)
    elif kind == "request_range":
        check_range(operation.request_range)
    elif kind == "request_delete_range":
        if not operation.request_delete_range.key:
            raise etcd_error("key is not provided")
    elif kind == "request_txn":
        _check_txn(operation.request_txn, budget)
    else:
        raise etcd_error("key not found")


def _check_writes(operations: Iterable[rpc_pb2.RequestOp]) -> tuple[set[bytes], list[tuple[bytes, bytes | None]]]:
    """The keys that a branch puts, once each, and the ranges that it deletes, which must not contain them."""
    puts: set[bytes] = set()
    deletes = [
        (operation.request_delete_range.key, range_bounds(operation.request_delete_range.range_end))
        for operation in operations
        if operation.HasField("request_delete_range")
    ]

    def add(keys: Iterable[bytes]) -> None:
        for key in keys:
            if key in puts or any(in_range(key, start, end) for start, end in deletes):
                raise etcd_error("duplicate key given in txn request")
            puts.add(key)

    for operation in operations:
        if operation.HasField("request_txn"):
            # Only one of the branches will run, so they may overlap each other, but not the other operations.
            success = _check_writes(operation.request_txn.success)
            failure = _check_writes(operation.request_txn.failure)
            add(success[0] | failure[0])
            deletes += success[1] + failure[1]
    add(operation.request_put.key for operation in operations if operation.HasField("request_put"))
    return puts, deletes
