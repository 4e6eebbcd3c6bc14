"""The format of log entries: one byte for the type of the request, then the request.

Requests of etcd's API keep their protobuf form. The store's own are msgpack arrays.
"""

from collections.abc import Callable, Mapping
from typing import Any, Final

import msgspec
from google.protobuf.message import Message

from skiff_pb.etcd import rpc_pb2

#: A put with only a key and a value, as `mvcc.wire.plain_key` has checked.
PLAIN_PUT: Final = b"p"
TXN: Final = b"T"
AUTH_CHANGE: Final = b"U"


class LeaseGrant(msgspec.Struct, frozen=True, array_like=True):
    """A request to create a lease; `ttl` is in seconds."""

    id: int
    ttl: int


class LeaseRevoke(msgspec.Struct, frozen=True, array_like=True):
    """A request to revoke a lease. `term` is 0 if it comes from a client.

    For an expired lease, the leader gives its term and the count of logged renewals. The request does nothing if the
    entry has another term (that leader's clock no longer counts), or if the lease was renewed since.
    """

    id: int
    term: int = 0
    renewals: int = 0


class LeaseRenew(msgspec.Struct, frozen=True, array_like=True):
    """A keep-alive that arrived at a follower."""

    id: int


class LeaseCheckpoint(msgspec.Struct, frozen=True, array_like=True):
    """The remaining seconds of long leases, as recorded by the leader of `term`."""

    term: int
    remaining: list[tuple[int, int]]


class Alarm(msgspec.Struct, frozen=True, array_like=True):
    """A request to activate or clear a member's NOSPACE or CORRUPT alarm."""

    member_id: int
    alarm: int
    active: bool


class BumpRevision(msgspec.Struct, frozen=True, array_like=True):
    """A request to bump the revision to at least `revision` and compact all earlier history."""

    revision: int
    #: The minimum number of revisions to skip.
    gap: int = 0


class AuthChange(msgspec.Struct, frozen=True, array_like=True):
    """A change of users or roles: the name of the rpc and its request, with hashed passwords."""

    name: str
    request: bytes


class AuthToken(msgspec.Struct, frozen=True, array_like=True):
    """A Raft log request that makes all members accept an auth token, issued to a user whose password was valid at
    `auth_revision`.
    """

    user: str
    token: str
    auth_revision: int


class AuthenticatedRequest(msgspec.Struct, frozen=True, array_like=True):
    """A request on behalf of a user. Permissions are checked again when it is applied, since roles may have changed."""

    user: str
    auth_revision: int
    request: bytes


Request = Message | msgspec.Struct
_KINDS: Final[dict[type, bytes]] = {
    rpc_pb2.PutRequest: b"P",
    rpc_pb2.DeleteRangeRequest: b"D",
    rpc_pb2.TxnRequest: TXN,
    rpc_pb2.CompactionRequest: b"C",
    LeaseGrant: b"G",
    LeaseRevoke: b"R",
    LeaseRenew: b"N",
    LeaseCheckpoint: b"K",
    Alarm: b"A",
    BumpRevision: b"J",
    AuthChange: AUTH_CHANGE,
    AuthToken: b"O",
    AuthenticatedRequest: b"S",
}
_encode = msgspec.msgpack.Encoder().encode
_DECODERS: Final[Mapping[int, Callable[[bytes], Any]]] = {
    kind[0]: request.FromString if issubclass(request, Message) else msgspec.msgpack.Decoder(request).decode
    for request, kind in _KINDS.items()
} | {PLAIN_PUT[0]: rpc_pb2.PutRequest.FromString}


def encode_request(request: Request) -> bytes:
    """Encodes a datastore request for the Raft log: a type byte, followed by its protobuf or MessagePack form."""
    encoded = request.SerializeToString() if isinstance(request, Message) else _encode(request)
    return _KINDS[type(request)] + encoded


def decode_request(entry: bytes) -> Any:
    return _DECODERS[entry[0]](entry[1:])
