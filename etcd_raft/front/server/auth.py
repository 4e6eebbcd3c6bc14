"""The Auth service: users, roles, and tokens for users who give their password."""

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from typing import Any

from component_base.rng import Rng
from component_base.rpc import CallContext
from component_base.tasks import to_thread_shielded
from component_base.varints import sized
from etcd_raft.front.server.access import ServiceBackend, unary
from etcd_raft.interfaces import EtcdError
from etcd_raft.store import requests
from etcd_raft.store.auth.accounts import ROOT, AuthStore
from etcd_raft.store.auth.credentials import SimpleTokens, hash_password, verify_password
from etcd_raft.store.auth.jwt_tokens import SignedTokens
from etcd_raft.store.rpc_errors import etcd_error
from skiff_pb.etcd import rpc_pb2


def is_authenticated(accounts: AuthStore, tokens: SimpleTokens | SignedTokens, headers: Mapping[str, str]) -> bool:
    """Returns whether a call has a valid token, or authentication is off and every client may do everything."""
    if not accounts.is_enabled:
        return True
    try:
        tokens.caller(headers.get("token") or headers.get("authorization", "").removeprefix("Bearer "))
    except EtcdError:
        return False
    return True


def _logged(name: str) -> Callable[..., Awaitable[bytes]]:
    """Returns a handler that proposes an auth change, which `AuthStore` validates when it is applied."""

    @unary
    async def change(self: "AuthService", request: Any, context: CallContext) -> bytes:
        return await self.change(name, request, context)

    return change


class AuthService:
    """etcd's Auth gRPC service."""

    auth_enable, auth_disable = _logged("AuthEnable"), _logged("AuthDisable")
    user_delete = _logged("UserDelete")
    user_grant_role, user_revoke_role = _logged("UserGrantRole"), _logged("UserRevokeRole")
    role_add, role_delete = _logged("RoleAdd"), _logged("RoleDelete")
    role_grant_permission = _logged("RoleGrantPermission")
    role_revoke_permission = _logged("RoleRevokePermission")

    def __init__(self, access: ServiceBackend, rng: Rng) -> None:
        self.access = access
        self._rng = rng
        #: Anybody can have a password checked, which takes 16 MB and a core.
        self._checking = asyncio.Lock()

    async def change(self, name: str, request: Any, context: CallContext) -> bytes:
        change = requests.AuthChange(name, request.SerializeToString())
        return await self.access.answer(change, context)

    @unary
    async def auth_status(self, request: rpc_pb2.Empty, context: CallContext) -> rpc_pb2.AuthStatusResponse:
        await self.access.node.read_index()
        self.access.check_admin(context)
        accounts = self.access.store.accounts
        return rpc_pb2.AuthStatusResponse(
            header=self.access.header_message(), enabled=accounts.is_enabled, authRevision=accounts.revision
        )

    @unary
    async def authenticate(self, request: rpc_pb2.AuthenticateRequest, context: CallContext) -> bytes:
        """Checks a password and issues a token. Retries if users or roles change meanwhile, which invalidates the
        token.
        """
        accounts, tokens = self.access.store.accounts, self.access.tokens
        await self.access.node.read_index()
        while True:
            if not accounts.is_enabled:
                raise etcd_error("authentication is not enabled")
            user, revision = accounts.users.get(request.name), accounts.revision
            # Takes the same time for unknown users, so that clients cannot find out which users exist.
            hashed = user.password if user is not None and user.password else "scrypt$$"
            async with self._checking:
                is_right = await to_thread_shielded(verify_password, request.password, hashed)
            if user is None or not user.password or not is_right:
                raise etcd_error("authentication failed, invalid user ID or password")
            token = tokens.issue(user.name, revision)
            if tokens.is_logged:
                await self.access.node.propose(requests.entry(requests.AuthToken(user.name, token, revision)))
            if revision == accounts.revision:
                return self.access.header() + sized(b"\x12", token.encode())

    @unary
    async def user_add(self, request: rpc_pb2.AuthUserAddRequest, context: CallContext) -> bytes:
        await self._hash(request)
        return await self.change("UserAdd", request, context)

    @unary
    async def user_change_password(self, request: rpc_pb2.AuthUserChangePasswordRequest, context: CallContext) -> bytes:
        await self._hash(request)
        return await self.change("UserChangePassword", request, context)

    async def _hash(self, request: Any) -> None:
        """Replaces the password by its hash, so that passwords never reach the log."""
        request.hashedPassword = ""
        if request.password:
            request.hashedPassword = await asyncio.to_thread(hash_password, request.password, self._rng)
            request.password = ""

    @unary
    async def user_get(self, request: rpc_pb2.AuthName, context: CallContext) -> rpc_pb2.AuthRolesResponse:
        await self.access.node.read_index()
        caller = self.access.caller(context)
        if caller is None or caller.user != request.name:
            self.access.store.accounts.check_admin(caller)
        roles = self.access.store.accounts.user(request.name).roles
        return rpc_pb2.AuthRolesResponse(header=self.access.header_message(), roles=roles)

    @unary
    async def user_list(self, request: rpc_pb2.Empty, context: CallContext) -> rpc_pb2.AuthUserListResponse:
        await self.access.node.read_index()
        self.access.check_admin(context)
        users = sorted(self.access.store.accounts.users)
        return rpc_pb2.AuthUserListResponse(header=self.access.header_message(), users=users)

    @unary
    async def role_get(self, request: rpc_pb2.AuthRole, context: CallContext) -> rpc_pb2.AuthRoleGetResponse:
        await self.access.node.read_index()
        accounts, caller = self.access.store.accounts, self.access.caller(context)
        user = accounts.users.get(caller.user) if caller is not None else None
        if user is None or request.role not in user.roles:
            accounts.check_admin(caller)
        permissions = [each.message() for each in accounts.role(request.role).permissions]
        if request.role == ROOT:
            permissions = [rpc_pb2.Permission(permType=rpc_pb2.Permission.READWRITE, key=b"", range_end=b"\0")]
        return rpc_pb2.AuthRoleGetResponse(header=self.access.header_message(), perm=permissions)

    @unary
    async def role_list(self, request: rpc_pb2.Empty, context: CallContext) -> rpc_pb2.AuthRolesResponse:
        await self.access.node.read_index()
        self.access.check_admin(context)
        roles = sorted(self.access.store.accounts.roles)
        return rpc_pb2.AuthRolesResponse(header=self.access.header_message(), roles=roles)
