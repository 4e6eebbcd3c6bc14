"""Connections between members on the loopback: authentication, order, reconnection, snapshots."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterable, Iterator, Sequence
from pathlib import Path

import pytest

from component_base.clock import SystemClock
from component_base.http2.channel import Http2Channel
from component_base.http2.server import GrpcServer
from component_base.rpc import RpcError, RpcService
from etcd_raft.interfaces import Member
from etcd_raft.raft.membership import MembershipConfig
from etcd_raft.raft.messages import LogEntry, Message, MessageType, SnapshotMeta
from etcd_raft.transport import wire
from etcd_raft.transport.addresses import read_other_peer_hosts
from etcd_raft.transport.outgoing import PEER, PeerTransport
from etcd_raft.transport.receiving import PeerHandler
from etcd_raft.transport.thread import PeerThread
from etcd_raft.wal.records import MemberIdentity
from etcd_raft.wal.snapshots import SnapshotFile, SnapshotHeader, SnapshotStore, SnapshotWriter
from skiff_pb.raft import peer_pb2
from tests.sim.disk import SimulatedDisk
from tests.support.waiting import until

CLUSTER = 7


class FakeNode:
    """The part of a node that the transport and the handler use."""

    def __init__(self, member_id: int, cluster_id: int = CLUSTER) -> None:
        self.cluster_id, self.member_id = cluster_id, member_id
        self.received: list[Message] = []
        self.unreachable: list[int] = []
        self.snapshots: list[tuple[int, bool]] = []
        self.removed: set[int] = set()
        self.was_removed = False
        self.promoted: list[int] = []
        self.met: dict[int, tuple[str, ...]] = {}

    def deliver(self, messages: Iterable[Message]) -> None:
        self.received += messages

    def wants_snapshot(self, message: Message) -> bool:
        return True

    def is_removed_member(self, member: int) -> bool:
        return member in self.removed

    def members(self) -> list[Member]:
        return [Member(1, "a", ("http://a:1",), ())]

    async def promote_member(self, member_id: int) -> None:
        self.promoted.append(member_id)

    def peer_unreachable(self, member: int) -> None:
        self.unreachable.append(member)

    def snapshot_sent(self, member: int, arrived: bool) -> None:
        self.snapshots.append((member, arrived))

    def snapshot_unreadable(self) -> None:
        pass

    def on_removal_reported(self) -> None:
        self.was_removed = True

    @property
    def peer_urls(self) -> Sequence[str]:
        return (f"http://m{self.member_id}:1",)

    def add_unknown_peer(self, member: int, urls: Sequence[str]) -> None:
        self.met[member] = tuple(urls)


class Files:
    """SnapshotFiles on a simulated disk."""

    def __init__(self) -> None:
        self.disk = SimulatedDisk()
        self.store = SnapshotStore(self.disk, "/snap")

    @property
    def unfinished(self) -> list[str]:
        return [name for name in self.disk.list("/snap") if name.endswith(".tmp")]

    def find_snapshot(self, meta: SnapshotMeta) -> SnapshotFile | None:
        return next((self.store.open(path) for _, _, path in self.store.files()), None)

    def chunks(self, snapshot: SnapshotFile) -> Iterator[bytes]:
        return self.store.chunks(snapshot)

    def create_snapshot(self, meta: SnapshotMeta, roster: bytes, origin: str = "own") -> SnapshotWriter:
        return self.store.create(SnapshotHeader(MemberIdentity(CLUSTER, 2), meta, roster), origin)


class Pair:
    """Member 1 sends, member 2 receives."""

    has_threads = False

    def __init__(self, cluster_of_receiver: int = CLUSTER, silence: float = 3.0, elsewhere: Sequence[str] = ()) -> None:
        self.sender, self.receiver = FakeNode(1), FakeNode(2, cluster_of_receiver)
        self.from_files, self.to_files = Files(), Files()
        self.transport = PeerTransport(CLUSTER, 1, None, self.from_files, SystemClock(), silence, lambda: elsewhere)
        self.transport.listener = self.sender
        self.port = 0
        self.host: GrpcServer | None = None
        self.sending = PeerThread(self.transport)

    async def listen(self) -> None:
        services = [RpcService(PEER, PeerHandler(self.receiver, self.to_files, SystemClock()))]
        self.host = GrpcServer(services)
        self.port = self.host.add_listener(f"127.0.0.1:{self.port}")
        await self.host.start()
        self.back = PeerTransport(CLUSTER, 2, None, self.to_files, SystemClock())
        self.receiving = PeerThread(self.back)
        if self.has_threads:
            self.transport.on_first_peer = lambda: self.sending.start(GrpcServer([]), [])
            self.receiving.start(self.host, services)
            await asyncio.sleep(0)  # the first host stops

    async def stop_listening(self) -> None:
        assert self.host is not None
        await self.host.stop(0)
        await self.receiving.stop()

    async def __aenter__(self) -> Pair:
        await self.listen()
        self.transport.set_peers([Member(2, "b", (f"http://127.0.0.1:{self.port}",), ())])
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.sending.stop()
        await self.stop_listening()


@pytest.fixture(autouse=True, params=[False, True], ids=["one thread", "two threads"])
def threads(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Pair, "has_threads", request.param)


def heartbeat(commit: int) -> Message:
    return Message(MessageType.HEARTBEAT, 2, 1, 3, commit=commit)


async def test_a_member_that_has_moved_is_found_on_another_host() -> None:
    async with Pair(elsewhere=["127.0.0.1"]) as pair:
        pair.transport.set_peers([Member(2, "b", (f"http://127.0.0.9:{pair.port}",), ())])
        await until(lambda: pair.transport.is_connected(2))
        pair.transport.send([heartbeat(1)])
        await until(lambda: pair.receiver.received)


async def test_a_member_is_found_at_the_recorded_address_of_another() -> None:
    async with Pair(elsewhere=["127.0.0.1"]) as pair:
        hosts = {2: "127.0.0.9", 3: "127.0.0.1"}
        pair.transport.set_peers([])
        pair.transport.set_peers([Member(n, "", (f"http://{host}:{pair.port}",), ()) for n, host in hosts.items()])
        await until(lambda: pair.transport.is_connected(2))
        assert not pair.transport.is_connected(3)


async def test_a_member_is_found_at_the_address_that_it_announces() -> None:
    async with Pair() as pair:
        pair.transport.set_peers([])
        pair.transport.set_peers([Member(2, "b", (f"http://127.0.0.9:{pair.port}",), ())])
        pair.transport.on_announcement(2, ["nonsense", f"http://127.0.0.1:{pair.port}"])
        await until(lambda: pair.transport.is_connected(2))


def test_hosts_are_read_leniently(tmp_path: Path) -> None:
    file, own = tmp_path / "hosts", ["https://10.0.0.1:2380"]
    assert read_other_peer_hosts(None, own) == read_other_peer_hosts(file, own) == []
    file.write_text("https://10.0.0.1:6443\nhttps://10.0.0.2:6443\nnonsense\nhttps://[fd00::3]:6443\n")
    assert read_other_peer_hosts(file, own) == ["10.0.0.2", "fd00::3"]
    file.write_bytes(b"https://[\xff")
    assert read_other_peer_hosts(file, own) == []


async def test_messages_arrive_whole_and_in_order() -> None:
    async with Pair() as pair:
        append = Message(MessageType.APPEND, 2, 1, 3, 2, 9, (LogEntry(10, 3, bytes(300_000)), LogEntry(11, 3)), 9)
        sent = [append, *(heartbeat(n) for n in range(500))]
        pair.transport.send(sent)
        await until(lambda: len(pair.receiver.received) == len(sent))
        assert pair.receiver.received == sent
        await until(lambda: pair.transport.is_connected(2))


async def test_peer_announces_address_on_connect() -> None:
    async with Pair() as pair:
        await until(lambda: pair.receiver.met)
        assert pair.receiver.met == {1: ("http://m1:1",)}
        assert not pair.receiver.received


async def test_idle_member_learns_of_removal() -> None:
    """A learner never opens a connection first."""
    async with Pair() as pair:
        pair.receiver.removed.add(1)
        await until(lambda: pair.sender.was_removed)


async def test_a_peer_that_comes_back_is_reached_again() -> None:
    async with Pair() as pair:
        pair.transport.send([heartbeat(1)])
        await until(lambda: pair.receiver.received and pair.transport.is_reachable(2))
        await pair.stop_listening()
        await until(lambda: pair.sender.unreachable)
        assert not pair.transport.is_reachable(2)
        await pair.listen()
        count = len(pair.receiver.received)

        def again() -> bool:
            pair.transport.send([heartbeat(2)])
            return len(pair.receiver.received) > count

        await until(again)


async def test_other_cluster_is_rejected() -> None:
    async with Pair(cluster_of_receiver=99) as pair:
        pair.transport.send([heartbeat(1)])
        await until(lambda: pair.sender.unreachable)
        assert pair.receiver.received == []


async def test_removed_member_is_notified() -> None:
    async with Pair() as pair:
        pair.receiver.removed.add(1)
        pair.transport.send([heartbeat(1)])
        await until(lambda: pair.sender.was_removed)
        assert pair.receiver.received == []


async def test_snapshot_is_sent_separately_from_stream() -> None:
    async with Pair() as pair:
        meta = SnapshotMeta(50, 3, MembershipConfig(frozenset({1, 2})))
        writer = pair.from_files.store.create(SnapshotHeader(MemberIdentity(CLUSTER, 1), meta, b"roster"))
        chunks = [b"head", bytes(200_000), b"tail"]
        for chunk in chunks:
            writer.write(chunk)
        writer.finish()
        message = Message(MessageType.SNAPSHOT, 2, 1, 3, snapshot=meta)
        pair.transport.send([message])
        await until(lambda: pair.sender.snapshots)
        assert pair.sender.snapshots == [(2, True)]
        assert pair.receiver.received == [message]
        file = pair.to_files.find_snapshot(meta)
        assert file is not None
        assert file.header == SnapshotHeader(MemberIdentity(CLUSTER, 2), meta, b"roster")
        assert list(pair.to_files.chunks(file)) == chunks


async def test_a_snapshot_whose_sender_has_fallen_silent_does_not_hold_up_the_next_one() -> None:
    """The leader may have lost power: such a connection stays open for a long time."""
    async with Pair() as pair:
        meta = SnapshotMeta(50, 3, MembershipConfig(frozenset({1, 2})))
        stale = Message(MessageType.SNAPSHOT, 2, 3, 2, snapshot=SnapshotMeta(40, 2))
        begun = asyncio.Event()

        async def parts() -> AsyncIterator[peer_pb2.SnapshotPart]:
            yield peer_pb2.SnapshotPart(cluster_id=CLUSTER, sender=3, receiver=2, message=wire.encode(stale))
            yield peer_pb2.SnapshotPart(chunk=b"a part")
            begun.set()
            await asyncio.Event().wait()

        channel = Http2Channel(f"127.0.0.1:{pair.port}")
        silent = asyncio.ensure_future(channel.unary(PEER, "InstallSnapshot", parts()))
        await begun.wait()
        await until(lambda: pair.to_files.unfinished)
        writer = pair.from_files.store.create(SnapshotHeader(MemberIdentity(CLUSTER, 1), meta, b"roster"))
        writer.write(b"all")
        writer.finish()
        pair.transport.send([Message(MessageType.SNAPSHOT, 2, 1, 3, snapshot=meta)])
        await until(lambda: pair.sender.snapshots)
        assert pair.sender.snapshots == [(2, True)]
        assert not pair.to_files.unfinished
        with pytest.raises(RpcError, match="CANCELLED"):
            await silent
        await channel.close()


async def test_a_snapshot_that_is_gone_is_reported() -> None:
    async with Pair() as pair:
        pair.transport.send([Message(MessageType.SNAPSHOT, 2, 1, 3, snapshot=SnapshotMeta(50, 3))])
        await until(lambda: pair.sender.snapshots)
        assert pair.sender.snapshots == [(2, False)]


async def test_a_snapshot_for_an_address_that_changes_at_once_is_reported() -> None:
    """Until then the leader sends that member nothing."""
    async with Pair() as pair:
        pair.transport.send([Message(MessageType.SNAPSHOT, 2, 1, 3, snapshot=SnapshotMeta(50, 3))])
        pair.transport.set_peers([Member(2, "b", (f"http://localhost:{pair.port}",), ())])
        await until(lambda: pair.transport.is_connected(2) and pair.sender.snapshots)
        assert pair.sender.snapshots == [(2, False)]


async def test_promotions_reach_the_leader() -> None:
    async with Pair() as pair:
        await until(lambda: pair.transport.is_connected(2))
        await pair.transport.promote(2, 0xABC)
        assert pair.receiver.promoted == [0xABC]


async def test_missing_receipt_triggers_tcp_liveness_check(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("etcd_raft.transport.receiving.RECEIPT_SECONDS", float("inf"))
    async with Pair(silence=600.0) as pair:
        monkeypatch.setattr(
            "etcd_raft.transport.outgoing.is_peer_unreachable", lambda conn: conn.getpeername()[1] == pair.port
        )
        await until(lambda: pair.transport.is_reachable(2))
        await until(lambda: pair.transport.is_host_down(2))
        assert not pair.transport.is_reachable(2)
