"""Users, roles, tokens, and their permissions."""

from __future__ import annotations

import asyncio
import hashlib
import threading
from collections.abc import AsyncIterator
from typing import Any

import pytest

from component_base.pki import CertificateAuthority
from component_base.rng import seeded
from component_base.rpc import Code, RpcError
from etcd_raft.front.server.auth import AuthService
from etcd_raft.front.server.backend import ServiceBackend, StoreLimits
from etcd_raft.front.server.cluster import ClusterService
from etcd_raft.front.server.kv import KvService
from etcd_raft.front.server.lease import LeaseService
from etcd_raft.front.server.maintenance import MaintenanceService
from etcd_raft.front.server.watch import WatchService
from etcd_raft.interfaces import EtcdError
from etcd_raft.store import requests
from etcd_raft.store.auth.accounts import READ, WRITE, Caller
from etcd_raft.store.auth.credentials import TOKEN_SECONDS, SimpleTokens, hash_password, verify_password
from etcd_raft.store.lease.expiry import LeaseExpiryTracker
from etcd_raft.store.machine import StoreMachine
from skiff_pb.etcd import rpc_pb2
from tests.support.manual_clock import ManualClock
from tests.unit.etcd_raft.mvcc.store_client import StoreClient
from tests.unit.etcd_raft.server.single_node import Caller as Context
from tests.unit.etcd_raft.server.single_node import SingleNode


class Member:
    def __init__(self) -> None:
        self.store = StoreMachine()
        self.clock = ManualClock()
        access = ServiceBackend(
            SingleNode(self.store), self.store, StoreLimits(), SimpleTokens(self.store.accounts, self.clock, seeded(1))
        )
        self.auth = AuthService(access, seeded(1))
        self.kv = KvService(access)
        self.leases = LeaseService(access, LeaseExpiryTracker(self.store.leases, self.clock), seeded(1))
        self.cluster = ClusterService(access)
        self.watches = WatchService(access, self.clock)
        self.maintenance = MaintenanceService(access)

    async def user(self, name: str, *roles: str, by: Context | None = None) -> None:
        by = by or Context()
        await self.auth.user_add(rpc_pb2.AuthUserAddRequest(name=name, password=name + "-password"), by)
        for role in roles:
            await self.auth.user_grant_role(rpc_pb2.AuthUserGrantRoleRequest(user=name, role=role), by)

    async def role(self, name: str, *permissions: tuple[Any, bytes, bytes], by: Context | None = None) -> None:
        by = by or Context()
        await self.auth.role_add(rpc_pb2.AuthName(name=name), by)
        for kind, key, end in permissions:
            permission = rpc_pb2.Permission(permType=kind, key=key, range_end=end)
            request = rpc_pb2.AuthRoleGrantPermissionRequest(name=name, perm=permission)
            await self.auth.role_grant_permission(request, by)

    async def log_in(self, name: str, password: str | None = None) -> Context:
        request = rpc_pb2.AuthenticateRequest(name=name, password=password or name + "-password")
        response = rpc_pb2.AuthenticateResponse.FromString(await self.auth.authenticate(request, Context()))
        return Context(token=response.token)

    async def enable(self) -> Context:
        await self.user("root", "root")
        await self.auth.auth_enable(rpc_pb2.Empty(), Context())
        return await self.log_in("root")

    async def put(self, key: bytes, by: Context, **fields: Any) -> None:
        await self.kv.put(rpc_pb2.PutRequest(key=key, **fields), by)


@pytest.fixture
async def member() -> Member:
    created = Member()
    await created.role("part", (rpc_pb2.Permission.READWRITE, b"/a/", b"/a0"), (rpc_pb2.Permission.READ, b"/b", b""))
    await created.user("ann", "part")
    return created


async def test_auth_is_not_enforced_until_enabled(member: Member) -> None:
    await member.put(b"/z", Context())
    with pytest.raises(RpcError, match="root user does not exist"):
        await member.auth.auth_enable(rpc_pb2.Empty(), Context())
    with pytest.raises(RpcError, match="authentication is not enabled"):
        await member.log_in("ann")


@pytest.mark.slow
async def test_roles_limit_user_access(member: Member) -> None:
    root = await member.enable()
    ann = await member.log_in("ann")
    await member.put(b"/a/1", ann)
    await member.kv.range(rpc_pb2.RangeRequest(key=b"/b"), ann)
    await member.put(b"/z", root)
    for refused in (
        member.put(b"/b", ann),
        member.put(b"/a", ann),
        member.kv.range(rpc_pb2.RangeRequest(key=b"/a/", range_end=b"/b"), ann),
        member.kv.delete_range(rpc_pb2.DeleteRangeRequest(key=b"\0", range_end=b"\0"), ann),
        member.kv.txn(rpc_pb2.TxnRequest(compare=[rpc_pb2.Compare(key=b"/z")]), ann),
        member.kv.compact(rpc_pb2.CompactionRequest(revision=1), ann),
        member.auth.user_list(rpc_pb2.Empty(), ann),
        member.user("bob", by=ann),
    ):
        with pytest.raises(RpcError) as caught:
            await refused
        assert (caught.value.code, caught.value.message) == (Code.PERMISSION_DENIED, "etcdserver: permission denied")
    with pytest.raises(RpcError, match="etcdserver: user name is empty"):
        await member.put(b"/a/1", Context())


@pytest.mark.slow
async def test_every_operation_of_a_transaction_is_authorized_at_any_depth(member: Member) -> None:
    await member.role("write-only", (rpc_pb2.Permission.WRITE, b"/w", b""))
    await member.user("bob", "write-only")
    await member.enable()
    bob = await member.log_in("bob")
    for put in (rpc_pb2.PutRequest(key=b"/z"), rpc_pb2.PutRequest(key=b"/w", prev_kv=True)):
        txn = rpc_pb2.TxnRequest(success=[rpc_pb2.RequestOp(request_put=put)])
        for _ in range(3):
            with pytest.raises(RpcError, match="permission denied"):
                await member.kv.txn(txn, bob)
            txn = rpc_pb2.TxnRequest(success=[rpc_pb2.RequestOp(request_txn=txn)])


@pytest.mark.slow
@pytest.mark.parametrize("range_end", [b"/c", b"\0"])
async def test_a_watch_needs_permission_for_its_whole_range(member: Member, range_end: bytes) -> None:
    async def incoming() -> AsyncIterator[rpc_pb2.WatchRequest]:
        yield rpc_pb2.WatchRequest(create_request=rpc_pb2.WatchCreateRequest(key=b"/b", range_end=range_end))

    await member.enable()
    responses: Any = member.watches.watch(incoming(), await member.log_in("ann"))
    first = await anext(responses)
    await responses.aclose()
    assert b"permission denied" in (first if isinstance(first, bytes) else first.SerializeToString())


@pytest.mark.slow
async def test_alarms_leases_and_compaction_need_authentication(member: Member) -> None:
    await member.enable()
    for call in (
        member.maintenance.alarm(rpc_pb2.AlarmRequest(), Context()),
        member.leases.lease_grant(rpc_pb2.LeaseGrantRequest(TTL=60), Context()),
        member.kv.compact(rpc_pb2.CompactionRequest(revision=1), Context()),
    ):
        with pytest.raises(RpcError, match="user name is empty"):
            await call


async def test_history_is_compacted_by_administrators_and_by_the_clock(member: Member) -> None:
    root = await member.enable()
    for _ in range(3):
        await member.put(b"/z", root)
    with pytest.raises(RpcError, match="user name is empty"):
        await member.kv.compact(rpc_pb2.CompactionRequest(revision=2), Context())
    await member.kv.compact(rpc_pb2.CompactionRequest(revision=2), root)
    StoreClient(member.store).propose(requests.encode_request(rpc_pb2.CompactionRequest(revision=3)))
    assert member.store.keyspace.compacted == 3


@pytest.mark.slow
async def test_lease_keepalive_requires_write_permission(member: Member) -> None:
    root = await member.enable()
    StoreClient(member.store).propose(requests.encode_request(requests.LeaseGrant(7, 100)))
    await member.put(b"/z", root, lease=7)

    async def renewed(by: Context) -> int:
        async def asked() -> AsyncIterator[rpc_pb2.LeaseId]:
            yield rpc_pb2.LeaseId(ID=7)

        response = await anext(member.leases.lease_keep_alive(asked(), by))
        return response.TTL

    assert await renewed(root) == 100
    for unauthorized, reason in ((Context(), "user name is empty"), (await member.log_in("ann"), "permission denied")):
        with pytest.raises(RpcError, match=reason):
            await renewed(unauthorized)
    ann = await member.log_in("ann")
    assert (await member.leases.lease_time_to_live(rpc_pb2.LeaseTimeToLiveRequest(ID=7), ann)).grantedTTL == 100
    with pytest.raises(RpcError, match="permission denied"):
        await member.leases.lease_time_to_live(rpc_pb2.LeaseTimeToLiveRequest(ID=7, keys=True), ann)


async def test_members_are_named_to_users_only(member: Member) -> None:
    await member.enable()
    with pytest.raises(RpcError, match="user name is empty"):
        await member.cluster.member_list(rpc_pb2.MemberListRequest(), Context())
    assert (await member.cluster.member_list(rpc_pb2.MemberListRequest(), await member.log_in("ann"))).members


async def test_a_permission_of_an_unknown_kind_is_kept_and_permits_nothing(member: Member) -> None:
    await member.role("odd", (5, b"/z", b""))
    role = await member.auth.role_get(rpc_pb2.AuthRole(role="odd"), Context())
    assert [(each.permType, each.key) for each in role.perm] == [(5, b"/z")]


async def test_revoked_permissions_are_checked_on_apply(member: Member) -> None:
    root = await member.enable()
    client = StoreClient(member.store)
    caller = Caller("ann", member.store.accounts.revision)
    late = requests.encode_request(
        requests.AuthenticatedRequest(
            caller.user, caller.revision, requests.encode_request(rpc_pb2.PutRequest(key=b"/a/1"))
        )
    )
    await member.auth.user_revoke_role(rpc_pb2.AuthUserRevokeRoleRequest(name="ann", role="part"), root)
    with pytest.raises(EtcdError, match="revision of auth store is old"):
        client.propose(late)


@pytest.mark.slow
async def test_a_login_outlasts_changes_by_others(member: Member) -> None:
    root = await member.enable()
    logging_in = asyncio.ensure_future(member.log_in("ann"))
    await asyncio.sleep(0)  # now another thread compares the password
    await member.role("new", by=root)
    await member.put(b"/a/1", await logging_in)


@pytest.mark.slow
async def test_only_administrators_see_the_state_of_authentication(member: Member) -> None:
    assert not (await member.auth.auth_status(rpc_pb2.Empty(), Context())).enabled
    root = await member.enable()
    assert (await member.auth.auth_status(rpc_pb2.Empty(), root)).enabled
    for unauthorized, reason in ((Context(), "user name is empty"), (await member.log_in("ann"), "permission denied")):
        with pytest.raises(RpcError, match=reason):
            await member.auth.auth_status(rpc_pb2.Empty(), unauthorized)


async def test_certificates_name_users_only_if_that_is_wanted(member: Member) -> None:
    await member.enable()
    context = Context()
    context.peer_certificate = CertificateAuthority.create("ca").issue("ann").certificate
    for is_expected in (True, False):
        tokens = SimpleTokens(member.store.accounts, member.clock, seeded(1))
        limits = StoreLimits(cert_auth=is_expected)
        caller = ServiceBackend(SingleNode(member.store), member.store, limits, tokens).caller(context)
        assert (caller is not None and caller.user == "ann") is is_expected


async def test_a_token_of_another_member_may_still_be_on_its_way(
    member: Member, monkeypatch: pytest.MonkeyPatch
) -> None:
    await member.enable()

    async def catch_up() -> None:
        member.store.accounts.on_assigned("ann", "new")

    monkeypatch.setattr(member.kv.backend.node, "read_index", catch_up)
    await member.put(b"/a/1", Context(token="new"))


@pytest.mark.slow
async def test_tokens_expire_when_idle_or_user_is_deleted(member: Member) -> None:
    root = await member.enable()
    with pytest.raises(RpcError, match="authentication failed, invalid user ID or password"):
        await member.log_in("ann", "wrong")
    with pytest.raises(RpcError, match="authentication failed, invalid user ID or password"):
        await member.log_in("nobody")
    ann = await member.log_in("ann")
    member.clock.advance(TOKEN_SECONDS - 1)
    await member.put(b"/a/1", ann)
    await member.put(b"/a/1", root)
    await member.auth.user_change_password(rpc_pb2.AuthUserChangePasswordRequest(name="ann", password="new"), root)
    with pytest.raises(RpcError) as caught:
        await member.put(b"/a/1", ann)
    assert (caught.value.code, caught.value.message) == (Code.UNAUTHENTICATED, "etcdserver: invalid auth token")
    await member.log_in("ann", "new")
    member.clock.advance(TOKEN_SECONDS + 1)
    with pytest.raises(RpcError, match="invalid auth token"):
        await member.put(b"/a/1", root)


@pytest.mark.slow
async def test_root_cannot_be_locked_out(member: Member) -> None:
    root = await member.enable()
    for refused in (
        member.auth.user_delete(rpc_pb2.AuthName(name="root"), root),
        member.auth.user_revoke_role(rpc_pb2.AuthUserRevokeRoleRequest(name="root", role="root"), root),
        member.auth.role_delete(rpc_pb2.AuthRole(role="root"), root),
    ):
        with pytest.raises(RpcError, match="invalid auth management"):
            await refused


async def test_accounts_survive_a_snapshot_and_passwords_are_not_in_it(member: Member) -> None:
    await member.enable()
    saved = b"".join(member.store.snapshot())
    assert b"ann-password" not in saved
    other = StoreMachine()
    other.restore(iter([saved]))
    assert other.accounts.dump() == member.store.accounts.dump()
    assert other.accounts.is_enabled


async def test_ranges_that_touch_are_one_range(member: Member) -> None:
    accounts = member.store.accounts
    await member.role(
        "two", (rpc_pb2.Permission.READ, b"m", b"p"), (rpc_pb2.Permission.READ, b"p", b"r"), (READ, b"x", b"\0")
    )
    await member.user("eve", "two")
    await member.enable()
    eve = Caller("eve", accounts.revision)
    accounts.check(eve, b"n", b"q", READ)
    accounts.check(eve, b"y", b"\0", READ)
    for key, end, kind in ((b"n", b"s", READ), (b"a", b"\0", READ), (b"n", b"o", WRITE), (b"l", b"n", READ)):
        with pytest.raises(EtcdError, match="permission denied"):
            accounts.check(eve, key, end, kind)


def test_passwords_are_salted_hashes() -> None:
    rng = seeded(1)
    first, second = hash_password("secret", rng), hash_password("secret", rng)
    assert first != second
    assert verify_password("secret", first)
    assert not verify_password("Secret", first)
    assert not verify_password("", "")


async def test_an_unknown_user_costs_one_hash_and_does_not_hold_up_the_member(monkeypatch: pytest.MonkeyPatch) -> None:
    member, threads, scrypt = Member(), list[threading.Thread](), hashlib.scrypt
    await member.enable()

    def noted(password: bytes, **options: Any) -> bytes:
        threads.append(threading.current_thread())
        return scrypt(password, **options)

    monkeypatch.setattr(hashlib, "scrypt", noted)
    with pytest.raises(EtcdError, match="authentication failed"):
        await member.log_in("nobody")
    assert [thread is threading.current_thread() for thread in threads] == [False]
