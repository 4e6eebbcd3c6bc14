"""Which sockets the kernel lets serve the ports of HAProxy and the DNS server."""

import ctypes
import select
import socket
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest

from kube_proxy.rules.base import NetworkConfig
from kube_proxy.rules.listener_guard import SOCKET_MATCH_PROBE
from kube_proxy.rules.service_map import Endpoint, ServicePort
from kube_proxy.rules.services import ServiceRules
from tests.support.hosts.host import Host, network_host
from tests.unit.kube_proxy import full_rulesets

pytestmark = pytest.mark.root
INGRESS, DNS = 10280, 10053
DNS_UID, USER_UID = 60905, 4711


class Network:
    """A node, and a neighbour with the addresses of another node and of an outside client."""

    def __init__(self, node: Host, peer: Host, v6: bool) -> None:
        self.node, self.peer, self.v6 = node, peer, v6
        prefix, length = ("fd00::", "64 nodad") if v6 else ("192.0.2.", "24")
        self.node_ip, self.other_node, self.outside, self.cluster_ip = (f"{prefix}{number}" for number in range(1, 5))
        node.run("ip", "link", "add", "eth0", "type", "veth", "peer", "name", "eth0", "netns", peer.namespace)
        for host, address in ((node, self.node_ip), (peer, self.other_node), (peer, self.outside)):
            host.run(
                "ip", "-b", "-", input=f"address add {address}/{length} dev eth0\nlink set eth0 up\nlink set lo up\n"
            )

    def install(self, has_socket_match: bool) -> None:
        network = NetworkConfig(
            "node",
            cluster_cidr="fd01::/64" if self.v6 else "10.244.0.0/16",
            v6=self.v6,
            has_socket_match=has_socket_match,
            port_owners=((DNS, DNS_UID),),
        )
        rules = ServiceRules(network)
        for protocol, port, target in (("tcp", 80, INGRESS), ("tcp", 53, DNS), ("udp", 53, DNS)):
            endpoints = (Endpoint(self.node_ip, target),)
            service = ServicePort("x", "s", "", protocol, port, self.cluster_ip, (self.node_ip,), endpoints=endpoints)
            rules.put(f"x/{protocol}{port}", [service])
        rules.set_node_ips(frozenset((self.node_ip, self.other_node)))
        rules.set_ingress_ports([INGRESS])
        self.node.nft(SOCKET_MATCH_PROBE + full_rulesets.whole(rules.desired.rules, network))

    def listen(self, port: int, uid: int, kind: int = socket.SOCK_STREAM) -> socket.socket:
        def create() -> socket.socket:
            libc = ctypes.CDLL(None)
            libc.setfsuid(uid)  # of this thread only; it becomes the socket's owner
            try:
                return socket.socket(socket.AF_INET6 if self.v6 else socket.AF_INET, kind)
            finally:
                libc.setfsuid(0)

        server = self.node.do(create)
        server.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        server.setsockopt(socket.SOL_IP, socket.IP_TRANSPARENT, uid == 0)
        server.bind((self.node_ip, port))
        server.settimeout(30)
        if kind == socket.SOCK_STREAM:
            server.listen()
        return server

    def expect(self, server: socket.socket, source: str, port: int, is_served: bool) -> None:
        host = self.node if source == self.node_ip else self.peer
        with host.do(lambda: socket.socket(server.family, server.type)) as client:
            client.bind((source, 0))
            client.settimeout(seconds := 30 if is_served else 0.05)
            served = client.connect_ex((self.node_ip, port)) == 0
            if server.type == socket.SOCK_DGRAM:
                client.send(b"marker")
                with suppress(PermissionError):
                    server.sendto(*server.recvfrom(100))
                served = bool(select.select([client], [], [], seconds)[0])
        assert served == is_served, f"from {source} to port {port}"


@pytest.fixture(params=["IPv4", "IPv6"])
def network(request: pytest.FixtureRequest) -> Iterator[Network]:
    node, peer = network_host("guard-node"), network_host("guard-peer")
    try:
        yield Network(node, peer, request.param == "IPv6")
    finally:
        node.close()
        peer.close()


@pytest.mark.parametrize("has_socket_match", [True, False])
def test_only_the_owner_of_a_port_serves_the_cluster(network: Network, has_socket_match: bool) -> None:
    network.install(has_socket_match)
    tcp, udp = socket.SOCK_STREAM, socket.SOCK_DGRAM
    for port, target, owner, kind in ((80, INGRESS, 0, tcp), (53, DNS, DNS_UID, tcp), (53, DNS, DNS_UID, udp)):
        for uid in (owner, USER_UID):
            with network.listen(target, uid, kind) as server:
                network.expect(server, network.other_node, target, is_served=uid == owner)
                for source in (network.outside, network.node_ip):
                    network.expect(server, source, port, is_served=uid == owner)
                    network.expect(server, source, target, is_served=True)  # not redirected


def test_syn_cookies_work_for_haproxy_only(network: Network) -> None:
    network.install(has_socket_match=True)
    network.node.do(lambda: Path("/proc/sys/net/ipv4/tcp_syncookies").write_text("2"))
    for port, target, uid in ((80, INGRESS, 0), (80, INGRESS, USER_UID), (53, DNS, USER_UID)):
        with network.listen(target, uid) as server:
            network.expect(server, network.outside, port, is_served=uid == 0)
