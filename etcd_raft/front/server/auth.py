"""The Auth service: users, roles, and tokens for users who give their password."""

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from typing import Any

from component_base.rng import Rng
from component_base.rpc import CallContext
from component_base.tasks import to_thread_shielded
from component_base.varints import bytes_field
from etcd_raft.front.server.backend import ServiceBackend, unary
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


def _replicated_handler(name: str) -> Callable[..., Awaitable[bytes]]:
    """Returns a handler that proposes an auth change, which `AuthStore` validates when it is applied."""

    @unary
    async def change(self: "AuthService", request: Any, context: CallContext) -> bytes:
        return await self.change(name, request, context)

    return change


class AuthService:
    """etcd's Auth gRPC service."""

    auth_enable, auth_disable = _replicated_handler("AuthEnable"), _replicated_handler("AuthDisable")
    user_delete = _replicated_handler("UserDelete")
    user_grant_role, user_revoke_role = _replicated_handler("UserGrantRole"), _replicated_handler("UserRevokeRole")
    role_add, role_delete = _replicated_handler("RoleAdd"), _replicated_handler("RoleDelete")
    role_grant_permission = _replicated_handler("RoleGrantPermission")
    role_revoke_permission = _replicated_handler("RoleRevokePermission")

    def __init__(self, backend: ServiceBackend, rng: Rng) -> None:
        self.backend = backend
        self._rng = rng
        #: Anybody can have a password checked, which takes 16 MB and a core.
        self._password_lock = asyncio.Lock()

    async def change(self, name: str, request: Any, context: CallContext) -> bytes:
        change = requests.AuthChange(name, request.SerializeToString())
        return await self.backend.propose_and_encode(change, context)

    @unary
    async def auth_status(self, request: rpc_pb2.Empty, context: CallContext) -> rpc_pb2.AuthStatusResponse:
        await self.backend.node.read_index()
        self.backend.check_admin(context)
        accounts = self.backend.store.accounts
        return rpc_pb2.AuthStatusResponse(
            header=self.backend.header_message(), enabled=accounts.is_enabled, authRevision=accounts.revision
        )

    @unary
    async def authenticate(self, request: rpc_pb2.AuthenticateRequest, context: CallContext) -> bytes:
        """Checks a password and issues a token. Retries if users or roles change meanwhile, which invalidates the
        token.
        """
        accounts = self.backend.store.accounts
        tokens = self.backend.tokens
        await self.backend.node.read_index()
        while True:
            if not accounts.is_enabled:
                raise etcd_error("authentication is not enabled")
            user = accounts.users.get(request.name)
            revision = accounts.revision
            # Takes the same time for unknown users, so that clients cannot find out which users exist.
            hashed = user.password if user is not None and user.password else "scrypt$$"
            async with self._password_lock:
                is_valid = await to_thread_shielded(verify_password, request.password, hashed)
            if user is None or not user.password or not is_valid:
                raise etcd_error("authentication failed, invalid user ID or password")
            token = tokens.issue(user.name, revision)
            if tokens.is_replicated:
                await self.backend.node.propose(requests.encode_request(requests.AuthToken(user.name, token, revision)))
            if revision == accounts.revision:
                return self.backend.header() + bytes_field(b"\x12", token.encode())

    @unary
    async def user_add(self, request: rpc_pb2.AuthUserAddRequest, context: CallContext) -> bytes:
        await self._hash_password(request)
        return await self.change("UserAdd", request, context)

    @unary
    async def user_change_password(self, request: rpc_pb2.AuthUserChangePasswordRequest, context: CallContext) -> bytes:
        await self._hash_password(request)
        return await self.change("UserChangePassword", request, context)

    async def _hash_password(self, request: Any) -> None:
        """Replaces the password by its hash, so that passwords never reach the log."""
        request.hashedPassword = ""
        if request.password:
            request.hashedPassword = await asyncio.to_thread(hash_password, request.password, self._rng)
            request.password = ""

    @unary
    async def user_get(self, request: rpc_pb2.AuthName, context: CallContext) -> rpc_pb2.AuthRolesResponse:
        await self.backend.node.read_index()
        caller = self.backend.caller(context)
        if caller is None or caller.user != request.name:
            self.backend.store.accounts.check_admin(caller)
        roles = self.backend.store.accounts.user(request.name).roles
        return rpc_pb2.AuthRolesResponse(header=self.backend.header_message(), roles=roles)

    @unary
    async def user_list(self, request: rpc_pb2.Empty, context: CallContext) -> rpc_pb2.AuthUserListResponse:
        await self.backend.node.read_index()
        self.backend.check_admin(context)
        users = sorted(self.backend.store.accounts.users)
        return rpc_pb2.AuthUserListResponse(header=self.backend.header_message(), users=users)

    @unary
    async def role_get(self, request: rpc_pb2.AuthRole, context: CallContext) -> rpc_pb2.AuthRoleGetResponse:
        await self.backend.node.read_index()
        accounts = self.backend.store.accounts
        caller = self.backend.caller(context)
        user = accounts.users.get(caller.user) if caller is not None else None
        if user is None or request.role not in user.roles:
            accounts.check_admin(caller)
        permissions = [permission.to_proto() for permission in accounts.role(request.role).permissions]
        if request.role == ROOT:
            permissions = [rpc_pb2.Permission(permType=rpc_pb2.Permission.READWRITE, key=b"", range_end=b"\0")]
        return rpc_pb2.AuthRoleGetResponse(header=self.backend.header_message(), perm=permissions)

    @unary
    async def role_list(self, request: rpc_pb2.Empty, context: CallContext) -> rpc_pb2.AuthRolesResponse:
        await self.backend.node.read_index()
        self.backend.check_admin(context)
        roles = sorted(self.backend.store.accounts.roles)
        return rpc_pb2.AuthRolesResponse(header=self.backend.header_message(), roles=roles)
