"""Who reaches pod IPs and cluster IPs, and who passes for a pod: the controller's table, with real packets."""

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
from tests.support.waiting import eventually

pytestmark = pytest.mark.root
PRIVATE = {"10.244.1.2", "fd00:244:0:1::2", "10.96.0.5", "fd00:96::5", "10.96.0.1"}
PUBLISHED = {"192.168.1.1", "fd01::1"}
NEW_CLUSTER = {"podAccessFrom": "none"}
#: The node's own server, at addresses that lead to no pod.
HOST = {"10.244.1.1", "fd00:244:0:1::1"}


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
        """Runs a new controller once, with the settings `data` and another node at `peer`, if any."""
        nodes, services, settings, dataplane = Mock(), Mock(), Mock(), Mock()
        nodes.values.return_value = [node(1, "192.168.1.1"), *([node(2, peer)] if peer else [])]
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


def pose_as_pod(network: Network, subnet: int = 9) -> None:
    """Gives the neighbour's connections source addresses in the pod CIDR, and makes it the node's gateway."""
    network.node.ip("route add default via 192.168.1.2", "route add default via fd01::2")
    for address, gateway in ((f"10.244.{subnet}.9", "192.168.1.1"), (f"fd00:244:0:{subnet}::9", "fd01::1")):
        network.neighbour.ip(f"address add {address} dev lo{' nodad' if ':' in address else ''}")
        network.neighbour.ip(f"route replace default via {gateway} src {address}")
        network.neighbour.ip(f"route add {gateway} dev eth0 src {address}")
    assert_reaches(network.neighbour, PUBLISHED | PRIVATE | HOST)


@pytest.mark.parametrize("settings", [NEW_CLUSTER, {}], ids=["closed", "open"])
def test_a_neighbour_cannot_pose_as_a_pod_without_a_tunnel(network: Network, settings: dict[str, str]) -> None:
    pose_as_pod(network)
    network.node.ip("route add fd00:244:0:9::/64 via fd01::2 proto ra")
    network.sync(settings | {"networkBackend": "vxlan"}, peer="")
    assert_reaches(network.neighbour, set(), PUBLISHED | PRIVATE | HOST)
    assert_reaches(network.pod, HOST | {"192.168.1.2", "fd01::2"}, set())
    assert_reaches(network.node, HOST | {"10.244.9.9", "fd00:244:0:9::9"}, set())


@pytest.mark.parametrize("lan", ["veth", "bridge"])
def test_a_posing_neighbour_is_not_forwarded_to_the_hosts_other_networks(network: Network, lan: str) -> None:
    network.node.ip("link add docker0 up type bridge", "address add 172.17.0.1/16 dev docker0")
    network.node.ip(f"link add veth1 master docker0 up type veth peer name eth1 netns {network.pod.namespace}")
    network.pod.ip("link set eth1 up", "address add 172.17.0.2/16 dev eth1", "route add 10.244.9.9 via 172.17.0.1")
    network.node.nft("add rule inet services services ip daddr 172.17.0.1 dnat ip to 172.17.0.2")
    targets = {"172.17.0.1", "172.17.0.2"}
    if lan == "bridge":
        network.node.ip("link add br0 up type bridge", "address flush dev lan", "link set lan master br0")
        network.node.ip("address add 192.168.1.1/24 dev br0")
        targets.remove("172.17.0.2")  # the rules cannot tell this from a frame within one bridge
    network.node.ip("route add default via 192.168.1.2")
    network.neighbour.ip("address add 10.244.9.9 dev lo", "route replace default via 192.168.1.1 src 10.244.9.9")
    assert_reaches(network.neighbour, targets, set())
    network.sync({})
    assert_reaches(network.neighbour, set(), targets)


def test_a_cached_path_mtu_is_no_route_to_an_overlapping_network(network: Network) -> None:
    network.node.ip("route add default via 192.168.1.2")
    network.neighbour.ip("link add small up mtu 1280 type bridge", "route add 10.244.9.9 dev small")
    with network.node.udp_socket() as sender:
        sender.sendto(bytes(1400), ("10.244.9.9", 7000))
        # The kernel lists an entry only after its first use.
        eventually(lambda: network.node.sh("ip route get 10.244.9.9 >/dev/null; ip route show cache"), "the entry")
    network.sync(NEW_CLUSTER)
    assert "10.244.9.9" not in network.node.sh("nft list table inet pod-access")


def test_the_pods_of_a_host_gw_peer_keep_their_access(network: Network) -> None:
    pose_as_pod(network, subnet=2)
    network.sync(NEW_CLUSTER, peer="192.168.1.2")
    everything = PUBLISHED | PRIVATE | HOST
    assert_reaches(network.neighbour, {address for address in everything if "." in address}, everything)


@pytest.mark.parametrize(
    ("command", "is_exempt"),
    [
        ("address add 10.244.9.1/24 dev lan", True),
        ("address add 10.0.0.1/8 dev lan", True),
        ("route add 10.244.9.0/24 via 192.168.1.2 table 52", True),
        ("route add 10.244.8.0/24 via 192.168.1.2", False),
        ("route add 0.0.0.0/1 via 192.168.1.2", False),
        ("route add 10.244.9.0/24 dev other table 52", False),
    ],
)
def test_a_network_that_overlaps_the_pod_cidr_keeps_its_access(network: Network, command: str, is_exempt: bool) -> None:
    pose_as_pod(network)
    network.node.ip("link add other up type bridge", command)
    network.sync(NEW_CLUSTER)
    assert_reaches(network.neighbour, {"10.244.1.1", "192.168.1.1"} if is_exempt else set(), PUBLISHED | HOST)


def test_guests_of_a_bridge_that_overlaps_the_pod_cidr_reach_their_host(network: Network) -> None:
    guest = network.neighbour
    network.node.ip("link add virbr0 up type bridge")
    network.node.ip(f"link add veth1 master virbr0 up type veth peer name eth1 netns {guest.namespace}")
    guest.ip("link set eth1 up")
    for prefix, length in (("10.244.7.", 24), ("fd00:244:0:7::", 64)):
        network.node.ip(f"address add {prefix}1/{length} dev virbr0")
        guest.ip(f"address add {prefix}2/{length} dev eth1")
    network.sync(NEW_CLUSTER)
    assert_reaches(guest, {"10.244.7.1", "fd00:244:0:7::1"}, set())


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
        host.ip(f"address add fd00:244:0:7::{number}/64 dev eth1")
    assert_reaches(network.neighbour, {"10.244.7.1", "fd00:244:0:7::1"})


def test_rejected_filters_are_reported_until_they_are_written(network: Network) -> None:
    broken = AsyncMock()
    broken.apply.side_effect = NftError("no")
    for nft in (broken, None):
        network.sync(NEW_CLUSTER | {"networkBackend": "wireguard"}, nft=nft)
        assert has_failed(Safeguard.POD_ACCESS) == has_failed(Safeguard.TUNNEL_FILTER) == (nft is broken)
