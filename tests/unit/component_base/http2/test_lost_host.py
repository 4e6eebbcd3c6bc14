"""A host that vanishes from the network sends no sign: its clients have to notice."""

from __future__ import annotations

import asyncio
import subprocess

import pytest

from component_base.http2.channel import Http2Channel
from component_base.http2.server import GrpcServer
from component_base.rpc import Code, RpcError
from tests.support.hosts.host import network_host
from tests.unit.component_base.http2.test_calls import ClientAndServer, Handler, hosted

pytestmark = [pytest.mark.slow, pytest.mark.root]


async def _lose_the_network() -> list[Code]:
    """How calls end that wait for a response, and streams that nobody sends anything on."""
    handler = Handler()
    host = hosted(GrpcServer, handler)
    port = host.add_listener("127.0.0.1:0")
    await host.start()
    busy, idle = (ClientAndServer(Http2Channel(f"127.0.0.1:{port}", dead_peer_timeout=1.0), handler) for _ in range(2))
    assert await busy.put(b"k", b"value") == b"value"
    watch = idle.keep_alive(1, then=asyncio.Event().wait())
    await anext(watch)
    subprocess.run(["ip", "link", "set", "lo", "down"], check=True)  # noqa: ASYNC221 - it takes a moment
    results = []
    for call in (busy.put(b"k"), anext(watch)):
        with pytest.raises(RpcError) as refused:
            await asyncio.wait_for(call, 25)  # the channel's own pings take 40 s
        results.append(refused.value.code)
    return results


def test_calls_and_streams_to_lost_host_fail() -> None:
    host = network_host("lost-host")
    try:
        assert host.do(lambda: asyncio.run(_lose_the_network())) == [Code.UNAVAILABLE] * 2
    finally:
        host.close()
