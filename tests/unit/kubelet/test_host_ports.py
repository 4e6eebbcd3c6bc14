"""A node reports which of its ports are free, and which programs use the others."""

from __future__ import annotations

import asyncio
import os
import socket
from collections.abc import AsyncIterator

import msgspec
import pytest

from component_base.port_owners import find_listening_process
from contracts.host_ports import CHECK_REQUEST, FREE, PREFIX
from kubelet.node.host_ports import RESTART_SECONDS, HostPortChecker
from kubelet.pod import Pod
from tests.support.quick_clock import QuickClock
from tests.support.waiting import until
from tests.unit.kubelet.fake_api import FakeApi

NODE = "/api/v1/nodes/n"


class HostPortHarness:
    def __init__(self) -> None:
        self.api = FakeApi()
        self.api.put(NODE, {"metadata": {"name": "n"}})
        self.pods: list[Pod] = []
        self.clock = QuickClock()
        self.ports = HostPortChecker("n", self.api, self.clock, lambda: ("127.0.0.1",), lambda: self.pods)

    async def ask(self, port: str) -> str:
        await self.api.patch(NODE, {"metadata": {"annotations": {PREFIX + port: CHECK_REQUEST}}})
        return await self.answer(port)

    def note(self, port: str) -> str:
        return str(self.api.objects[NODE]["metadata"]["annotations"][PREFIX + port])

    async def answer(self, port: str, end: str = "") -> str:
        """`end` is that of the expected response."""

        def is_there() -> bool:
            self.ports.on_node_update(self.api.objects[NODE])
            return self.note(port) != CHECK_REQUEST and self.note(port).endswith(end)

        await until(is_there)
        return self.note(port)


@pytest.fixture
async def bench() -> AsyncIterator[HostPortHarness]:
    created = HostPortHarness()
    running = asyncio.create_task(created.ports.run())
    yield created
    running.cancel()


async def test_port_is_freed_after_listener_closes(bench: HostPortHarness) -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        port = server.getsockname()[1]
        response = await bench.ask(f"tcp-{port}")
        assert response.startswith("used by ")
        assert f"(pid {os.getpid()})" in response
    ended = bench.clock.monotonic()
    assert await bench.answer(f"tcp-{port}", FREE) == FREE
    assert bench.clock.monotonic() - ended >= RESTART_SECONDS, "it may only have been restarted"


async def test_port_release_delay_applies_before_watch_catches_up(bench: HostPortHarness) -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        port = server.getsockname()[1]
        await bench.api.patch(NODE, {"metadata": {"annotations": {PREFIX + f"tcp-{port}": CHECK_REQUEST}}})
        bench.ports.on_node_update(bench.api.objects[NODE])
        await until(lambda: bench.note(f"tcp-{port}") != CHECK_REQUEST)
    ended = bench.clock.monotonic()
    await until(lambda: bench.note(f"tcp-{port}") == FREE)
    assert bench.clock.monotonic() - ended >= RESTART_SECONDS


async def test_host_ports_of_pods_count(bench: HostPortHarness) -> None:
    ports = [{"containerPort": 80, "hostPort": 8080, "protocol": "TCP"}]
    body = {"metadata": {"name": "edge", "namespace": "x"}, "spec": {"containers": [{"name": "c", "ports": ports}]}}
    bench.pods = [msgspec.convert(body, Pod)]
    assert await bench.ask("tcp-8080") == "used by pod x/edge"
    ports[0] |= {"hostPort": 8081, "hostIP": "127.0.0.1"}
    bench.pods = [msgspec.convert(body, Pod)]
    assert await bench.ask("tcp-8081") == FREE


@pytest.mark.parametrize(
    ("family", "kind", "address", "protocol", "is_found"),
    [
        (socket.AF_INET, socket.SOCK_STREAM, "0.0.0.0", "tcp", True),
        (socket.AF_INET, socket.SOCK_DGRAM, "0.0.0.0", "udp", True),
        (socket.AF_INET6, socket.SOCK_STREAM, "::", "tcp", True),
        (socket.AF_INET6, socket.SOCK_STREAM, "::ffff:127.0.0.3", "tcp", True),
        (socket.AF_INET, socket.SOCK_STREAM, "127.0.0.2", "tcp", False),
    ],
)
def test_listeners_on_this_address_or_all(family: int, kind: int, address: str, protocol: str, is_found: bool) -> None:
    with socket.socket(family, kind) as server:
        server.bind((address, 0))
        if kind == socket.SOCK_STREAM:
            server.listen()
        port = server.getsockname()[1]
        assert bool(find_listening_process(protocol, port, ["127.0.0.3"])) == is_found
    assert not find_listening_process(protocol, port, ["127.0.0.3"])
