"""The reads in a transaction that writes are only done for its client.

Their response may be many times as large as the store. If it did not fit into memory, and everybody computed it, all
members would end, and again at each start, since the request is in the log.
"""

from __future__ import annotations

import pytest

from etcd_raft.interfaces import EtcdError
from etcd_raft.store import requests
from etcd_raft.store.machine import StoreMachine
from etcd_raft.store.mvcc.record import ApplyResult
from skiff_pb.etcd import rpc_pb2
from tests.unit.etcd_raft import members
from tests.unit.etcd_raft.mvcc.test_transactions import get, nested, put


@pytest.fixture(autouse=True)
def real_stores(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(members, "Journal", StoreMachine)


def states(crew: members.MemberGroup) -> dict[int, tuple[list[bytes], int]]:
    """The keys of each member, and how many ranges it has read."""
    results = {}
    for member, machine in dict[int, object](crew.machines).items():
        assert isinstance(machine, StoreMachine)
        results[member] = (sorted(machine.keyspace.live), machine.keyspace.ranges)
    return results


async def test_only_receiving_member_executes_read() -> None:
    request = rpc_pb2.TxnRequest(success=[put(b"a", b"1"), get(b"a"), nested(success=[get(b"a"), put(b"b")])])
    async with members.MemberGroup(3) as crew:
        requested = crew.follower().member_id
        for _ in range(2):
            reply = await crew.wires.nodes[requested].propose(requests.encode_request(request))
            assert isinstance(reply, ApplyResult)
            assert rpc_pb2.TxnResponse.FromString(reply.body).responses[1].response_range.kvs[0].value == b"1"
        await crew.pass_time(0.5)
        assert states(crew) == {member: ([b"a", b"b"], 4 if member == requested else 0) for member in (1, 2, 3)}
        await crew.stop(requested)
        crew.start(requested)
        await crew.pass_time(0.5)
        assert list(states(crew).values()) == [([b"a", b"b"], 0)] * 3


async def test_rejected_read_aborts_writes_on_all_members() -> None:
    request = rpc_pb2.TxnRequest(success=[put(b"a"), get(b"a", revision=9)])
    async with members.MemberGroup(3) as crew:
        assert isinstance(await crew.follower().propose(requests.encode_request(request)), EtcdError)
        await crew.pass_time(0.5)
        assert list(states(crew).values()) == [([], 0)] * 3
