"""The replicated part of authentication: users, roles, permissions, and whether authentication is on.

A request carries the revision with which its sender was checked: it is rejected if permissions have changed since.
"""

from collections.abc import Callable
from typing import Any, Final

import msgspec

from etcd_raft.store.mvcc.keyspace import range_bounds
from etcd_raft.store.rpc_errors import etcd_error
from skiff_pb.etcd import rpc_pb2

ROOT: Final = "root"
READ: Final = int(rpc_pb2.Permission.READ)
WRITE: Final = int(rpc_pb2.Permission.WRITE)
READWRITE: Final = int(rpc_pb2.Permission.READWRITE)


class User(msgspec.Struct, array_like=True):
    """An etcd user. `password` is a hash; empty for a user who can only authenticate with a certificate."""

    name: str
    password: str
    roles: list[str]


class Permission(msgspec.Struct, frozen=True, array_like=True):
    """Read or write access to a key range."""

    kind: int
    key: bytes
    range_end: bytes

    def to_proto(self) -> rpc_pb2.Permission:
        """Converts to protobuf. An unknown permission type grants nothing, but is preserved."""
        return rpc_pb2.Permission(permType=self.kind, key=self.key, range_end=self.range_end)  # type: ignore[arg-type]


class Role(msgspec.Struct, array_like=True):
    name: str
    permissions: list[Permission]


class Caller(msgspec.Struct, frozen=True):
    """The etcd user who makes a request, with the auth store's revision at the time of authentication."""

    user: str
    revision: int


class AuthSnapshot(msgspec.Struct, frozen=True, array_like=True):
    """The users, roles and auth revision, as stored in a snapshot."""

    is_enabled: bool
    revision: int
    users: list[User]
    roles: list[Role]


class AuthStore:
    """etcd's replicated users and roles, and the permission checks based on them."""

    def __init__(self) -> None:
        self.is_enabled = False
        self.revision = 1
        self.users: dict[str, User] = {}
        self.roles: dict[str, Role] = {}
        #: Called on this member when a user's tokens become invalid ("": everybody's), and when one is assigned.
        self.on_revoked: Callable[[str], None] = lambda user: None
        self.on_assigned: Callable[[str, str], None] = lambda user, token: None

    # -- Permission checks

    def check_caller(self, caller: Caller | None) -> User:
        if caller is None or not caller.user:
            raise etcd_error("user name is empty")
        if caller.revision < self.revision:
            raise etcd_error("revision of auth store is old")
        user = self.users.get(caller.user)
        if user is None:
            raise etcd_error("permission denied")
        return user

    def check(self, caller: Caller | None, key: bytes, range_end: bytes, kind: int) -> None:
        """Raises EtcdError unless the caller may read or write the whole key range."""
        if not self.is_enabled:
            return
        user = self.check_caller(caller)
        if ROOT not in user.roles and not self._covers(user, key or b"\0", range_bounds(range_end), kind):
            raise etcd_error("permission denied")

    def check_admin(self, caller: Caller | None) -> None:
        if not self.is_enabled:
            return
        if caller is None or not caller.user:
            raise etcd_error("user name is empty")
        if ROOT not in self.user(caller.user).roles:
            raise etcd_error("permission denied")

    def is_admin(self, caller: Caller | None) -> bool:
        user = self.users.get(caller.user) if caller is not None else None
        return not self.is_enabled or (user is not None and ROOT in user.roles)

    def _covers(self, user: User, start: bytes, end: bytes | None, kind: int) -> bool:
        """Whether the granted ranges together contain this one."""
        covered_to = start
        for first, last in self._granted_ranges(user, kind):
            if first > covered_to:
                return False
            if last == b"":
                return True
            if end is None:
                if start < last:
                    return True
            elif last > covered_to:
                covered_to = last
                if end and covered_to >= end:
                    return True
        return False

    def _granted_ranges(self, user: User, kind: int) -> list[tuple[bytes, bytes]]:
        """[first, last) of each granted range, sorted; `last` is empty for a range without an end."""
        ranges = []
        for name in user.roles:
            for permission in self.roles[name].permissions if name in self.roles else ():
                if permission.kind in (kind, READWRITE):
                    end = range_bounds(permission.range_end)
                    ranges.append((permission.key, permission.key + b"\0" if end is None else end))
        return sorted(ranges)

    # -- Changes, each by the `handler_name` of its rpc. If nothing changes, the revision stays the same.

    def user(self, name: str) -> User:
        user = self.users.get(name)
        if user is None:
            raise etcd_error("user name not found")
        return user

    def role(self, name: str) -> Role:
        role = self.roles.get(name)
        if role is None:
            raise etcd_error("role name not found")
        return role

    def auth_enable(self, request: Any) -> None:
        if self.is_enabled:
            return
        root = self.users.get(ROOT)
        if root is None:
            raise etcd_error("root user does not exist")
        if ROOT not in root.roles:
            raise etcd_error("root user does not have root role")
        self.is_enabled = True

    def auth_disable(self, request: Any) -> None:
        if self.is_enabled:
            self.is_enabled = False
            self.revision += 1
            self.on_revoked("")

    def user_add(self, request: rpc_pb2.AuthUserAddRequest) -> None:
        if not request.name:
            raise etcd_error("user name is empty")
        if request.name in self.users:
            raise etcd_error("user name already exists")
        password = "" if request.options.no_password else request.hashedPassword
        self.users[request.name] = User(request.name, password, [])
        self.revision += 1

    def user_delete(self, request: rpc_pb2.AuthName) -> None:
        if self.is_enabled and request.name == ROOT:
            raise etcd_error("invalid auth management")
        self.user(request.name)
        del self.users[request.name]
        self.revision += 1
        self.on_revoked(request.name)

    def user_change_password(self, request: rpc_pb2.AuthUserChangePasswordRequest) -> None:
        self.user(request.name).password = request.hashedPassword
        self.revision += 1
        self.on_revoked(request.name)

    def user_grant_role(self, request: rpc_pb2.AuthUserGrantRoleRequest) -> None:
        user = self.user(request.user)
        if request.role != ROOT:
            self.role(request.role)
        if request.role not in user.roles:
            user.roles = sorted([*user.roles, request.role])
            self.revision += 1

    def user_revoke_role(self, request: rpc_pb2.AuthUserRevokeRoleRequest) -> None:
        if self.is_enabled and request.name == ROOT and request.role == ROOT:
            raise etcd_error("invalid auth management")
        user = self.user(request.name)
        if request.role not in user.roles:
            raise etcd_error("role is not granted to the user")
        user.roles.remove(request.role)
        self.revision += 1

    def role_add(self, request: rpc_pb2.AuthName) -> None:
        if not request.name:
            raise etcd_error("role name is empty")
        if request.name in self.roles:
            raise etcd_error("role name already exists")
        self.roles[request.name] = Role(request.name, [])
        self.revision += 1

    def role_delete(self, request: rpc_pb2.AuthRole) -> None:
        if self.is_enabled and request.role == ROOT:
            raise etcd_error("invalid auth management")
        self.role(request.role)
        del self.roles[request.role]
        for user in self.users.values():
            if request.role in user.roles:
                user.roles.remove(request.role)
        self.revision += 1

    def role_grant_permission(self, request: rpc_pb2.AuthRoleGrantPermissionRequest) -> None:
        if not request.HasField("perm"):
            raise etcd_error("permission not given")
        granted = Permission(int(request.perm.permType), request.perm.key, request.perm.range_end)
        end = range_bounds(granted.range_end)
        if not granted.key or (end and granted.key >= end):
            raise etcd_error("invalid auth management")
        role = self.role(request.name)
        remaining = [p for p in role.permissions if (p.key, p.range_end) != (granted.key, granted.range_end)]
        role.permissions = sorted([*remaining, granted], key=lambda p: (p.key, p.range_end))
        self.revision += 1

    def role_revoke_permission(self, request: rpc_pb2.AuthRoleRevokePermissionRequest) -> None:
        role = self.role(request.role)
        remaining = [p for p in role.permissions if (p.key, p.range_end) != (request.key, request.range_end)]
        if len(remaining) == len(role.permissions):
            raise etcd_error("permission is not granted to the role")
        role.permissions = remaining
        self.revision += 1

    # -- Snapshots

    def dump(self) -> AuthSnapshot:
        users = [User(user.name, user.password, list(user.roles)) for user in self.users.values()]
        roles = [Role(role.name, list(role.permissions)) for role in self.roles.values()]
        return AuthSnapshot(self.is_enabled, self.revision, users, roles)

    def restore(self, dump: AuthSnapshot) -> None:
        self.is_enabled = dump.is_enabled
        self.revision = dump.revision
        self.users = {user.name: user for user in dump.users}
        self.roles = {role.name: role for role in dump.roles}
        self.on_revoked("")
