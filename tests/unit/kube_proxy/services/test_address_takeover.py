"""A pool address moves between two network namespaces while a client in a third is connected to it."""

import os
import socket
from collections.abc import Iterator
from types import SimpleNamespace
from typing import cast

import pytest

from component_base.tasks import spawn
from contracts.load_balancers import DRAIN_SECONDS
from kube_proxy.rules.base import NetworkConfig
from kube_proxy.rules.service_map import Endpoint, ServicePort
from kube_proxy.services.address_takeover import AddressTakeover, forwarding_script, silent_neighbours
from kube_proxy.services.conntrack import TcpFlow, tcp_flows
from kube_proxy.services.load_balancer_ips import LoadBalancerIPs
from tests.support.hosts.host import Host
from tests.support.hosts.network import lan_hosts
from tests.support.manual_clock import ManualClock
from tests.support.waiting import eventually
from tests.unit.kube_proxy import full_rulesets
from tests.unit.kube_proxy.services.test_proxier import Recorder
from tests.unit.kubelet.event_loop import settled, without_threads


@pytest.fixture
def hosts() -> Iterator[list[Host]]:
    with lan_hosts("192.0.2", "old", "new", "client") as created:
        for host in created:
            host.ip(f"address add fd00::{host.last_octet}/64 dev eth0 nodad")
            host.ip(f"address add fe80::{host.last_octet}/64 dev eth0 nodad")
        yield created


def serve(host: Host, prefix: str, network: NetworkConfig) -> socket.socket:
    """Returns a listener to which the host's rules lead port 80 of the pool address."""
    endpoint = Endpoint(f"{prefix}{host.last_octet}", 8080)
    port = ServicePort("x", "web", "", "tcp", 80, f"{prefix}99", (), (f"{prefix}200",), endpoints=(endpoint,))
    host.nft(full_rulesets.whole(full_rulesets.build([port], network), network))
    family = socket.AF_INET6 if network.v6 else socket.AF_INET
    listener = host.do(lambda: socket.create_server(("", 8080), family=family))
    listener.settimeout(30)
    return listener


@pytest.mark.slow
@pytest.mark.root
@pytest.mark.skipif(os.geteuid() != 0, reason="networks need root")
@pytest.mark.parametrize("prefix", ["192.0.2.", "fd00::"])
def test_open_connections_work_until_the_forwarding_expires(hosts: list[Host], prefix: str) -> None:
    old, new, client = hosts
    network = NetworkConfig("node", v6=":" in prefix)
    address = f"{prefix}200"

    def connect(listener: socket.socket) -> tuple[socket.socket, socket.socket]:
        connection = client.do(lambda: socket.create_connection((address, 80), 30))
        accepted, _ = listener.accept()
        accepted.settimeout(30)
        return connection, accepted

    old_listener, new_listener = (serve(host, prefix, network) for host in (old, new))
    old.do(lambda: LoadBalancerIPs(network.v6).reconcile([address]))
    request, long_lived = connect(old_listener), connect(old_listener)
    new.nft(forwarding_script(network, {address: (f"{prefix}1", 600)}))
    old.do(lambda: LoadBalancerIPs(network.v6).reconcile([]))
    new.do(lambda: LoadBalancerIPs(network.v6).reconcile([address]))
    for connection, accepted in (connect(new_listener), request, long_lived):
        for sender, receiver in ((connection, accepted), (accepted, connection)):
            sender.sendall(b"x" * 20_000)
            assert receiver.makefile("rb").read(20_000) == b"x" * 20_000

    new.udp_socket(network.v6).sendto(b"", (f"{prefix}77", 9))
    assert new.do(lambda: silent_neighbours(network.v6)) == {f"{prefix}77"}
    flow = TcpFlow(request[0].getsockname()[:2], address, f"{prefix}1", is_dnat=True, is_open=True)
    assert flow in old.do(tcp_flows)
    for end in request:
        end.close()
    eventually(lambda: flow._replace(is_open=False) in old.do(tcp_flows), "the close")

    new.nft(forwarding_script(network, {address: (f"{prefix}1", 1)}))
    eventually(lambda: "expires" not in new.sh("nft list ruleset"), "the end of the forwarding", pause=0.2)
    long_lived[0].sendall(b"x")
    with pytest.raises(ConnectionResetError):
        long_lived[0].recv(1)


@pytest.mark.parametrize(
    ("has_nft_dup", "off_at", "seconds"), [(True, 99, DRAIN_SECONDS), (True, 3, 3), (False, 99, 0)]
)
async def test_announcements_are_repeated_and_forwarding_ends(
    monkeypatch: pytest.MonkeyPatch, has_nft_dup: bool, off_at: int, seconds: float
) -> None:
    def silent(v6: bool) -> set[str]:
        return set() if clock.monotonic() - started < off_at else {"192.0.2.1"}

    without_threads()
    monkeypatch.setattr("kube_proxy.services.address_takeover.silent_neighbours", silent)
    announced: list[str] = []
    clock, kernel = ManualClock(), Recorder()
    started = clock.monotonic()
    kernel.refuse = int(not has_nft_dup)
    addresses = cast(LoadBalancerIPs, SimpleNamespace(announce_again=announced.extend))
    takeover = AddressTakeover(addresses, kernel, NetworkConfig("node"), clock)
    task = spawn(takeover.run(), "takeover")
    await takeover.begin({"192.0.2.200": "192.0.2.1"})
    forwarded_seconds = 0
    for _ in range(2 * int(DRAIN_SECONDS)):
        await settled()
        forwarded_seconds += any("dup to" in text for text in kernel.texts[-1:])
        clock.advance(1)
    task.cancel()
    assert announced == ["192.0.2.200"] * int(DRAIN_SECONDS)
    assert forwarded_seconds == seconds
