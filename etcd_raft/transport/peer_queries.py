"""RPCs between members outside of Raft: KV hashes for corruption checks, and the remaining TTL of leases."""

from collections.abc import Awaitable, Callable
from typing import Any, Final

from google.protobuf.descriptor import ServiceDescriptor

from component_base.http2.channel import DATASTORE_MESSAGE_BYTES, Http2Channel
from component_base.rpc import CallContext, ClientTls, Code, RpcError
from etcd_raft.interfaces import Member, ReplicatedLog, unavailable_error
from etcd_raft.transport.addresses import parse_url
from skiff_pb.raft import peer_pb2

PEER_STORE: Final = peer_pb2.DESCRIPTOR.services_by_name["PeerStore"]
HASH_SECONDS: Final = 60.0
LEASE_SECONDS: Final = 5.0


async def call_peer(
    url: str, tls: ClientTls | None, service: ServiceDescriptor, rpc: str, request: Any, timeout: float
) -> Any:
    """Makes one gRPC call to another member over a new connection. Raises RpcError."""
    address = parse_url(url)
    channel = Http2Channel(address.target, tls if address.is_tls else None, max_message_bytes=DATASTORE_MESSAGE_BYTES)
    try:
        return await channel.unary(service, rpc, request, timeout=timeout)
    finally:
        channel.close_now(aborts=True)


class PeerQueries:
    """The server and client of the PeerStore service.

    Incoming calls are rejected until `hash_handler` and `lease_handler` are set.
    """

    def __init__(self, node: ReplicatedLog, tls: ClientTls | None) -> None:
        self._node = node
        self._tls = tls
        self.hash_handler: Callable[[int], Awaitable[peer_pb2.HashReply]] | None = None
        self.lease_handler: Callable[[int], float] | None = None

    # -- Server

    async def hash_kv(self, request: peer_pb2.HashRequest, context: CallContext) -> peer_pb2.HashReply:
        """Returns this member's KV hash at a revision, once it has caught up."""
        if self.hash_handler is None:
            raise RpcError(Code.UNAVAILABLE, "the member is starting")
        await self._node.read_index()
        return await self.hash_handler(request.revision)

    async def lease_remaining(self, request: peer_pb2.LeaseRequest, context: CallContext) -> peer_pb2.LeaseReply:
        """Returns a lease's remaining TTL. Only the leader serves this, since its clock decides."""
        if self.lease_handler is None or not self._node.is_leader:
            raise RpcError(Code.UNAVAILABLE, "etcdserver: not leader")
        return peer_pb2.LeaseReply(remaining=self.lease_handler(request.id))

    # -- Client

    async def fetch_hash(self, member: Member, revision: int) -> peer_pb2.HashReply:
        """Fetches another member's KV hash at a revision. Raises RpcError."""
        url = member.peer_urls[0]
        request = peer_pb2.HashRequest(revision=revision)
        return await call_peer(url, self._tls, PEER_STORE, "HashKv", request, HASH_SECONDS)

    async def fetch_lease_ttl(self, lease_id: int) -> float:
        """Fetches a lease's remaining seconds from the leader; negative if it does not exist. Raises EtcdError."""
        leader = next((m for m in self._node.members() if m.id == self._node.leader_id), None)
        if leader is None:
            raise unavailable_error("no leader")
        url = leader.peer_urls[0]
        request = peer_pb2.LeaseRequest(id=lease_id)
        try:
            reply = await call_peer(url, self._tls, PEER_STORE, "LeaseRemaining", request, LEASE_SECONDS)
        except RpcError as error:
            raise unavailable_error(f"request timed out: the request to the leader failed: {error.message}") from None
        return float(reply.remaining)
