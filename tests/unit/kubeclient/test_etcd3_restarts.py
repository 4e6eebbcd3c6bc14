"""Writes that are on their way while a member of the datastore stops."""

from __future__ import annotations

import asyncio

import pytest

from component_base.http2.server import GrpcServer
from component_base.rpc import CallContext, RpcError, RpcService
from kubeclient.etcd3 import EtcdClient
from skiff_pb.etcd import rpc_pb2


class Member:
    def __init__(self) -> None:
        self.written: list[bytes] = []
        self.host = GrpcServer(
            [RpcService(rpc_pb2.DESCRIPTOR.services_by_name[n], self) for n in ("KV", "Maintenance")]
        )
        self.endpoint = f"127.0.0.1:{self.host.add_listener('127.0.0.1:0')}"

    async def put(self, request: rpc_pb2.PutRequest, context: CallContext) -> rpc_pb2.PutResponse:
        self.written.append(request.key)
        if request.key == b"last":
            await self.host.stop(0)
        return rpc_pb2.PutResponse()

    async def status(self, request: rpc_pb2.Empty, context: CallContext) -> rpc_pb2.StatusResponse:
        return rpc_pb2.StatusResponse(leader=1)


@pytest.mark.parametrize("has_said_so", [True, False], ids=["GOAWAY", "REFUSED_STREAM"])
async def test_unstarted_write_fails_over(has_said_so: bool) -> None:
    first, second = Member(), Member()
    await asyncio.gather(first.host.start(), second.host.start())
    async with EtcdClient([first.endpoint, second.endpoint]) as client:
        try:
            await client.put(b"before", b"")
            first.host.is_stopping = True
            if has_said_so:
                for connection in first.host.connections:
                    connection.go_away()
            await client.put(b"meanwhile", b"")
        finally:
            await asyncio.gather(first.host.stop(0), second.host.stop(0))
    assert (first.written, second.written) == ([b"before"], [b"meanwhile"])


async def test_a_write_that_it_has_begun_is_not_repeated() -> None:
    first, second = Member(), Member()
    await asyncio.gather(first.host.start(), second.host.start())
    async with EtcdClient([first.endpoint, second.endpoint]) as client:
        with pytest.raises(RpcError):
            await client.put(b"last", b"")
    await second.host.stop(0)
    assert (first.written, second.written) == ([b"last"], [])
