"""The state machine that the log is applied to; every member computes the same state from the same entries.

Results are `ApplyResult` objects (a response's body and the revision for its header) or an `EtcdError`. It contains
keys, leases and alarms. After each batch it notifies this member's watchers and lease clocks.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any, Final

from component_base import rpc
from component_base.varints import varint_field
from etcd_raft.interfaces import AppliedEntry, EtcdError
from etcd_raft.store import requests, saved_state
from etcd_raft.store.auth import permission_checks
from etcd_raft.store.auth.accounts import AuthStore, Caller
from etcd_raft.store.lease.table import LeaseTable
from etcd_raft.store.mvcc import transaction
from etcd_raft.store.mvcc.keyspace import Keyspace
from etcd_raft.store.mvcc.record import ApplyResult
from etcd_raft.store.mvcc.sorting import Pause
from etcd_raft.store.mvcc.spilling import RecentRecords
from etcd_raft.store.mvcc.swap import apply_compare_and_swap
from etcd_raft.store.mvcc.watching import WatchTable
from etcd_raft.store.rpc_errors import etcd_error
from etcd_raft.store.saved_state import SavedState
from skiff_pb.etcd import rpc_pb2

NOSPACE: Final = int(rpc_pb2.NOSPACE)
CORRUPT: Final = int(rpc_pb2.CORRUPT)
_AUTH: Final = rpc_pb2.DESCRIPTOR.services_by_name["Auth"]
#: How many revisions of hidden history are dropped after each batch of entries; a thousand take about a millisecond.
_PRUNE_REVISIONS: Final = 500

_PLAIN_PUT: Final = requests.PLAIN_PUT[0]
_TXN: Final = requests.TXN[0]
#: Requests that are rejected when the cluster is known to be corrupt.
_WRITE_REQUESTS: Final = frozenset(
    (rpc_pb2.PutRequest, rpc_pb2.DeleteRangeRequest, rpc_pb2.TxnRequest, rpc_pb2.CompactionRequest)
) | {requests.LeaseGrant, requests.LeaseRevoke}


class StoreMachine:
    """The replicated state machine: keys, leases, alarms and users. The gRPC services read from it."""

    def __init__(self, recent: Callable[[], RecentRecords | None] = lambda: None, pause: Pause = tuple) -> None:
        """`recent` is called for each key space, which then keeps only its newest values in memory."""
        self._recent = recent
        self._pause = pause
        self.keyspace = Keyspace(recent())
        self.leases = LeaseTable()
        self.watches = WatchTable(self.keyspace)
        self.alarms: set[tuple[int, int]] = set()
        self.accounts = AuthStore()
        self.applied_index = 0
        self.txns = 0
        self._is_awaited = True
        self._handlers: dict[type, Callable[[Any, int, Caller | None], ApplyResult]] = {
            rpc_pb2.PutRequest: self._put,
            rpc_pb2.DeleteRangeRequest: self._delete_range,
            rpc_pb2.TxnRequest: self._txn,
            rpc_pb2.CompactionRequest: self._compact,
            requests.LeaseGrant: self._lease_grant,
            requests.LeaseRevoke: self._lease_revoke,
            requests.LeaseRenew: self._lease_renew,
            requests.LeaseCheckpoint: self._lease_checkpoint,
            requests.Alarm: self._alarm,
            requests.BumpRevision: self._bump_revision,
            requests.AuthChange: self._auth_change,
            requests.AuthToken: self._auth_token,
            requests.AuthenticatedRequest: self._as_user,
        }

    def apply(self, entries: Sequence[AppliedEntry]) -> list[object]:
        results: list[object] = []
        for entry in entries:
            assert entry.index >= self.applied_index, "entries arrive in order"
            self.applied_index = entry.index
            data = entry.data
            if not self.alarms and not self.accounts.is_enabled and (reply := self._apply_fast_path(data)) is not None:
                results.append(reply)
                continue
            self._is_awaited = entry.is_awaited
            try:
                results.append(self._handle(data, entry.term, None))
            except EtcdError as error:
                results.append(error)
        self.watches.publish()
        self.keyspace.prune(_PRUNE_REVISIONS)
        if self.keyspace.recent is not None:
            self.keyspace.recent.spill()
        return results

    def _apply_fast_path(self, data: bytes) -> ApplyResult | None:
        """Applies a plain put or a compare-and-swap. Returns None if the request needs the general path."""
        if data[0] == _PLAIN_PUT:
            return transaction.put_plain(self.keyspace, self.leases, data)
        if data[0] == _TXN and (reply := apply_compare_and_swap(self.keyspace, self.leases, data)) is not None:
            self.txns += 1
            return reply
        return None

    def has_alarm(self, alarm: int) -> bool:
        return any(kind == alarm for _, kind in self.alarms)

    # -- Snapshots

    def snapshot(self) -> Iterator[bytes]:
        return saved_state.save(
            self.keyspace, self.applied_index, self.leases.rows(), self.alarms, self.accounts.dump()
        )

    def load(self, chunks: Iterable[bytes]) -> SavedState:
        """Decodes a snapshot without installing it. Raises ValueError if the data is not a snapshot of
        this datastore.
        """
        return saved_state.load(chunks, self._recent(), self._pause)

    def install(self, loaded: object) -> object:
        assert isinstance(loaded, SavedState)
        replaced = self.keyspace
        self.keyspace = loaded.keyspace
        self.applied_index = loaded.applied_index
        self.alarms = loaded.alarms
        self.accounts.restore(loaded.accounts)
        attached = ((record.key, record.lease) for record in self.keyspace.live.values() if record.lease)
        self.leases.restore(loaded.leases, attached)
        self.watches.reset(self.keyspace)
        return replaced

    def restore(self, chunks: Iterable[bytes]) -> None:
        self.install(self.load(chunks))

    # -- Requests

    def _handle(self, data: bytes, term: int, caller: Caller | None) -> ApplyResult:
        request = requests.decode_request(data)
        if self.alarms and type(request) in _WRITE_REQUESTS and self.has_alarm(CORRUPT):
            raise etcd_error("corrupt cluster")
        return self._handlers[type(request)](request, term, caller)

    def _put(self, request: rpc_pb2.PutRequest, term: int, caller: Caller | None) -> ApplyResult:
        if self.alarms:
            self._check_nospace_alarm()
        permission_checks.check_put(self.accounts, self.leases, caller, request)
        return transaction.put(self.keyspace, self.leases, request)

    def _delete_range(self, request: rpc_pb2.DeleteRangeRequest, term: int, caller: Caller | None) -> ApplyResult:
        permission_checks.check_delete(self.accounts, caller, request)
        return transaction.delete_range(self.keyspace, self.leases, request)

    def _txn(self, request: rpc_pb2.TxnRequest, term: int, caller: Caller | None) -> ApplyResult:
        self.txns += 1
        if self.alarms and transaction.has_puts(request):
            self._check_nospace_alarm()
        if self.accounts.is_enabled:
            permission_checks.check_txn(self.accounts, self.leases, caller, request)
        return transaction.transact(self.keyspace, self.leases, request, self._is_awaited)

    def _compact(self, request: rpc_pb2.CompactionRequest, term: int, caller: Caller | None) -> ApplyResult:
        # As in etcd, every user may compact, also an apiserver's; automatic compaction has no user at all.
        revision = request.revision
        if revision <= self.keyspace.compacted:
            raise etcd_error("mvcc: required revision has been compacted")
        if revision > self.keyspace.revision:
            raise etcd_error("mvcc: required revision is a future revision")
        self.keyspace.compact(revision)
        return ApplyResult(self.keyspace.revision, b"")

    def _lease_grant(self, request: requests.LeaseGrant, term: int, caller: Caller | None) -> ApplyResult:
        if self.alarms:
            self._check_nospace_alarm()
        lease = self.leases.grant(request.id, request.ttl)
        return ApplyResult(self.keyspace.revision, varint_field(b"\x10", lease.id) + varint_field(b"\x18", lease.ttl))

    def _lease_revoke(self, request: requests.LeaseRevoke, term: int, caller: Caller | None) -> ApplyResult:
        lease = self.leases.find(request.id)
        if request.term == 0:
            permission_checks.check_lease(self.accounts, caller, lease)
        if request.term == 0 or (request.term == term and request.renewals == lease.renewals):
            write = transaction.WriteTxn(self.keyspace, self.leases)
            # Sorted, so that every member produces the same events in the same order.
            write.delete([self.keyspace.live[key] for key in sorted(lease.keys)])
            write.finish()
            self.leases.drop(lease)
        return ApplyResult(self.keyspace.revision, b"")

    def _lease_renew(self, request: requests.LeaseRenew, term: int, caller: Caller | None) -> ApplyResult:
        lease = self.leases.find(request.id)
        self.leases.renew(lease)
        return ApplyResult(self.keyspace.revision, varint_field(b"\x10", lease.id) + varint_field(b"\x18", lease.ttl))

    def _lease_checkpoint(self, request: requests.LeaseCheckpoint, term: int, caller: Caller | None) -> ApplyResult:
        if request.term == term:
            for lease_id, remaining in request.remaining:
                self.leases.checkpoint(lease_id, remaining)
        return ApplyResult(self.keyspace.revision, b"")

    def _bump_revision(self, request: requests.BumpRevision, term: int, caller: Caller | None) -> ApplyResult:
        self.keyspace.bump_revision(max(request.revision, self.keyspace.revision + request.gap))
        return ApplyResult(self.keyspace.revision, b"")

    def _alarm(self, request: requests.Alarm, term: int, caller: Caller | None) -> ApplyResult:
        alarm = (request.member_id, request.alarm)
        if request.active:
            self.alarms.add(alarm)
        else:
            self.alarms.discard(alarm)
        return ApplyResult(self.keyspace.revision, b"")

    def _auth_change(self, change: requests.AuthChange, term: int, caller: Caller | None) -> ApplyResult:
        self.accounts.check_admin(caller)
        request = rpc.request_class(_AUTH.methods_by_name[change.name]).FromString(change.request)
        getattr(self.accounts, rpc.handler_name(change.name))(request)
        return ApplyResult(self.keyspace.revision, b"")

    def _auth_token(self, request: requests.AuthToken, term: int, caller: Caller | None) -> ApplyResult:
        if request.auth_revision == self.accounts.revision:
            self.accounts.on_assigned(request.user, request.token)
        return ApplyResult(self.keyspace.revision, b"")

    def _as_user(self, request: requests.AuthenticatedRequest, term: int, caller: Caller | None) -> ApplyResult:
        caller = Caller(request.user, request.auth_revision)
        # An administrator may have just changed users, through another member or with an older token.
        if self.accounts.is_enabled and request.request[:1] != requests.AUTH_CHANGE:
            self.accounts.check_caller(caller)
        return self._handle(request.request, term, caller)

    def _check_nospace_alarm(self) -> None:
        if self.has_alarm(NOSPACE):
            raise etcd_error("mvcc: database space exceeded")
