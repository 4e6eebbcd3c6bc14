"""The reads in a transaction that writes are only done for its client.

Their answer may be many times as large as the store. If it did not fit into memory, and everybody computed it, all
members would end, and again at each start, since the request is in the log.
"""

from __future__ import annotations

import pytest

from etcd_raft.interfaces import EtcdError
from etcd_raft.store import requests
from etcd_raft.store.machine import StoreMachine
from etcd_raft.store.mvcc.record import Reply
from skiff_pb.etcd import rpc_pb2
from tests.unit.etcd_raft import members
from tests.unit.etcd_raft.mvcc.test_transactions import get, nested, put


@pytest.fixture(autouse=True)
def real_stores(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(members, "Journal", StoreMachine)


def states(crew: members.Crew) -> dict[int, tuple[list[bytes], int]]:
    """The keys of each member, and how many ranges it has read."""
    found = {}
    for member, machine in dict[int, object](crew.machines).items():
        assert isinstance(machine, StoreMachine)
        found[member] = (sorted(machine.space.live), machine.space.ranges)
    return found


async def test_only_the_member_that_was_asked_reads_and_not_again_after_a_restart() -> None:
    request = rpc_pb2.TxnRequest(success=[put(b"a", b"1"), get(b"a"), nested(success=[get(b"a"), put(b"b")])])
    async with members.Crew(3) as crew:
        asked = crew.follower().member_id
        for _ in range(2):
            reply = await crew.wires.nodes[asked].propose(requests.entry(request))
            assert isinstance(reply, Reply)
            assert rpc_pb2.TxnResponse.FromString(reply.body).responses[1].response_range.kvs[0].value == b"1"
        await crew.pass_time(0.5)
        assert states(crew) == {member: ([b"a", b"b"], 4 if member == asked else 0) for member in (1, 2, 3)}
        await crew.stop(asked)
        crew.start(asked)
        await crew.pass_time(0.5)
        assert list(states(crew).values()) == [([b"a", b"b"], 0)] * 3


async def test_a_read_that_is_refused_prevents_the_writes_on_all_members() -> None:
    request = rpc_pb2.TxnRequest(success=[put(b"a"), get(b"a", revision=9)])
    async with members.Crew(3) as crew:
        assert isinstance(await crew.follower().propose(requests.entry(request)), EtcdError)
        await crew.pass_time(0.5)
        assert list(states(crew).values()) == [([], 0)] * 3
