"""Who reaches pod IPs and cluster IPs: the controller's table in a real kernel, with real packets."""

import asyncio
import socket
from collections.abc import Iterator
from contextlib import ExitStack, closing
from unittest.mock import AsyncMock, Mock

import msgspec
import pytest

from component_base.clock import SystemClock
from component_base.safeguards import Safeguard
from contracts.pod_network import HOST_GW, PeerRecord, PodNetworkStatus
from kube_proxy.nft import NftablesClient, NftError
from kube_proxy.pod_network.controller import ConfigMap, HostConfig, PodNetworkController
from kube_proxy.views import Node, ServiceCIDR
from tests.support.hosts.host import Host, network_host
from tests.support.safeguards import has_failed

pytestmark = pytest.mark.root
PRIVATE = {"10.244.1.2", "fd00:244:0:1::2", "10.96.0.5", "fd00:96::5", "10.96.0.1"}
PUBLISHED = {"192.168.1.1", "fd01::1"}
NEW_CLUSTER = {"podAccessFrom": "none"}


class Network:
    """A node with one pod, and a neighbour that routes everything to it. The endpoint of 10.96.0.1 is the node."""

    def __init__(self, stack: ExitStack) -> None:
        self.node, self.pod, self.neighbour = (stack.enter_context(closing(network_host(name))) for name in "npo")
        for host in (self.node, self.pod, self.neighbour):
            host.sh("sysctl -q net.ipv6.conf.default.accept_dad=0 net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1")
        for host, device, v4, v6 in (
            (self.pod, "cbr0", "10.244.1.", "fd00:244:0:1::"),
            (self.neighbour, "lan", "192.168.1.", "fd01::"),
        ):
            self.node.ip(f"link add {device} up type veth peer name eth0 netns {host.namespace}")
            host.ip("link set eth0 up")
            for prefix, length in ((v4, 24), (v6, 64)):
                self.node.ip(f"address add {prefix}1/{length} dev {device}")
                host.ip(f"address add {prefix}2/{length} dev eth0", f"route add default via {prefix}1")
        self.node.nft("""table inet services { chain services { type nat hook prerouting priority -100
            ip daddr { 10.96.0.5, 192.168.1.1, 127.0.0.1 } dnat ip to 10.244.1.2
            ip6 daddr { fd00:96::5, fd01::1 } dnat ip6 to fd00:244:0:1::2
            ip daddr 10.96.0.1 dnat ip to 192.168.1.1
        }; }""")
        for host in (self.node, self.pod, self.neighbour):
            stack.enter_context(
                host.do(lambda: socket.create_server(("::", 80), family=socket.AF_INET6, dualstack_ipv6=True))
            )

    def sync(self, data: dict[str, str], peer: str = "192.168.1.9", nft: NftablesClient | None = None) -> None:
        """Runs a new controller once, with the settings `data` and another node at `peer`."""
        nodes, services, settings, dataplane = Mock(), Mock(), Mock(), Mock()
        nodes.values.return_value = [node(1, "192.168.1.1"), node(2, peer)]
        cidrs = {"metadata": {"name": "all"}, "spec": {"cidrs": ["10.96.0.0/16", "10.96.0.0/24", "fd00:96::/108"]}}
        services.values.return_value = [msgspec.convert(cidrs, ServiceCIDR)]
        config_map = msgspec.convert({"metadata": {"name": "skiff-settings"}, "data": data}, ConfigMap)
        settings.add_handler = lambda handler: handler(None, config_map)
        dataplane.wireguard.name = "wg"
        dataplane.apply.return_value = PodNetworkStatus(HOST_GW, 1500)
        host = HostConfig("n1", ("10.244.0.0/16", "fd00:244::/56"), PeerRecord("192.168.1.1"))
        controller = PodNetworkController(
            host, nodes, services, settings, dataplane, nft or NftablesClient(), Mock(), SystemClock()
        )
        self.node.do(lambda: asyncio.run(controller.sync(set())))


def node(number: int, address: str) -> Node:
    status = {"addresses": [{"type": "InternalIP", "address": address}]}
    spec = {"podCIDRs": [f"10.244.{number}.0/24"]}
    return msgspec.convert({"metadata": {"name": f"n{number}"}, "spec": spec, "status": status}, Node)


def assert_reaches(client: Host, expected: set[str], others: set[str] = PRIVATE) -> None:
    def connects(address: str) -> bool:
        try:
            socket.create_connection((address, 80), 10 if address in expected else 0.05).close()
        except TimeoutError:
            return False
        return True

    # The expected ones come first, and fill the neighbour caches.
    assert client.do(lambda: set(filter(connects, (*expected, *others)))) == expected


@pytest.fixture
def network() -> Iterator[Network]:
    with ExitStack() as stack:
        yield Network(stack)


@pytest.mark.slow
def test_the_setting_decides_who_reaches_unpublished_addresses(network: Network) -> None:
    ipv6 = {address for address in PRIVATE if ":" in address}
    for value, allowed in (
        ("none", set()),
        ("all", PRIVATE),
        ("typo", set()),
        ("fd01::/64,fd01::2/128", ipv6),
        (None, PRIVATE),
    ):
        network.sync({} if value is None else {"podAccessFrom": value})
        assert_reaches(network.neighbour, PUBLISHED | allowed)
        assert_reaches(network.pod, {"192.168.1.2", "fd01::2", "10.96.0.1"}, set())


@pytest.mark.slow
def test_nodes_are_known_by_address_unless_they_must_use_wireguard(network: Network) -> None:
    network.sync(NEW_CLUSTER, peer="192.168.1.2")
    assert_reaches(network.neighbour, PUBLISHED | {address for address in PRIVATE if "." in address})
    without_pods = NEW_CLUSTER | {"peer.cp": PeerRecord("192.168.1.2", secondIP="fd01::2").encode()}
    network.sync(without_pods)
    assert_reaches(network.neighbour, PUBLISHED | PRIVATE)
    network.sync(without_pods | {"networkBackend": "wireguard"})
    assert_reaches(network.neighbour, PUBLISHED)


def test_an_address_in_the_pod_cidr_gives_a_neighbour_no_access(network: Network) -> None:
    network.sync(NEW_CLUSTER)
    network.node.ip("route add default via 192.168.1.2")
    network.neighbour.ip("address add 10.244.9.9/32 dev eth0", "route replace default via 192.168.1.1 src 10.244.9.9")
    assert_reaches(network.neighbour, PUBLISHED)


def test_a_port_on_localhost_is_not_published(network: Network) -> None:
    network.neighbour.sh("ip address flush dev lo; sysctl -q net.ipv4.conf.all.route_localnet=1")
    network.sync({})
    assert_reaches(network.neighbour, {"127.0.0.1"}, set())
    network.sync(NEW_CLUSTER)
    assert_reaches(network.neighbour, PUBLISHED, {"127.0.0.1"})


def test_direct_routes_use_the_node_ip(network: Network) -> None:
    network.sync(NEW_CLUSTER, peer="192.168.1.2")
    network.node.ip("address add 192.168.1.77/24 dev lan", "route add 10.244.2.0/24 via 192.168.1.2 src 192.168.1.77")
    network.neighbour.ip("address add 10.244.2.2/32 dev eth0")
    for host, source in ((network.node, "192.168.1.1"), (network.pod, "10.244.1.2")):
        with host.udp_socket() as sender, network.neighbour.udp_socket() as receiver:
            sender.sendto(b"", ("10.244.2.2", 7000))
            assert receiver.recvfrom(1)[1][0] == source


@pytest.mark.slow
def test_containers_on_another_bridge_may_use_the_same_pod_cidr(network: Network) -> None:
    network.sync(NEW_CLUSTER)
    network.node.sh("sysctl -q net.bridge.bridge-nf-call-iptables=1; ip link add docker0 up type bridge")
    for number, host in enumerate((network.pod, network.neighbour), 1):
        network.node.ip(f"link add veth{number} master docker0 up type veth peer name eth1 netns {host.namespace}")
        host.ip("link set eth1 up", f"address add 10.244.7.{number}/24 dev eth1")
    assert_reaches(network.neighbour, {"10.244.7.1"})


def test_rejected_filters_are_reported_until_they_are_written(network: Network) -> None:
    broken = AsyncMock()
    broken.apply.side_effect = NftError("no")
    for nft in (broken, None):
        network.sync(NEW_CLUSTER | {"networkBackend": "wireguard"}, nft=nft)
        assert has_failed(Safeguard.POD_ACCESS) == has_failed(Safeguard.TUNNEL_FILTER) == (nft is broken)
