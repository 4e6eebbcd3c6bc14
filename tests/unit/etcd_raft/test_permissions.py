"""The key ranges that an etcd user may read and write, and the changes that take access away."""

from collections.abc import Callable
from itertools import combinations
from unittest.mock import Mock

import pytest

from apimachinery import Obj
from component_base.rpc import RpcError
from etcd_raft.store.auth.accounts import READ, READWRITE, WRITE, AuthStore, Caller, Permission, Role, User
from etcd_raft.store.auth.permission_checks import check_txn
from skiff_pb.etcd import rpc_pb2

JANE = Caller("jane", 1)


def store_with(*permissions: Permission) -> AuthStore:
    store = AuthStore()
    store.is_enabled = True
    store.users = {"jane": User("jane", "hash", ["app"]), "root": User("root", "hash", ["root"])}
    store.roles = {"app": Role("app", list(permissions)), "root": Role("root", [])}
    return store


def passes(check: Callable[..., object], *arguments: object) -> bool:
    try:
        check(*arguments)
    except RpcError:
        return False
    return True


def test_a_range_is_allowed_only_if_every_key_in_it_is_granted() -> None:
    bounds = [b"a", b"b", b"c", b"d"]
    ranges = [*combinations(bounds, 2), *((key, end) for key in bounds for end in (b"", b"\0"))]
    samples = [bound + suffix for bound in bounds for suffix in (b"", b"1")]

    def keys(start: bytes, end: bytes) -> set[bytes]:
        return {key for key in samples if start <= key and (end == b"\0" or key < end)} if end else {start}

    for first, second in combinations(ranges, 2):
        store = store_with(Permission(READ, *first), Permission(READWRITE, *second))
        for requested in ranges:
            assert passes(store.check, JANE, *requested, READ) is (keys(*requested) <= keys(*first) | keys(*second))
            assert passes(store.check, JANE, *requested, WRITE) is (keys(*requested) <= keys(*second))


@pytest.mark.parametrize(
    ("operation", "needed"),
    [
        ({"request_range": {"key": b"a"}}, READ),
        ({"request_put": {"key": b"a"}}, WRITE),
        ({"request_put": {"key": b"a", "prev_kv": True}}, READWRITE),
        ({"request_put": {"key": b"a", "lease": 7}}, None),
        ({"request_delete_range": {"key": b"a"}}, WRITE),
        ({"request_delete_range": {"key": b"a", "prev_kv": True}}, READWRITE),
        ({"request_delete_range": {"key": b"a", "range_end": b"b"}}, None),
        ({"request_txn": {"compare": [{"key": b"a"}]}}, READ),
    ],
)
def test_both_branches_of_a_transaction_are_checked(operation: Obj, needed: int | None) -> None:
    leases = Mock(leases={7: Mock(keys=[b"other"])})
    for request in (rpc_pb2.TxnRequest(success=[operation]), rpc_pb2.TxnRequest(failure=[operation])):
        for held in (READ, WRITE, READWRITE):
            expected = needed is not None and held in (needed, READWRITE)
            assert passes(check_txn, store_with(Permission(held, b"a", b"")), leases, JANE, request) is expected


@pytest.mark.parametrize(
    ("change", "message", "revokes_tokens"),
    [
        (AuthStore.user_delete, rpc_pb2.AuthName(name="jane"), True),
        (AuthStore.user_revoke_role, rpc_pb2.AuthUserRevokeRoleRequest(name="jane", role="app"), False),
        (AuthStore.role_delete, rpc_pb2.AuthRole(role="app"), False),
        (AuthStore.role_revoke_permission, rpc_pb2.AuthRoleRevokePermissionRequest(role="app", key=b"a"), False),
        (
            AuthStore.role_grant_permission,
            rpc_pb2.AuthRoleGrantPermissionRequest(name="app", perm={"key": b"a"}),
            False,
        ),
    ],
)
def test_taking_write_access_away(change: Callable[..., None], message: object, revokes_tokens: bool) -> None:
    store = store_with(Permission(WRITE, b"a", b""))
    store.on_revoked = on_revoked = Mock()
    change(store, message)
    assert not passes(store.check, Caller("jane", store.revision), b"a", b"", WRITE)
    assert not passes(store.check_caller, JANE), "requests that are already proposed"
    assert on_revoked.called is revokes_tokens


def test_a_new_role_of_the_same_name_has_no_members() -> None:
    store = store_with()
    store.role_delete(rpc_pb2.AuthRole(role="app"))
    store.role_add(rpc_pb2.AuthName(name="app"))
    assert store.user("jane").roles == []


def test_root_can_be_neither_removed_nor_replaced() -> None:
    store = store_with()
    assert not passes(store.user_delete, rpc_pb2.AuthName(name="root"))
    assert not passes(store.user_add, rpc_pb2.AuthUserAddRequest(name="root"))
    assert not passes(store.role_delete, rpc_pb2.AuthRole(role="root"))
    assert not passes(store.role_add, rpc_pb2.AuthName(name="root"))
    assert not passes(store.user_revoke_role, rpc_pb2.AuthUserRevokeRoleRequest(name="root", role="root"))


@pytest.mark.parametrize("name", [None, "", "unknown", "jane", "root"])
def test_only_root_administers(name: str | None) -> None:
    caller = None if name is None else Caller(name, 1)
    assert store_with().is_admin(caller) is (name == "root")
    assert passes(store_with().check_admin, caller) is (name == "root")
