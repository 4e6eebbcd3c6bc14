"""The errors of requests, with the codes and texts that etcd's clients expect."""

from typing import Final

from component_base.rpc import Code
from etcd_raft.interfaces import EtcdError

_TEXTS: Final = {
    Code.OUT_OF_RANGE: (
        "mvcc: required revision has been compacted",
        "mvcc: required revision is a future revision",
        "too large lease TTL",
    ),
    Code.RESOURCE_EXHAUSTED: ("mvcc: database space exceeded",),
    Code.INVALID_ARGUMENT: (
        "key is not provided",
        "key not found",
        "value is provided",
        "lease is provided",
        "too many operations in txn request",
        "duplicate key given in txn request",
        "invalid sort option",
        "request is too large",
        "user name is empty",
        "role name is empty",
        "authentication failed, invalid user ID or password",
        "permission not given",
        "invalid auth management",
        "revision of auth store is old",
    ),
    Code.DATA_LOSS: ("corrupt cluster",),
    Code.NOT_FOUND: ("requested lease not found",),
    Code.FAILED_PRECONDITION: (
        "lease already exists",
        "root user does not exist",
        "root user does not have root role",
        "user name already exists",
        "user name not found",
        "role name already exists",
        "role name not found",
        "role is not granted to the user",
        "permission is not granted to the role",
        "authentication is not enabled",
    ),
    Code.PERMISSION_DENIED: ("permission denied",),
    Code.UNAUTHENTICATED: ("invalid auth token",),
}
_CODES: Final = {text: code for code, texts in _TEXTS.items() for text in texts}


def etcd_error(text: str) -> EtcdError:
    """Returns the EtcdError, with its gRPC code, for one of etcd's known error messages."""
    return EtcdError(_CODES[text], "etcdserver: " + text)
