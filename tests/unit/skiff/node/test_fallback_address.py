"""A host without its network goes on with its cluster's address, and nobody else hears of it."""

from __future__ import annotations

import asyncio
import socket
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from component_base.hosts import is_local_ip
from skiff.errors import CommandError
from skiff.node.host import fallback_address
from tests.support.hosts.host import Host, network_host
from tests.support.manual_clock import ManualClock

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
def test_the_address_stays_for_the_host_alone_until_a_network_gives_it_back(hosts: tuple[Host, Host]) -> None:
    host, neighbour = hosts
    assert not host.do(lambda: fallback_address.reconcile(OURS)), "the network device has it"
    assert hears_of(neighbour)

    host.run("ip", "address", "delete", f"{OURS}/24", "dev", "eth0")
    host.run("ip", "address", "add", "192.0.2.99/24", "dev", "eth0")  # as in another network
    assert not host.do(lambda: is_local_ip(OURS))
    assert host.do(lambda: fallback_address.reconcile(OURS))
    assert host.do(lambda: is_local_ip(OURS) and fallback_address.is_fallback(OURS))
    assert not hears_of(neighbour), "there, the address may be somebody else's"

    host.run("ip", "address", "add", f"{OURS}/24", "dev", "eth0")
    assert not host.do(lambda: fallback_address.reconcile(OURS))
    assert not host.do(lambda: fallback_address.is_fallback(OURS))
    assert hears_of(neighbour)


def test_stopped_or_moved_cluster_releases_address(hosts: tuple[Host, Host]) -> None:
    host, _ = hosts
    other = "198.51.100.7"
    assert host.do(lambda: fallback_address.reconcile(other))
    assert not host.do(lambda: fallback_address.reconcile(OURS))
    assert not host.do(lambda: is_local_ip(other)), "the cluster has another address now"
    assert host.do(lambda: fallback_address.reconcile(other))
    assert not host.do(lambda: fallback_address.reconcile()), "the cluster has ended"
    assert not host.do(lambda: is_local_ip(other))
    assert host.do(fallback_address.ARP_IGNORE.read_text) == "0\n"


def test_unprivileged_container_warns_once(
    hosts: tuple[Host, Host], monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    host, _ = hosts
    with pytest.raises(CommandError, match=r"cannot add it to the loopback interface: .*192\.0\.2\.300"):
        host.do(lambda: fallback_address.reconcile("192.0.2.300"))
    monkeypatch.setattr(fallback_address, "ARP_IGNORE", Path("/proc/sys/not-there"))
    host.do(lambda: asyncio.run(fallback_address.maintain(["198.51.100.7"], ManualClock())))
    assert [
        record.getMessage()
        for record in caplog.records
        if "cannot add it to the loopback interface" in record.getMessage()
    ]
    assert not host.do(lambda: is_local_ip("198.51.100.7")), "others would be told that it is here"


def test_a_worker_moves_when_its_host_has_had_another_address_for_some_seconds(hosts: tuple[Host, Host]) -> None:
    host, _ = hosts

    async def moved() -> bool:
        """Whether the worker takes another address within a minute."""
        clock, moving = ManualClock(), asyncio.Event()

        async def move() -> None:
            moving.set()

        keeping = asyncio.ensure_future(fallback_address.maintain([OURS], clock, move))
        for _ in range(60):
            await asyncio.sleep(0)
            clock.advance(1)
        keeping.cancel()
        return moving.is_set()

    assert not host.do(lambda: asyncio.run(moved()))
    host.run("ip", "address", "delete", f"{OURS}/24", "dev", "eth0")
    assert not host.do(lambda: asyncio.run(moved())), "there is no other"
    host.run("ip", "address", "add", "192.0.2.99/24", "dev", "eth0")
    host.run("ip", "route", "add", "default", "dev", "eth0")
    assert host.do(lambda: asyncio.run(moved()))
