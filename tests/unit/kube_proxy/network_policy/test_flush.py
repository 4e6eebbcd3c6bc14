"""NetworkPolicies during `nft flush ruleset`, with the real controller, nft and packets."""

import asyncio
import json
import os
import select
import socket
from collections.abc import Awaitable, Callable, Iterator
from contextlib import ExitStack

import msgspec
import pytest

from component_base.clock import SystemClock
from component_base.tasks import wait_for_first
from kube_proxy.network_policy.service import NAMESPACES, POD_ADDRESSES, POLICIES, NetworkPolicyController
from kube_proxy.network_policy.views import PodAddress
from kube_proxy.nft import NftablesClient, NftError
from kube_proxy.rules.base import NetworkConfig
from tests.support.waiting import until
from tests.unit.kube_proxy.network_policy.test_service import address
from tests.unit.kube_proxy.reachability import policy
from tests.unit.kube_proxy.services.test_pool_addresses import Site
from tests.unit.kubeclient.memory_api import MemoryApi

KERNEL = tuple(int(part) for part in os.uname().release.split("-")[0].split(".")[:2])
pytestmark = [pytest.mark.root, pytest.mark.skipif(KERNEL < (6, 9), reason="this host has no Linux 6.9")]
ALLOWED, DENIED = 7101, 7102


class Nft(NftablesClient):
    """The real nft, with a step of the test before each transaction."""

    def __init__(self) -> None:
        self.before: Callable[[str], object] = lambda _: None

    async def apply(self, transaction: str) -> None:
        self.before(transaction)
        await super().apply(transaction)


class World:
    """A client, and behind the node a pod whose policy admits one of its two UDP ports."""

    def __init__(self, site: Site) -> None:
        self.site, self.nft, self.api = site, Nft(), MemoryApi()
        self.network = NetworkConfig("n1", cluster_cidr="fd01::/64" if site.v6 else "10.244.0.0/24", v6=site.v6)
        site.client.ip(f"route add default via {site.node_ip}")
        self.servers = {port: site.listen(site.pod, f"udp/{port}") for port in (ALLOWED, DENIED)}
        self.api.put(f"{NAMESPACES}/x", {"metadata": {"name": "x"}})
        self.api.put(f"{POD_ADDRESSES}/db", address("db", site.pod_ip))
        self.api.put(f"{POLICIES}/db", policy("db", {}, ingress=[{"ports": [{"protocol": "UDP", "port": ALLOWED}]}]))
        assert self.reached(wait=10) == {ALLOWED, DENIED}

    def reached(self, wait: float = 0.1) -> set[int]:
        """Returns the ports at which a new connection arrives."""
        found = set()
        for port, server in self.servers.items():
            with self.site.client.do(lambda family=server.family: socket.socket(family, socket.SOCK_DGRAM)) as client:
                client.sendto(b"marker", (self.site.pod_ip, port))
            if select.select([server], [], [], wait)[0]:
                server.recv(100)
                found.add(port)
        return found

    def tables(self) -> set[str]:
        listed = json.loads(self.site.node.run("nft", "--json", "list", "tables").stdout)["nftables"]
        return {entry["table"]["name"] for entry in listed if "table" in entry} - {"cni"}

    async def enforced(self) -> None:
        await until(self.reached, accept=lambda ports: ports == {ALLOWED})

    def run(self, scenario: Callable[[NetworkPolicyController], Awaitable[None]]) -> None:
        async def main() -> None:
            controller = NetworkPolicyController(self.api.client(), self.nft, self.network, SystemClock())

            async def start() -> None:
                await self.enforced()
                await controller.announce(msgspec.convert(address("other", ""), PodAddress))  # awaits a whole sync
                await scenario(controller)

            await wait_for_first(controller.run(), start())

        self.site.node.do(lambda: asyncio.run(main()))


@pytest.fixture(params=["IPv4", "IPv6"])
def world(request: pytest.FixtureRequest) -> Iterator[World]:
    with ExitStack() as stack:
        yield World(Site(stack, request.param == "IPv6"))


@pytest.mark.slow
def test_no_connection_passes_between_a_flush_and_the_new_rules(world: World) -> None:
    async def scenario(controller: NetworkPolicyController) -> None:
        for _ in range(2):
            world.site.node.nft("flush ruleset\ntable inet own { chain input { type filter hook input priority 0; }; }")
            assert DENIED not in world.reached()
            controller.verify_table()
            await world.enforced()
        assert "own" in world.tables()
        assert "table inet own" in world.site.node.run("nft", "list", "ruleset").stdout
        assert json.loads(world.site.node.run("nft", "--json", "list", "ruleset").stdout)

    world.run(scenario)


@pytest.mark.slow
def test_a_second_flush_during_the_repair_opens_nothing(world: World) -> None:
    async def scenario(controller: NetworkPolicyController) -> None:
        seen: list[set[int]] = []

        def flush_before_the_second(_transaction: str) -> None:
            seen.append(world.reached())
            if len(seen) == 2:
                world.site.node.nft("flush ruleset")
                controller.verify_table()

        world.nft.before = flush_before_the_second
        world.site.node.nft("flush ruleset")
        controller.verify_table()
        await world.enforced()
        assert len(seen) > 2
        assert DENIED not in set().union(*seen)

    world.run(scenario)


def test_other_forwarded_traffic_is_not_held_back(world: World) -> None:
    async def scenario(_controller: NetworkPolicyController) -> None:
        site = world.site
        site.pod_ip, gateway = ("fd09::2", "fd01::2") if site.v6 else ("172.17.0.2", "10.244.0.2")
        site.pod.ip(f"address add {site.pod_ip} dev eth0")
        site.node.ip(f"route add {site.pod_ip} via {gateway}")
        site.node.nft("flush ruleset")
        assert world.reached(wait=10) == {ALLOWED, DENIED}

    world.run(scenario)


def test_policies_outlast_a_killed_proxy_and_an_earlier_version_can_replace_them(world: World) -> None:
    def kill(_transaction: str) -> None:
        raise NftError("this process runs nothing any more")

    async def scenario(_controller: NetworkPolicyController) -> None:
        world.nft.before = kill

    world.run(scenario)
    assert world.tables() == {"network-policies", "network-policies-guard", "network-policies-mark"}
    assert world.reached() == {ALLOWED}
    table = f"{world.network.family} network-policies"
    world.site.node.nft(f"add table {table}\ndelete table {table}\nadd table {table}")
    assert world.reached(wait=10) == {ALLOWED, DENIED}

    async def flush(_controller: NetworkPolicyController) -> None:
        world.site.node.nft("flush ruleset")
        assert DENIED not in world.reached()

    world.nft.before = lambda _: None
    world.run(flush)


def test_a_stop_leaves_only_the_policies_and_the_last_policy_leaves_nothing(world: World) -> None:
    world.run(lambda _: asyncio.sleep(0))
    assert world.tables() == {"network-policies"}

    async def scenario(_controller: NetworkPolicyController) -> None:
        await world.api.client().delete(f"{POLICIES}/db")
        await until(lambda: not world.tables())

    world.run(scenario)


def test_a_kernel_without_persist_gets_no_table_with_an_owner(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("kube_proxy.network_policy.flush_guard.PERSIST", 0x4000_0000)  # as unknown to this kernel

    async def scenario(_controller: NetworkPolicyController) -> None:
        assert world.tables() == {"network-policies"}

    world.run(scenario)
