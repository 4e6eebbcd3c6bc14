"""A host without its network goes on with its cluster's address, and nobody else hears of it."""

from __future__ import annotations

import socket
import subprocess
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest

from component_base import host_addresses
from component_base.hosts import is_local_ip
from skiff.node.config.settings import Layout
from skiff.node.host import fallback_address
from tests.support.hosts.host import Host, network_host

pytestmark = pytest.mark.root

OURS, THEIRS = "192.0.2.10", "192.0.2.11"


@pytest.fixture
def hosts() -> Iterator[tuple[Host, Host]]:
    host, neighbour = network_host("host"), network_host("neighbour")
    try:
        host.run("ip", "link", "add", "eth0", "type", "veth", "peer", "name", "eth0", "netns", neighbour.namespace)
        for each, address in ((host, OURS), (neighbour, THEIRS)):
            each.run("ip", "address", "add", f"{address}/24", "dev", "eth0")
            each.run("ip", "link", "set", "eth0", "up")
        yield host, neighbour
    finally:
        host.close()
        neighbour.close()


@pytest.fixture
def layout(tmp_path: Path) -> Layout:
    return Layout.of(tmp_path)


def is_fallback(ip: str) -> bool:
    return host_addresses.find(host_addresses.read(), ip, host_addresses.Owner.FALLBACK) is not None


def hears_of(neighbour: Host) -> bool:
    """Whether the host answers an ARP request for its old address."""

    def ask() -> bool:
        subprocess.run(["ip", "neighbour", "flush", "dev", "eth0"], check=True)
        with socket.socket() as client:
            client.settimeout(1.5)
            try:
                client.connect((OURS, 7000))
            except ConnectionRefusedError:  # the host is there, and nobody listens
                return True
            except OSError:
                return False
        raise AssertionError("nobody listens there")

    return neighbour.do(ask)


@pytest.mark.slow
def test_the_address_stays_for_the_host_alone_until_a_network_gives_it_back(
    hosts: tuple[Host, Host], layout: Layout
) -> None:
    host, neighbour = hosts
    assert not host.do(lambda: fallback_address.reconcile(layout, [OURS])), "the network device has it"
    assert hears_of(neighbour)

    host.run("ip", "address", "delete", f"{OURS}/24", "dev", "eth0")
    host.run("ip", "address", "add", "192.0.2.99/24", "dev", "eth0")  # as in another network
    assert not host.do(lambda: is_local_ip(OURS))
    assert host.do(lambda: fallback_address.reconcile(layout, [OURS]))
    assert host.do(lambda: is_local_ip(OURS) and is_fallback(OURS))
    assert not hears_of(neighbour), "there, the address may be somebody else's"

    host.run("ip", "address", "add", f"{OURS}/24", "dev", "eth0")
    assert not host.do(lambda: fallback_address.reconcile(layout, [OURS]))
    assert not host.do(lambda: is_fallback(OURS))
    assert hears_of(neighbour)


def test_stopped_or_moved_cluster_releases_address(hosts: tuple[Host, Host], layout: Layout) -> None:
    host, _ = hosts
    other = "198.51.100.7"
    assert host.do(lambda: fallback_address.reconcile(layout, [other]))
    assert not host.do(lambda: fallback_address.reconcile(layout, [OURS]))
    assert not host.do(lambda: is_local_ip(other)), "the cluster has another address now"
    assert host.do(lambda: fallback_address.reconcile(layout, [other]))
    assert not host.do(lambda: fallback_address.reconcile(layout)), "the cluster has ended"
    assert not host.do(lambda: is_local_ip(other))


@pytest.mark.parametrize(
    ("owners", "meanwhile"), [("0 0", "0 3"), ("3 0", "3 0"), ("0 3", "0 3"), ("0 2", "0 2"), ("1 0", "1 0")]
)
def test_the_owners_arp_ignore_is_neither_overridden_nor_reset(
    hosts: tuple[Host, Host], layout: Layout, owners: str, meanwhile: str
) -> None:
    host, _ = hosts
    sysctls = "net.ipv4.conf.all.arp_ignore", "net.ipv4.conf.eth0.arp_ignore"
    host.run("sysctl", *map("=".join, zip(sysctls, owners.split(), strict=True)))
    for node_ip, expected in (("198.51.100.7", meanwhile), ("198.51.100.8", meanwhile), (OURS, owners)):
        host.do(partial(fallback_address.reconcile, layout, [node_ip]))
        assert host.run("sysctl", "-n", *sysctls).stdout.split() == expected.split()


def test_the_arp_ignore_of_an_earlier_version_is_reset(hosts: tuple[Host, Host], layout: Layout) -> None:
    host, _ = hosts
    host.run("sysctl", "net.ipv4.conf.all.arp_ignore=3")
    host.ip("address add 198.51.100.7/32 dev lo scope host label lo:kept")
    for node_ip, expected in (("198.51.100.7", "3"), (OURS, "0")):
        host.do(partial(fallback_address.reconcile, layout, [node_ip]))
        assert host.run("sysctl", "-n", "net.ipv4.conf.all.arp_ignore").stdout.strip() == expected


def test_an_ipv6_address_is_kept_too(hosts: tuple[Host, Host], layout: Layout) -> None:
    host, _ = hosts
    assert host.do(lambda: fallback_address.reconcile(layout, [OURS, "2001:db8::7"])) == ["2001:db8::7"]
    assert host.do(lambda: is_local_ip("2001:db8::7") and is_fallback("2001:db8::7"))
    host.run("ip", "address", "add", "2001:db8::7/64", "dev", "eth0", "nodad")
    assert not host.do(lambda: fallback_address.reconcile(layout, [OURS, "2001:db8::7"]))
    assert not host.do(lambda: is_fallback("2001:db8::7"))
