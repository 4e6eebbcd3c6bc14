"""The supervisor's watch of the addresses, and their health checks, in a network namespace with a router."""

import asyncio
import base64
import socket
import struct
from collections.abc import Iterator
from dataclasses import dataclass, field
from ipaddress import IPv6Address
from pathlib import Path
from unittest.mock import AsyncMock

import pytest
from msgspec.structs import replace

from component_base import host_addresses, route_monitor, router_advertisements
from component_base.hosts import is_local_ip
from component_base.links import FOREVER
from skiff.health import addresses, api
from skiff.lifecycle import user_contexts
from skiff.node.config import node_state, settings, user_kubeconfig
from skiff.node.config.settings import ClusterSettings, Layout
from skiff.node.host import fallback_address, node_ip, node_ip_choice
from skiff.node.host.node_ip_choice import Scope
from skiff.node.supervisor.address_watch import AddressWatch
from skiff.pki import certificates
from tests.support.hosts.host import Host, network_host
from tests.support.manual_clock import ManualClock
from tests.support.waiting import eventually, until

pytestmark = pytest.mark.root
OLD, NEW = "192.168.1.10", "192.168.1.11"


@dataclass
class Node:
    """Stands in for `skiff up`, which it only counts."""

    host: Host
    router: Host
    layout: Layout
    clock: ManualClock = field(default_factory=ManualClock)
    runs: int = 0
    is_up_running: bool = False

    def __post_init__(self) -> None:
        self.watch = AddressWatch(self.layout, self.clock, self)

    def is_running(self) -> bool:
        return self.is_up_running

    async def restart(self) -> None:
        self.runs += 1

    def configure(self, **changes: object) -> None:
        settings.save(self.layout.settings, replace(settings.require(self.layout), **changes))

    def lease(self, ip: str = "") -> None:
        self.host.ip("address flush dev eth0", "neighbour flush dev eth0")
        if ip:
            self.host.ip(f"address add {ip}/24 dev eth0", f"route add default via {ip.rpartition('.')[0]}.1")

    def add_ipv6(self) -> None:
        self.configure(pod_cidr="10.244.0.0/16,fd00:244::/56", second_ip="2001:db8:1::10")
        self.router.ip("address add fe80::1/64 dev eth0 nodad")
        self.host.ip("address add fe80::10/64 dev eth0 nodad", "route add default via fe80::1 dev eth0")
        self.host.ip("address add 2001:db8:1::10/64 dev eth0 nodad preferred_lft 3000")
        self.watch_for(8)

    def watch_for(self, seconds: int) -> int:
        """Returns how often `skiff up` was started meanwhile."""
        before = self.runs
        for _ in range(0, seconds, 4):
            self.host.do(lambda: asyncio.run(self.watch.sync()))
            self.clock.advance(4)
        return self.runs - before

    def problems(self) -> dict[str, str]:
        findings = self.host.do(lambda: list(addresses.inspect(settings.require(self.layout), self.layout)))
        return {finding.reason: f"{finding.detail}; {finding.hint}" for finding in findings if not finding.ok}


@pytest.fixture
def node(tmp_path: Path) -> Iterator[Node]:
    host, router = network_host("watch"), network_host("watch-router")
    try:
        host.ip(f"link add eth0 up type veth peer name eth0 netns {router.namespace}")
        router.ip("link set eth0 up", "address add 192.168.1.1/24 dev eth0", "address add 192.168.2.1/24 dev eth0")
        layout = Layout.of(tmp_path)
        settings.save(layout.settings, ClusterSettings(node_name="n", node_ip=OLD, server=f"https://{OLD}:6443"))
        node = Node(host, router, layout)
        node.lease(OLD)
        eventually(lambda: node.watch_for(8) == 0 and host.do(host_addresses.read)[0].router_macs, "the router")
        assert node.watch_for(4) == 0
        yield node
    finally:
        host.close()
        router.close()


def test_a_new_lease_is_followed_once_it_has_lasted(node: Node) -> None:
    node.lease(NEW)
    assert node.watch_for(8) == 0
    assert node.host.do(lambda: is_local_ip(OLD)), "the components keep working meanwhile"
    node.lease(OLD)
    assert node.watch_for(20) == 0
    node.lease(NEW)
    node.is_up_running = True  # an earlier one, which waits for its peers
    assert node.watch_for(40) == 1
    node.is_up_running = False
    assert node.watch_for(4) == 1, "it has failed, so it is repeated"


def test_unprivileged_container_warns_once(
    node: Node, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(fallback_address, "INTERFACE_SYSCTLS", Path("/proc/sys/not-there"))
    node.lease()
    node.watch_for(12)
    assert caplog.text.count("cannot add it to the loopback interface") == 1
    assert not node.host.do(lambda: is_local_ip(OLD)), "others would be told that it is here"


def test_an_interrupted_move_is_finished(node: Node) -> None:
    node_state.update(node.layout, is_moving=True)
    assert node.watch_for(16) == 1


def test_a_cafe_with_the_same_subnet_is_a_problem_and_no_fault_of_the_workers(node: Node) -> None:
    node.router.ip("link set eth0 address 02:00:00:00:ca:fe")
    node.lease(NEW)
    assert node.watch_for(24) == 0
    assert node.problems()["NodeIPLost"].endswith(f"`skiff up` changes it to {NEW}")
    is_cut_off = node.host.do(lambda: addresses.is_cut_off(settings.require(node.layout), node.layout))
    (finding,) = api.evaluate_nodes([{"metadata": {"name": "worker"}}], is_cut_off)
    assert "power" not in finding.hint
    assert "failover" not in finding.hint
    node.configure(role="worker")
    assert node.watch_for(16) == 1


def test_a_boot_without_a_lease_keeps_the_address_despite_a_bridge(node: Node) -> None:
    node.lease()
    node.host.ip("link add br-compose up type bridge", "address add 172.18.0.1/16 dev br-compose")
    stored = settings.require(node.layout)
    assert node.host.do(lambda: node_ip.select(stored, layout=node.layout, scope=Scope.UPLINK)) == stored


@pytest.mark.slow
def test_the_certificate_keeps_the_address_to_which_the_node_returns(node: Node) -> None:
    node.router.ip("link set eth0 address 02:00:00:00:ca:fe")
    node.lease(NEW)
    node.configure(node_ip=NEW)
    node.watch_for(8)
    node.layout.pki.mkdir()
    certificates.ensure(settings.require(node.layout), node.layout, ManualClock(2e9))
    assert OLD in node.host.sh(f"openssl x509 -noout -ext subjectAltName -in {node.layout.pki}/apiserver.crt")


@pytest.mark.parametrize(("flag", "had_ip", "is_kept"), [("", NEW, True), ("", OLD, False), ("auto", NEW, False)])
def test_the_owners_move_forgets_earlier_networks(node: Node, flag: str, had_ip: str, is_kept: bool) -> None:
    node.router.ip("link set eth0 address 02:00:00:00:ca:fe")
    node.lease(NEW)
    node.configure(node_ip=NEW)
    node.watch_for(8)
    node_ip.forget_former_networks(replace(settings.require(node.layout), node_ip=had_ip), node.layout, flag)
    assert bool(node_state.load(node.layout).attachments[4].former_networks) is is_kept


@pytest.mark.parametrize(("is_connected", "is_forgotten"), [(True, True), (False, False)])
def test_a_cafe_in_which_the_cluster_began_is_forgotten_after_days_at_home(
    node: Node, monkeypatch: pytest.MonkeyPatch, is_connected: bool, is_forgotten: bool
) -> None:
    monkeypatch.setattr(node_ip_choice, "MAX_HOURS_AWAY", 3)
    node.router.ip("link set eth0 address 02:00:00:00:00:02")
    node.lease(NEW)
    node.configure(node_ip=NEW)  # as a boot does
    node.watch_for(8)
    if not is_connected:
        node.lease()
    for _ in range(3):
        assert node_state.load(node.layout).attachments[4].former_networks
        node.clock.advance(3600)
        node.watch_for(8)
    assert bool(node_state.load(node.layout).attachments[4].former_networks) is not is_forgotten


def test_the_routers_are_asked_once_for_each_new_reason(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    solicit = AsyncMock(return_value={"2001:db8:1::/64"})
    monkeypatch.setattr(router_advertisements, "solicit", solicit)
    node.add_ipv6()

    def is_asked_after(number: int, seconds: int) -> bool:
        solicit.reset_mock()
        node.host.ip(f"address replace 2001:db8:{number}::10/64 dev eth0 nodad preferred_lft {seconds}")
        node.watch_for(8)
        return solicit.called

    assert is_asked_after(2, 600)
    assert is_asked_after(2, 9000)
    assert not is_asked_after(2, 600), "two routers take turns"
    assert not is_asked_after(2, 9000)
    assert is_asked_after(1, 0), "if another host has withdrawn the prefix, the router's response renews it"


@pytest.mark.parametrize(
    ("router_lifetimes", "is_left"),
    [({2: 1800}, True), ({2: 1800, 1: 1800}, False), ({2: 1800, 1: 0}, False), ({2: 0}, False), ({}, False)],
)
def test_a_prefix_is_left_only_if_no_router_advertises_it(
    node: Node, monkeypatch: pytest.MonkeyPatch, router_lifetimes: dict[int, int], is_left: bool
) -> None:
    monkeypatch.setattr(router_advertisements, "WAIT_SECONDS", 0.2)
    node.configure(load_balancer_pool=("2001:db8:1::f0",))
    node.add_ipv6()
    node.host.ip("address add 2001:db8:2::10/64 dev eth0 nodad preferred_lft 9000")

    def advertise() -> None:
        with socket.socket(socket.AF_INET6, socket.SOCK_RAW, socket.IPPROTO_ICMPV6) as sock:
            for number, lifetime in router_lifetimes.items():  # as if from one router for each prefix
                option = struct.pack("!BBBBII4x16s", 3, 4, 64, 0, 60, 60, IPv6Address(f"2001:db8:{number}::").packed)
                header = struct.pack("!B5xH8x", 134, lifetime)
                sock.sendto(header + option, ("ff02::1", 0, 0, socket.if_nametoindex("eth0")))

    async def ask() -> None:
        await node.watch.sync()
        await asyncio.sleep(0)
        node.router.do(advertise)
        assert node.watch._solicitation is not None
        await node.watch._solicitation

    node.host.do(lambda: asyncio.run(ask()))
    assert node.watch_for(16) == is_left
    if is_left:
        node.configure(second_ip="2001:db8:2::10")
        node.watch_for(4)
        assert "2001:db8:1::/64" in node.problems()["PoolOutsideNetwork"]


@pytest.mark.parametrize("adds_address", ["kernel", "network manager"])
def test_a_forged_prefix_with_infinite_lifetimes_is_not_taken_for_a_static_address(
    node: Node, monkeypatch: pytest.MonkeyPatch, adds_address: str
) -> None:
    solicit = AsyncMock(return_value={"2001:db8:1::/64"})
    monkeypatch.setattr(router_advertisements, "solicit", solicit)
    node.add_ipv6()

    def advertise() -> None:
        option = struct.pack("!BBBBII4x16s", 3, 4, 64, 0xC0, FOREVER, FOREVER, IPv6Address("2001:db8:bad::").packed)
        with socket.socket(socket.AF_INET6, socket.SOCK_RAW, socket.IPPROTO_ICMPV6) as sock:
            sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_MULTICAST_HOPS, 255)
            sock.sendto(struct.pack("!B15x", 134) + option, ("ff02::1", 0, 0, socket.if_nametoindex("eth0")))

    def forged_ips() -> list[str]:
        return [entry.ip for entry in node.host.do(host_addresses.read) if entry.is_usable and ":bad:" in entry.ip]

    if adds_address == "kernel":
        node.host.sh("cd /proc/sys/net/ipv6/conf/eth0; echo 2 > accept_ra; echo 0 > accept_dad")
        node.router.do(advertise)
    else:
        node.host.ip("address add 2001:db8:bad::10/64 dev eth0 nodad noprefixroute")
        node.host.ip("route add 2001:db8:bad::/64 dev eth0 proto ra")
    (forged,) = eventually(forged_ips, "the address")
    node.host.ip("address replace 2001:db8:1::10/64 dev eth0 nodad preferred_lft 0")
    assert node.watch_for(24) == 0
    assert solicit.called
    node.configure(second_ip=forged)  # as after a boot while the router was down
    node.host.ip("address replace 2001:db8:1::10/64 dev eth0 nodad preferred_lft 3000")
    assert node.watch_for(24) == 1, "the node returns"


def test_a_pool_that_the_network_has_left_is_a_problem_but_a_routed_one_is_not(node: Node) -> None:
    node.configure(load_balancer_pool=("192.168.1.240-192.168.1.249", "10.50.0.0/28"))
    node.watch_for(4)
    assert not node.problems()
    node.lease("192.168.2.10")
    node.configure(node_ip="192.168.2.10")
    node.watch_for(4)
    assert "192.168.1.0/24" in node.problems()["PoolOutsideNetwork"]
    node.configure(load_balancer_pool=("192.168.2.240",))
    assert not node.problems()


def test_recorded_contexts_follow_unless_they_name_another_url(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    def write(path: Path, server: str) -> None:
        cluster = {"server": server, user_kubeconfig.CA_DATA_KEY: base64.b64encode(b"ca").decode()}
        user_kubeconfig.write(path, {"clusters": [{"name": "skiff", "cluster": cluster}]})

    write(node.layout.admin_kubeconfig, "https://old")
    files = {node.layout.state.with_name(name): f"https://{name}" for name in ("old", "by-name")}
    for path, server in files.items():
        write(path, server)
        monkeypatch.setenv("KUBECONFIG", str(path))
        user_contexts.record(node.layout)
    monkeypatch.delenv("KUBECONFIG")
    user_contexts.follow(node.layout, "https://old", "https://new", print)
    servers = [(user_kubeconfig.read(path) or {})["clusters"][0]["cluster"]["server"] for path in files]
    assert servers == ["https://new", "https://by-name"]


@pytest.mark.parametrize(
    ("command", "is_reported"),
    [
        ("route delete 10.244.1.0/24", True),
        ("-6 route delete fd00:244::/64", True),
        ("address add 192.168.1.99/24 dev eth0", True),
        ("route delete 10.7.0.0/24", False),
        ("route add 10.244.2.0/24 via 192.168.1.1 proto 157", False),
        ("link add pod up type veth peer name other", False),
    ],
)
def test_deleted_routes_are_notified(node: Node, command: str, is_reported: bool) -> None:
    node.host.ip("route add 10.244.1.0/24 via 192.168.1.1 proto 157", "route add 10.7.0.0/24 via 192.168.1.1")
    node.host.ip("route add fd00:244::/64 dev eth0 proto 157")

    async def is_called() -> bool:
        calls = []
        watch = asyncio.ensure_future(route_monitor.watch_network(157, lambda: calls.append(1)))
        await asyncio.sleep(0)
        node.host.run("ip", *command.split())  # its notifications are queued when it returns
        await (until(lambda: calls) if is_reported else asyncio.sleep(0.05))
        watch.cancel()
        return bool(calls)

    assert node.host.do(lambda: asyncio.run(is_called())) is is_reported


def test_a_renewed_lifetime_is_not_notified(node: Node) -> None:
    async def count_calls() -> int:
        calls = []
        watch = asyncio.ensure_future(route_monitor.watch_network(157, lambda: calls.append(1)))
        await asyncio.sleep(0)
        for _ in range(3):
            node.host.ip("address replace 192.168.1.250/32 dev lo valid_lft 6 preferred_lft 6")
            await until(lambda: calls)
            await asyncio.sleep(0.02)
        watch.cancel()
        return len(calls)

    assert node.host.do(lambda: asyncio.run(count_calls())) == 1
