"""Over a connection, members compare their contents, and followers ask the leader for the remaining time of leases."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator

import pytest

from component_base.http2.channel import Http2Channel
from component_base.http2.server import GrpcServer
from component_base.rng import seeded
from component_base.rpc import Code, RpcError, RpcService
from etcd_raft.front.server import create_services
from etcd_raft.interfaces import Member
from etcd_raft.store import requests
from etcd_raft.store.corruption import CorruptionChecker, compute_hash
from etcd_raft.store.machine import CORRUPT, StoreMachine
from etcd_raft.transport.peer_queries import PEER_STORE, PeerQueries
from skiff_pb.etcd import rpc_pb2
from tests.support.manual_clock import ManualClock
from tests.unit.etcd_raft.server.single_node import SingleNode

SERVICES = rpc_pb2.DESCRIPTOR.services_by_name


class Half(SingleNode):
    """One of two members; the test writes to their stores."""

    def __init__(self, number: int, members: list[Member]) -> None:
        super().__init__(StoreMachine())
        self.member_id = number
        self.leader_id = 1
        self.is_leader = number == 1
        self.known = members

    def members(self) -> list[Member]:
        return self.known


class Pair:
    def __init__(self) -> None:
        self.clock = ManualClock()
        self.members: list[Member] = []
        self.nodes = [Half(1, self.members), Half(2, self.members)]
        self.peers = [PeerQueries(node, None) for node in self.nodes]
        self.hosts: list[GrpcServer] = []
        self.channels: list[Http2Channel] = []

    async def start(self) -> None:
        for node, peers in zip(self.nodes, self.peers, strict=True):
            hosted = create_services(node, node.store, self.clock, seeded(1), None, peers)
            host = GrpcServer([*hosted, RpcService(PEER_STORE, peers)])
            port = host.add_listener("127.0.0.1:0")
            await host.start()
            self.hosts.append(host)
            self.channels.append(Http2Channel(f"127.0.0.1:{port}"))
            self.members.append(Member(node.member_id, f"m{node.member_id}", (f"http://127.0.0.1:{port}",), ()))

    async def both(self, data: bytes) -> None:
        for node in self.nodes:
            await node.propose(data)

    async def stop(self) -> None:
        for channel in self.channels:
            await channel.close()
        for host in self.hosts:
            await host.stop(0)


@pytest.fixture
async def pair() -> AsyncIterator[Pair]:
    member_pair = Pair()
    await member_pair.start()
    yield member_pair
    await member_pair.stop()


def put(key: bytes, value: bytes) -> bytes:
    return requests.encode_request(rpc_pb2.PutRequest(key=key, value=value))


async def test_diverged_member_is_reported_and_writes_stop(pair: Pair) -> None:
    watch = CorruptionChecker(pair.nodes[0], pair.nodes[0].store, pair.peers[0], pair.clock, 10.0)
    await pair.both(put(b"k", b"v"))
    assert await watch.find_mismatched_members() == []
    await pair.nodes[0].propose(put(b"k", b"right"))
    await pair.nodes[1].propose(put(b"k", b"wrong"))
    watching = asyncio.ensure_future(watch.run())
    async with asyncio.timeout(30):
        while not pair.nodes[0].store.alarms:
            pair.clock.advance(10.0)
            await asyncio.sleep(0.001)
    assert pair.nodes[0].store.alarms == {(2, CORRUPT)}
    watching.cancel()
    for name, request in (
        ("Put", rpc_pb2.PutRequest(key=b"k")),
        ("DeleteRange", rpc_pb2.DeleteRangeRequest(key=b"k")),
        ("LeaseRevoke", rpc_pb2.LeaseId(ID=7)),
    ):
        with pytest.raises(RpcError) as caught:
            await pair.channels[0].unary(SERVICES["Lease" if name == "LeaseRevoke" else "KV"], name, request)
        assert (caught.value.code, caught.value.message) == (Code.DATA_LOSS, "etcdserver: corrupt cluster")
    read = await pair.channels[0].unary(SERVICES["KV"], "Range", rpc_pb2.RangeRequest(key=b"k"))
    assert read.kvs[0].value == b"right"
    disarm = rpc_pb2.AlarmRequest(action="DEACTIVATE", memberID=2, alarm="CORRUPT")
    await pair.channels[0].unary(SERVICES["Maintenance"], "Alarm", disarm)
    await pair.channels[0].unary(SERVICES["KV"], "Put", rpc_pb2.PutRequest(key=b"k"))


async def test_members_that_were_compacted_differently_are_not_compared(pair: Pair) -> None:
    watch = CorruptionChecker(pair.nodes[0], pair.nodes[0].store, pair.peers[0], pair.clock, 10.0)
    for value in (b"1", b"2", b"3"):
        await pair.both(put(b"k", value))
    await pair.nodes[0].propose(requests.encode_request(rpc_pb2.CompactionRequest(revision=3)))
    assert await watch.find_mismatched_members() == []
    pair.members[1] = Member(2, "m2", ("http://127.0.0.1:1",), ())
    assert await watch.find_mismatched_members() == [], "who does not answer is not accused"


async def test_hash_is_independent_of_later_writes_and_history(pair: Pair) -> None:
    store = pair.nodes[0].store
    for number in range(20):
        await pair.both(put(b"k%d" % (number % 7), b"%d" % number))
    await pair.both(requests.encode_request(rpc_pb2.DeleteRangeRequest(key=b"k3")))
    revision, before = store.keyspace.revision, await compute_hash(store)
    restored = StoreMachine()
    restored.restore(list(store.snapshot()))
    assert await compute_hash(restored) == before
    await pair.nodes[0].propose(requests.encode_request(rpc_pb2.DeleteRangeRequest(key=b"k", range_end=b"k6")))
    await pair.nodes[0].propose(put(b"k3", b"again"))
    await pair.nodes[0].propose(put(b"k6", b"other"))
    assert await compute_hash(store, revision) == before
    assert await compute_hash(pair.nodes[1].store, revision) == before
    assert (await compute_hash(store, revision - 1)).hash != before.hash


async def test_follower_queries_leader_for_lease_ttl(pair: Pair) -> None:
    await pair.both(requests.encode_request(requests.LeaseGrant(7, 100)))
    pair.clock.advance(40.0)
    await pair.channels[0].unary(SERVICES["Lease"], "LeaseTimeToLive", rpc_pb2.LeaseTimeToLiveRequest(ID=7))
    renewed = pair.channels[0].stream(SERVICES["Lease"], "LeaseKeepAlive", _once(7))
    assert (await anext(renewed)).TTL == 100
    await renewed.aclose()
    response = await pair.channels[1].unary(SERVICES["Lease"], "LeaseTimeToLive", rpc_pb2.LeaseTimeToLiveRequest(ID=7))
    assert response.TTL == 100, "the follower's own clock would say 60"
    pair.nodes[1].leader_id = 0
    with pytest.raises(RpcError, match="no leader"):
        await pair.channels[1].unary(SERVICES["Lease"], "LeaseTimeToLive", rpc_pb2.LeaseTimeToLiveRequest(ID=7))


async def _once(lease: int) -> AsyncIterator[rpc_pb2.LeaseId]:
    yield rpc_pb2.LeaseId(ID=lease)
