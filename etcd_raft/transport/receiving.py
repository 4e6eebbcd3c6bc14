"""The gRPC service that other members call. It checks sender and receiver before anything reaches the core.

A stream for another cluster or member is rejected by name: the cause is usually a wrong address.
"""

import asyncio
import logging
from collections.abc import AsyncIterator, Callable, Iterable, Sequence
from dataclasses import asdict, dataclass
from typing import Any

from component_base.clock import Clock
from component_base.metric_types import Counter
from component_base.rpc import CallContext, Code, DirectStream, RpcError
from component_base.tasks import to_thread_shielded
from etcd_raft.raft.messages import Message, SnapshotMeta
from etcd_raft.transport import wire
from etcd_raft.transport.outgoing import REMOVED, ConnectedNode, SnapshotFiles
from skiff_pb.raft import peer_pb2

log = logging.getLogger(__name__)

RECEIPT_SECONDS = 0.5
RECEIVED = Counter("etcd_network_peer_received_bytes_total", "Bytes received from peers.", ("From",))
#: An envelope, its messages, and their size.
DecodedEnvelope = tuple[peer_pb2.Envelope, list[Message], int]


def _decode_messages(encoded: Iterable[bytes]) -> list[Message]:
    try:
        return [wire.decode(data) for data in encoded]
    except ValueError as error:
        raise RpcError(Code.INVALID_ARGUMENT, f"cannot decode message: {error}") from None


def decode_envelope(data: bytes) -> DecodedEnvelope:
    """Decodes an envelope of Raft messages. Thread-safe. Raises RpcError."""
    envelope = peer_pb2.Envelope.FromString(data)
    encoded = list(envelope.messages)
    return envelope, _decode_messages(encoded), sum(map(len, encoded))


@dataclass
class PeerHandler:
    """Implements the gRPC service through which other etcd members deliver Raft messages and snapshots."""

    _node: ConnectedNode
    _sink: SnapshotFiles
    _clock: Clock
    #: Gets the ID and the peer URLs of each member that connects.
    _on_announcement: Callable[[int, Sequence[str]], None] = lambda member, urls: None
    #: The call that is receiving a snapshot at present.
    _receiving: asyncio.Task[Any] | None = None

    def _check_ids(self, first: peer_pb2.Envelope | peer_pb2.SnapshotPart) -> None:
        node = self._node
        cluster_id = first.cluster_id
        receiver = first.receiver
        if cluster_id != node.cluster_id:
            raise RpcError(
                Code.FAILED_PRECONDITION,
                f"cluster ID mismatch: this member is of cluster {node.cluster_id:x}, the sender of {cluster_id:x}",
            )
        if receiver != node.member_id:
            raise RpcError(
                Code.FAILED_PRECONDITION,
                f"member ID mismatch: {receiver:x} was dialed at the address of {node.member_id:x}",
            )

    def _check_sender(self, sender: int, messages: list[Message]) -> None:
        if not sender or 0 in [message.sender for message in messages]:
            raise RpcError(Code.INVALID_ARGUMENT, "message has no sender")
        if self._node.is_removed_member(sender):
            raise RpcError(Code.FAILED_PRECONDITION, REMOVED)

    def open_exchange(self, stream: DirectStream) -> Callable[[bytes], None]:
        """Returns the callback for the envelopes of one peer stream; the callback may raise RpcError.

        It needs no task, so the Raft core gets a message in the event-loop iteration in which it was read.
        """
        on_envelope = self.receiver(stream.send)
        return lambda data: on_envelope(decode_envelope(data))

    def receiver(self, send_receipt: Callable[[bytes], None]) -> Callable[[DecodedEnvelope], None]:
        """Returns a callback that delivers one peer stream's decoded Raft messages to the local node.

        Only the callback accesses the node, not this method. `send_receipt` sends an acknowledgement to the peer.
        """
        sender, due = 0, float("-inf")

        def on_envelope(decoded: DecodedEnvelope) -> None:
            nonlocal sender, due
            envelope, messages, size = decoded
            if envelope.sequence == 1:
                sender = envelope.sender
                self._check_ids(envelope)
                self._node.add_unknown_peer(sender, tuple(envelope.sender_urls))
                self._on_announcement(sender, tuple(envelope.sender_urls))
            self._check_sender(sender, messages)
            RECEIVED.add(f"{sender:x}", by=size)
            self._node.deliver(messages)
            if (now := self._clock.monotonic()) >= due:
                due = now + RECEIPT_SECONDS
                send_receipt(peer_pb2.Receipt(sequence=envelope.sequence).SerializeToString())

        return on_envelope

    async def install_snapshot(
        self, requests: AsyncIterator[peer_pb2.SnapshotPart], context: CallContext
    ) -> peer_pb2.Empty:
        first = await anext(aiter(requests))
        self._check_ids(first)
        (message,) = _decode_messages([first.message])
        self._check_sender(first.sender, [message])
        if message.snapshot is None:
            raise RpcError(Code.INVALID_ARGUMENT, "the message names no snapshot")
        if self._node.wants_snapshot(message):
            # A leader sends only one at a time, so an unfinished earlier one comes from a former leader or over a dead
            # connection, and would block the new one.
            while self._receiving is not None:
                earlier = self._receiving
                earlier.cancel()
                await asyncio.wait([earlier])
            self._receiving = asyncio.current_task()
            try:
                await self._receive(requests, message.snapshot, first.membership)
            except OSError as error:
                raise RpcError(Code.UNAVAILABLE, f"cannot write the snapshot: {error}") from None
            finally:
                self._receiving = None
        self._node.deliver([message])
        return peer_pb2.Empty()

    async def _receive(
        self, requests: AsyncIterator[peer_pb2.SnapshotPart], meta: SnapshotMeta, membership: bytes
    ) -> None:
        log.info("catching up: receiving a snapshot up to entry %d", meta.index)
        writer = await asyncio.to_thread(self._sink.create_snapshot, meta, membership, "received")
        try:
            async for part in requests:
                await to_thread_shielded(writer.write, part.chunk)
            file = await to_thread_shielded(writer.finish)
        except BaseException:
            writer.abort()
            raise
        log.info("received a snapshot of %d bytes up to entry %d", file.size, meta.index)

    async def members(self, request: peer_pb2.Empty, context: CallContext) -> peer_pb2.MembersReply:
        node = self._node
        members = [peer_pb2.PeerMember(**asdict(member)) for member in node.members()]
        return peer_pb2.MembersReply(cluster_id=node.cluster_id, member_id=node.member_id, members=members)

    async def promote(self, request: peer_pb2.PromoteRequest, context: CallContext) -> peer_pb2.Empty:
        await self._node.promote_member(request.member_id)
        return peer_pb2.Empty()
