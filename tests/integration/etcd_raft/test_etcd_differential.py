"""Sends the same random requests to this store and to the machine's etcd; responses, codes and texts must agree."""

from __future__ import annotations

import asyncio
import shutil
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from component_base.http2.channel import Http2Channel
from component_base.rng import Rng, seeded
from component_base.rpc import RpcError
from skiff_pb.etcd import rpc_pb2
from tests.integration.etcd_raft.processes import TIMEOUT, MemberProcess

REQUESTS = 600
KEYS = [b"a", b"a\0", b"ab", b"b", b"c", b"d", b"\0", b"\xff"]
ENDS = [b"", b"", b"\0", b"b", b"d", b"a", b"\xff"]
SERVICES = rpc_pb2.DESCRIPTOR.services_by_name
Op = rpc_pb2.RequestOp

pytestmark = [pytest.mark.slow, pytest.mark.skipif(shutil.which("etcd") is None, reason="etcd is not installed")]


class Requests:
    """Only requests that make sense: some others crash etcd 3.4."""

    def __init__(self, rng: Rng) -> None:
        self.rng = rng
        self.revision = 1

    def draw(self) -> tuple[str, str, Any]:
        rng, lease = self.rng, self.rng.randrange(1, 5)
        draw = rng.random()
        if draw < 0.3:
            return "KV", "Range", self.range()
        if draw < 0.55:
            return "KV", "Put", self.put()
        if draw < 0.65:
            return "KV", "DeleteRange", self.delete()
        if draw < 0.85:
            return "KV", "Txn", self.transaction()
        if draw < 0.87:
            return "KV", "Compact", rpc_pb2.CompactionRequest(revision=max(1, self.revision - rng.randrange(-2, 30)))
        if draw < 0.92:
            return "Lease", "LeaseGrant", rpc_pb2.LeaseGrantRequest(ID=lease, TTL=5000)
        if draw < 0.95:
            return "Lease", "LeaseRevoke", rpc_pb2.LeaseId(ID=lease)
        return "Lease", "LeaseLeases", rpc_pb2.Empty()

    def range(self) -> rpc_pb2.RangeRequest:
        rng = self.rng
        request = rpc_pb2.RangeRequest(key=rng.choice(KEYS), range_end=rng.choice(ENDS), limit=rng.choice([0, 0, 1, 3]))
        if rng.random() < 0.3:
            request.revision = max(0, self.revision - rng.randrange(-2, 8))
        if rng.random() < 0.4:
            request.sort_order = rng.choice([rpc_pb2.RangeRequest.ASCEND, rpc_pb2.RangeRequest.DESCEND])
            request.sort_target = rng.choice([rpc_pb2.RangeRequest.KEY, rpc_pb2.RangeRequest.MOD])
        request.keys_only, request.count_only = rng.random() < 0.1, rng.random() < 0.1
        if rng.random() < 0.1:
            request.min_mod_revision = self.revision // 2
        return request

    def put(self) -> rpc_pb2.PutRequest:
        rng = self.rng
        request = rpc_pb2.PutRequest(key=rng.choice(KEYS), prev_kv=rng.random() < 0.3)
        if rng.random() < 0.1:
            request.ignore_value = True
        else:
            request.value = rng.choice([b"", b"1", b"22"])
        if rng.random() < 0.2:
            request.lease = rng.randrange(1, 5)
        return request

    def delete(self) -> rpc_pb2.DeleteRangeRequest:
        ends = [end for end in ENDS if end != b"\0"]
        return rpc_pb2.DeleteRangeRequest(key=self.rng.choice(KEYS), range_end=self.rng.choice(ends), prev_kv=True)

    def transaction(self) -> rpc_pb2.TxnRequest:
        rng, compare = self.rng, rpc_pb2.Compare
        held = compare(key=rng.choice(KEYS), target=compare.VERSION, result=compare.GREATER, version=rng.randrange(3))
        if rng.random() < 0.5:
            held = compare(key=rng.choice(KEYS), target=compare.VALUE, value=b"1", range_end=rng.choice(ENDS))
        return rpc_pb2.TxnRequest(compare=[held], success=self.operations(), failure=self.operations())

    def operations(self) -> list[rpc_pb2.RequestOp]:
        collected = []
        for _ in range(self.rng.randrange(4)):
            draw = self.rng.random()
            if draw < 0.4:
                collected.append(Op(request_range=self.range()))
            elif draw < 0.8:
                collected.append(Op(request_put=self.put()))
            else:
                collected.append(Op(request_delete_range=self.delete()))
        return collected


async def call_rpc(channel: Http2Channel, service: str, rpc: str, request: Any) -> object:
    try:
        reply = await channel.unary(SERVICES[service], rpc, request)
    except RpcError as rejection:
        return rejection.code, rejection.message
    reply.header.cluster_id = reply.header.member_id = reply.header.raft_term = 0
    if rpc == "LeaseLeases":
        return sorted(lease.ID for lease in reply.leases)
    return reply


@pytest.fixture
async def both(tmp_path: Path) -> AsyncIterator[tuple[Http2Channel, Http2Channel]]:
    ours, theirs = MemberProcess.make("ours", tmp_path), MemberProcess.make("theirs", tmp_path)
    ours.start()
    theirs.start_upstream()
    channels = ours.channel(), theirs.channel()
    async with asyncio.timeout(TIMEOUT):
        for channel in channels:
            reply: object = ()
            while isinstance(reply, tuple):
                await asyncio.sleep(0.05)
                reply = await call_rpc(channel, "KV", "Range", rpc_pb2.RangeRequest(key=b"x"))
    yield channels
    for channel in channels:
        await channel.close()
    ours.end()
    theirs.end()


@pytest.mark.parametrize("seed", [1, 2])
async def test_responses_match_etcd(both: tuple[Http2Channel, Http2Channel], seed: int) -> None:
    requests = Requests(seeded(seed))
    for number in range(REQUESTS):
        service, rpc, request = requests.draw()
        ours, theirs = [await call_rpc(channel, service, rpc, request) for channel in both]
        assert ours == theirs, f"request {number}, {rpc}: {request}"
        if isinstance(theirs, rpc_pb2.PutResponse | rpc_pb2.TxnResponse | rpc_pb2.DeleteRangeResponse):
            requests.revision = theirs.header.revision
