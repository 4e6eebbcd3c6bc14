"""Checks a request's permissions when it is applied, since they may have changed after it was proposed."""

from etcd_raft.store.auth.accounts import READ, WRITE, AuthStore, Caller
from etcd_raft.store.lease.table import Lease, LeaseTable
from skiff_pb.etcd import rpc_pb2


def check_put(accounts: AuthStore, leases: LeaseTable, caller: Caller | None, request: rpc_pb2.PutRequest) -> None:
    accounts.check(caller, request.key, b"", WRITE)
    lease = leases.leases.get(request.lease)
    if lease is not None:
        check_lease(accounts, caller, lease)
    if request.prev_kv:
        accounts.check(caller, request.key, b"", READ)


def check_delete(accounts: AuthStore, caller: Caller | None, request: rpc_pb2.DeleteRangeRequest) -> None:
    accounts.check(caller, request.key, request.range_end, WRITE)
    if request.prev_kv:
        accounts.check(caller, request.key, request.range_end, READ)


def check_txn(accounts: AuthStore, leases: LeaseTable, caller: Caller | None, request: rpc_pb2.TxnRequest) -> None:
    """Checks the permissions for a transaction's comparisons and for both of its branches."""
    for comparison in request.compare:
        accounts.check(caller, comparison.key, comparison.range_end, READ)
    for branch in (request.success, request.failure):
        for operation in branch:
            kind = operation.WhichOneof("request")
            if kind == "request_range":
                accounts.check(caller, operation.request_range.key, operation.request_range.range_end, READ)
            elif kind == "request_put":
                check_put(accounts, leases, caller, operation.request_put)
            elif kind == "request_delete_range":
                check_delete(accounts, caller, operation.request_delete_range)
            elif kind == "request_txn":
                check_txn(accounts, leases, caller, operation.request_txn)


def check_lease(accounts: AuthStore, caller: Caller | None, lease: Lease, kind: int = WRITE) -> None:
    """Requires permission on every key of a lease, since attaching to it or revoking it affects them all."""
    if not accounts.is_admin(caller):
        for key in lease.keys:
            accounts.check(caller, key, b"", kind)
