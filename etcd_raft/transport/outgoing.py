"""Sends messages to the other members: one stream to each, reopened in the background, and one for each snapshot.

Delivery is not reliable, and Raft does not need it: when a stream breaks, waiting messages are dropped and the core is
informed. The stream to a peer that is silent for a while is closed, to notice the end of a partition soon.
"""

import asyncio
import logging
import math
import socket
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace
from functools import partial
from typing import Protocol

from component_base.backoff import Backoff
from component_base.clock import Clock
from component_base.http2.channel import DATASTORE_MESSAGE_BYTES, Http2Channel, RequestStream
from component_base.metric_types import Counter, DurationHistogram
from component_base.rpc import ClientTls, RpcError
from component_base.tasks import spawn
from component_base.tcp_liveness import ACK_TIMEOUT_SECONDS, is_peer_unreachable
from etcd_raft.interfaces import Member, unavailable_error
from etcd_raft.raft.messages import Message, MessageType, SnapshotMeta
from etcd_raft.transport import wire
from etcd_raft.transport.addresses import hosts_of, parse_url
from etcd_raft.transport.mailbox import CrossThreadMailbox
from etcd_raft.transport.peer_queries import call_peer
from etcd_raft.transport.snapshot_stream import iter_snapshot_parts
from etcd_raft.wal.records import CorruptionError
from etcd_raft.wal.snapshots import SnapshotFile, SnapshotWriter
from skiff_pb.raft import peer_pb2

log = logging.getLogger(__name__)

PEER = peer_pb2.DESCRIPTOR.services_by_name["Peer"]
OUTBOX_BYTES = 64 << 20
OUTBOX_MESSAGES = 8192
MAX_LOGGED_ERRORS = 8
REMOVED = "the member has been permanently removed from the cluster"
SNAPSHOT_SECONDS = 600.0
#: A failed snapshot is reported after a pause that doubles: the leader sends it again at once, also to a full disk.
INITIAL_BACKOFF, MAX_BACKOFF = 0.25, 10.0
#: After so many seconds without an acknowledgement, the peer is looked for at its next address.
DEAD_PEER_SECONDS = 5.0
SENT = Counter("etcd_network_peer_sent_bytes_total", "Bytes sent to peers.", ("To",))
SEND_FAILURES = Counter("etcd_network_peer_sent_failures_total", "Times that sending to a peer failed.", ("To",))
HEARTBEAT_FAILURES = Counter("etcd_server_heartbeat_send_failures_total", "Times that a peer could not be sent to.")
ROUND_TRIP = DurationHistogram(
    "etcd_network_peer_round_trip_time_seconds",
    "Round-trip time between peers.",
    ("To",),
    buckets=tuple(0.0001 * 2**n for n in range(16)),
)


class ConnectedNode(Protocol):
    """The interface of the local Raft node that the peer transport calls."""

    @property
    def cluster_id(self) -> int: ...
    @property
    def member_id(self) -> int: ...
    @property
    def peer_urls(self) -> Sequence[str]:
        """The peer's own URLs, as far as it knows them."""
        ...

    def peer_unreachable(self, member: int) -> None: ...
    def snapshot_sent(self, member: int, arrived: bool) -> None: ...
    def snapshot_unreadable(self) -> None: ...
    def on_removal_reported(self) -> None: ...
    def deliver(self, messages: Iterable[Message]) -> None: ...
    def wants_snapshot(self, message: Message) -> bool: ...
    def is_removed_member(self, member: int) -> bool: ...
    def add_unknown_peer(self, member: int, urls: Sequence[str]) -> None:
        """Records the peer URLs that a connecting member has announced."""
        ...

    def members(self) -> list[Member]: ...
    async def promote_member(self, member_id: int) -> None: ...


class SnapshotFiles(Protocol):
    """The snapshots on disk; all methods block, and touch nothing else."""

    def find_snapshot(self, meta: SnapshotMeta) -> SnapshotFile | None: ...
    def chunks(self, snapshot: SnapshotFile) -> Iterator[bytes]: ...
    def create_snapshot(self, meta: SnapshotMeta, roster: bytes, origin: str = "own") -> SnapshotWriter: ...


class _Outbox:
    """Messages that wait for one peer; limited in size."""

    def __init__(self) -> None:
        self.messages: list[bytes] = []
        self._size = 0

    def put(self, data: bytes) -> bool:
        if self._size + len(data) > OUTBOX_BYTES or len(self.messages) >= OUTBOX_MESSAGES:
            return False
        self.messages.append(data)
        self._size += len(data)
        return True

    def take(self) -> tuple[list[bytes], int]:
        """As many messages as fit into one envelope, and their size."""
        messages = self.messages
        count = 0
        size = 0
        for data in messages:
            if count and size + len(data) > wire.MAX_ENVELOPE_BYTES:
                break
            count = count + 1
            size = size + len(data)
        self.messages = messages[count:]
        self._size -= size
        return messages[:count], size


class PeerTransport:
    """Sends Raft messages and snapshots to peers.

    Set `listener` before the first `send`, since node and transport refer to each other. See `thread` for threading.
    """

    listener: ConnectedNode

    def __init__(
        self,
        cluster_id: int,
        member_id: int,
        tls: ClientTls | None,
        source: SnapshotFiles,
        clock: Clock,
        ack_timeout: float = 3.0,
        fallback_hosts: Callable[[], Sequence[str]] = tuple,
        advertised_urls: Sequence[str] = (),
    ) -> None:
        """`fallback_hosts` returns additional hosts to try for a member that is unreachable at its URLs.

        `advertised_urls` say where this member is now, which the roster may not know yet.
        """
        self._advertised_urls = advertised_urls
        self.cluster_id = cluster_id
        self.member_id = member_id
        self.tls = tls
        self.source = source
        self.clock = clock
        self.ack_timeout = ack_timeout
        self._fallback_hosts = fallback_hosts
        self._peers: dict[int, _Peer] = {}
        self.own_urls: Sequence[str] = ()
        #: Called before there is a peer, unless a second thread runs; that sets the two mailboxes.
        self.on_first_peer: Callable[[], None] = lambda: None
        self.to_peers: CrossThreadMailbox | None = None
        self.to_node: CrossThreadMailbox | None = None

    def _run_on_peer_thread(self, work: Callable[[], None]) -> None:
        if self.to_peers is None:
            work()
        else:
            self.to_peers.post(work)

    def run_on_node_thread(self, work: Callable[[], None]) -> None:
        if self.to_node is None:
            work()
        else:
            self.to_node.post(work, block=True)

    def send(self, messages: Sequence[Message]) -> None:
        if self.to_peers is None:
            self._send(messages)
        elif self.to_peers.has_room():
            size = sum([len(entry.data) for message in messages for entry in message.entries])
            self.to_peers.post(partial(self._send, tuple(messages)), size)
        else:
            for message in messages:
                self.listener.peer_unreachable(message.to)
                if message.kind is MessageType.SNAPSHOT:
                    self.listener.snapshot_sent(message.to, False)

    def _send(self, messages: Sequence[Message]) -> None:
        addressed: dict[_Peer, None] = {}
        for message in messages:
            peer = self._peers.get(message.to)
            if peer is not None:
                peer.send(message)
                addressed[peer] = None
            elif message.kind is MessageType.SNAPSHOT:
                self.run_on_node_thread(partial(self.listener.snapshot_sent, message.to, False))
        for peer in addressed:
            peer.flush()

    def set_peers(self, members: Sequence[Member]) -> None:
        if members and self.to_peers is None:
            self.on_first_peer()
        self._run_on_peer_thread(
            partial(self._set_peers, {member.id: member.peer_urls for member in members}, self.listener.peer_urls)
        )

    def _set_peers(self, urls_by_member: dict[int, tuple[str, ...]], own_urls: Sequence[str]) -> None:
        self.own_urls = tuple(dict.fromkeys([*own_urls, *self._advertised_urls]))
        for member, peer in list(self._peers.items()):
            if peer.is_connected and urls_by_member.get(member):
                peer.urls = urls_by_member[member]  # it has confirmed its ID, and the quorum may need this stream
            elif urls_by_member.get(member) != peer.urls:
                self._peers.pop(member).stop()
        for member, urls in urls_by_member.items():
            if member not in self._peers and urls:
                self._peers[member] = _Peer(self, member, urls)

    def on_announcement(self, member: int, urls: Sequence[str]) -> None:
        """Records where a member that has connected says it is."""

        def record() -> None:
            if (peer := self._peers.get(member)) is not None:
                peer.announced_urls = urls

        self._run_on_peer_thread(record)

    def candidate_urls(self, urls: Sequence[str], announced: Sequence[str]) -> list[str]:
        """Returns the URLs at which to try a Raft peer: `urls`, then the same port on the hosts that it has announced,
        the fallback hosts and the hosts of all members.

        Members may have exchanged addresses, so a host is left out only while another member is known to be there.
        A wrong guess is harmless, since the receiver checks the cluster ID and the member ID.
        """
        peers = self._peers.values()
        occupied = hosts_of([*self._advertised_urls, *(peer.url for peer in peers if peer.is_connected)])
        recorded = hosts_of([*self.own_urls, *(url for peer in peers for url in peer.urls)])
        hosts = [host for host in (*hosts_of(announced), *self._fallback_hosts(), *recorded) if host not in occupied]
        primary = parse_url(urls[0])
        return list(dict.fromkeys([*urls, *(str(replace(primary, host=host)) for host in hosts)]))

    async def promote(self, leader: int, member_id: int) -> None:
        peer = self._peers.get(leader)
        if peer is None:
            raise unavailable_error("no leader")
        await call_peer(peer.url, self.tls, PEER, "Promote", peer_pb2.PromoteRequest(member_id=member_id), 7.0)

    def is_connected(self, member: int) -> bool:
        peer = self._peers.get(member)
        return peer is not None and peer.is_connected

    def is_host_down(self, member: int) -> bool:
        peer = self._peers.get(member)
        if peer is not None and (self.to_peers is None or self.to_peers.has_room()):
            self._run_on_peer_thread(peer.probe)
        return peer is not None and peer.is_host_down()

    def is_reachable(self, member: int) -> bool:
        peer = self._peers.get(member)
        return peer is not None and peer.is_connected and not peer.is_host_down()

    async def close(self) -> None:
        peers = list(self._peers.values())
        self._peers.clear()
        for peer in peers:
            peer.stop()
        await asyncio.gather(*(peer.task for peer in peers), return_exceptions=True)


class _Peer:
    """The outgoing connection to one member.

    The node's thread may use only `url`, `is_connected` and `is_host_down`.
    """

    def __init__(self, transport: PeerTransport, member: int, urls: tuple[str, ...]) -> None:
        self.urls = urls
        self.announced_urls: Sequence[str] = ()
        #: The URL in use.
        self.url = urls[0]
        self.is_connected = False
        self._transport = transport
        self._member = member
        self._name = f"{member:x}"
        self._outbox = _Outbox()
        #: Only set while the connection is open.
        self._requests: RequestStream | None = None
        #: A copy: the event loop may close its own at any time, and another file may get that number.
        self._socket: socket.socket | None = None
        #: When the oldest envelope without a receipt was sent.
        self._oldest_unacked_at = math.inf
        self._draining: asyncio.Task[None] | None = None
        self._sequence = 0
        self._last_receipt_at = 0.0
        #: When the latest envelopes without a receipt were sent; older ones are not needed.
        self._sent_at: deque[tuple[int, float]] = deque(maxlen=4096)
        #: Problems that were logged since the connection last worked, so that each is logged only once.
        self._logged_errors: set[str] = set()
        self._snapshots: set[asyncio.Task[bool]] = set()
        self._snapshot_backoff = Backoff(INITIAL_BACKOFF, MAX_BACKOFF)
        self.task = spawn(self._run(), f"peer-{member:x}")

    def send(self, message: Message) -> None:
        """Sent with the next `flush`; a snapshot is sent at once, in a call of its own."""
        if message.kind is MessageType.SNAPSHOT:
            task = spawn(self._send_snapshot(message), f"snapshot-to-{self._member:x}")
            self._snapshots.add(task)
            task.add_done_callback(self._on_snapshot_done)
        elif not self._outbox.put(wire.encode(message)):
            self._fail()

    def _fail(self) -> None:
        SEND_FAILURES.add(self._name)
        HEARTBEAT_FAILURES.add()
        self._transport.run_on_node_thread(partial(self._transport.listener.peer_unreachable, self._member))

    def flush(self) -> None:
        """Sends waiting messages before it returns, since the caller may write to its disk next.

        While the peer accepts no more data, messages wait here, where their size is limited.
        """
        requests = self._requests
        if requests is None:
            return
        while self._outbox.messages:
            if requests.is_blocked:
                self._draining = self._draining or spawn(self._drain(requests), f"draining-{self._member:x}")
                return
            self._send_envelope(requests)

    async def _drain(self, requests: RequestStream) -> None:
        await requests.drain()
        self._draining = None
        self.flush()

    def _send_envelope(self, requests: RequestStream) -> None:
        """Sends one envelope, an empty one if no messages wait."""
        transport = self._transport
        messages, size = self._outbox.take()
        self._sequence += 1
        envelope = peer_pb2.Envelope(messages=messages, sequence=self._sequence)
        if self._sequence == 1:
            envelope.cluster_id = transport.cluster_id
            envelope.sender = transport.member_id
            envelope.receiver = self._member
            envelope.sender_urls.extend(transport.own_urls)
        self._sent_at.append((self._sequence, transport.clock.monotonic()))
        self._oldest_unacked_at = self._sent_at[0][1]
        SENT.add(self._name, by=size)
        requests.send(envelope.SerializeToString())

    def _on_stream_opened(self, requests: RequestStream) -> None:
        self._requests, self._socket = requests, requests.copy_socket()
        # Sent even without messages: this member may have been removed, or have connected to the wrong cluster.
        self._send_envelope(requests)
        self.flush()

    def probe(self) -> None:
        """If all envelopes were acknowledged, sends an empty one, so that the host has something to acknowledge."""
        if self._requests is not None and not self._sent_at:
            self._send_envelope(self._requests)

    def is_host_down(self) -> bool:
        """Whether the host acknowledges nothing; False if all envelopes were acknowledged."""
        return (
            self._transport.clock.monotonic() - self._oldest_unacked_at >= ACK_TIMEOUT_SECONDS
            and is_peer_unreachable(self._socket)
        )

    def stop(self) -> None:
        self.task.cancel()
        for task in self._snapshots:
            task.cancel()

    async def _run(self) -> None:
        attempt = 0
        last_tried: dict[str, int] = {}
        while True:
            attempt += 1
            try:
                candidates = self._transport.candidate_urls(self.urls, self.announced_urls)
                last_tried = {url: last_tried.get(url, 0) for url in candidates}
                self.url = min(last_tried, key=last_tried.__getitem__)
                last_tried[self.url] = attempt
                await self._stream(self.url)
            except (RpcError, OSError, ValueError) as error:
                if isinstance(error, RpcError) and error.message == REMOVED:
                    self._transport.run_on_node_thread(self._transport.listener.on_removal_reported)
                error_text = str(error)
                if error_text not in self._logged_errors and len(self._logged_errors) < MAX_LOGGED_ERRORS:
                    log.warning("the connection to member %x at %s is down: %s", self._member, self.url, error_text)
                    self._logged_errors.add(error_text)
            if self.is_connected:
                last_tried[self.url] = -1  # most likely, it has only restarted
            self.is_connected = False
            self._outbox = _Outbox()
            self._fail()
            await self._transport.clock.sleep(0.1 if attempt < 3 else 0.5)

    async def _stream(self, url: str) -> None:
        address = parse_url(url)
        tls = self._transport.tls if address.is_tls else None
        channel = Http2Channel(
            address.target, tls, dead_peer_timeout=DEAD_PEER_SECONDS, max_message_bytes=DATASTORE_MESSAGE_BYTES
        )
        now = self._transport.clock.monotonic
        self._sequence = 0
        self._sent_at.clear()
        self._last_receipt_at = now()
        watchdog = None
        try:
            async with asyncio.timeout(None) as limit:
                watchdog = spawn(self._watchdog(limit), "peer-watchdog")
                async for receipt in channel.stream(PEER, "Exchange", self._on_stream_opened):
                    self._last_receipt_at = now()
                    while self._sent_at and self._sent_at[0][0] <= receipt.sequence:
                        number, sent_at = self._sent_at.popleft()
                        if number == receipt.sequence:
                            ROUND_TRIP.observe(self._last_receipt_at - sent_at, self._name)
                    self._oldest_unacked_at = self._sent_at[0][1] if self._sent_at else math.inf
                    if not self.is_connected:
                        self.is_connected = True
                        self._logged_errors.clear()
                        log.info("connected to member %x at %s", self._member, url)
        except TimeoutError:
            raise OSError(f"no response for {self._transport.ack_timeout:g} seconds") from None
        finally:
            self._requests = None
            self._oldest_unacked_at = math.inf
            if self._socket is not None:
                self._socket.close()
            if watchdog is not None:
                watchdog.cancel()
            channel.close_now()

    async def _watchdog(self, stream: asyncio.Timeout) -> None:
        """Ends the stream if the peer does not respond although something was sent."""
        clock = self._transport.clock
        limit = self._transport.ack_timeout
        while True:
            await clock.sleep(limit / 3)
            if not self._sent_at:
                self._last_receipt_at = clock.monotonic()
            elif clock.monotonic() - self._last_receipt_at > limit:
                stream.reschedule(asyncio.get_running_loop().time())
                return
            elif self._requests is not None and not self._requests.is_blocked:
                self._send_envelope(self._requests)  # forces a receipt

    # -- Snapshots

    def _on_snapshot_done(self, task: asyncio.Task[bool]) -> None:
        """Also called for a task that was cancelled before it began: the leader waits for this report."""
        self._snapshots.discard(task)
        arrived = not task.cancelled() and task.exception() is None and task.result()
        self._transport.run_on_node_thread(partial(self._transport.listener.snapshot_sent, self._member, arrived))

    async def _send_snapshot(self, message: Message) -> bool:
        assert message.snapshot is not None
        try:
            file = await asyncio.to_thread(self._transport.source.find_snapshot, message.snapshot)
            if file is None:
                raise FileNotFoundError("its file is gone")
            first = peer_pb2.SnapshotPart(
                cluster_id=self._transport.cluster_id,
                sender=self._transport.member_id,
                receiver=self._member,
                message=wire.encode(message),
                membership=file.header.membership,
            )
            parts = iter_snapshot_parts(first, self._transport.source.chunks(file))
            await call_peer(self.url, self._transport.tls, PEER, "InstallSnapshot", parts, SNAPSHOT_SECONDS)
            log.info("member %x has received a snapshot of %d bytes", self._member, file.size)
            self._snapshot_backoff.reset()
            return True
        except RpcError as error:
            log.warning("cannot send a snapshot to member %x: %s", self._member, error)
        except (OSError, CorruptionError) as error:
            log.warning("cannot read the snapshot for member %x, so a new one is written: %s", self._member, error)
            self._transport.run_on_node_thread(self._transport.listener.snapshot_unreadable)
        await self._transport.clock.sleep(self._snapshot_backoff.step())
        return False
