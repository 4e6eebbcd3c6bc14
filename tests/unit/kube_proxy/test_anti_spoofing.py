"""Pods send with their own addresses only, whatever raw packets they make."""

from __future__ import annotations

import asyncio
import socket
import struct
import subprocess
from collections.abc import Iterator
from ipaddress import ip_address

import pytest

from component_base import links
from kube_proxy.anti_spoofing import AntiSpoofingFilter
from kube_proxy.nft import NftablesClient
from tests.support.hosts.host import Host, network_host
from tests.support.waiting import eventually

pytestmark = pytest.mark.root

NODE, A, B = "10.244.1.1", "10.244.1.2", "10.244.1.3"
MACS = {A: bytes.fromhex("020000000002"), B: bytes.fromhex("020000000003")}
#: A packet without content, from fe80::a to fe80::b.
IPV6 = struct.pack("!IHBB", 6 << 28, 0, 59, 64) + b"".join(b"\xfe\x80" + bytes(13) + last for last in (b"a", b"b"))
OTHER = bytes.fromhex("020000000009")


@pytest.fixture
def hosts() -> Iterator[dict[str, Host]]:
    """A node with a bridge, and two pods at it."""
    by_address = {address: network_host(f"senders-{address}") for address in (NODE, A, B)}
    node = by_address[NODE]
    try:
        node.run("ip", "link", "add", "cbr0", "type", "bridge")
        node.run("ip", "address", "add", f"{NODE}/24", "dev", "cbr0")
        node.run("ip", "link", "set", "cbr0", "up")
        for number, (address, mac) in enumerate(MACS.items()):
            end = ("peer", "name", "eth0", "address", mac.hex(":"), "netns", by_address[address].namespace)
            node.run("ip", "link", "add", f"veth{number}", "type", "veth", *end)
            node.run("ip", "link", "set", f"veth{number}", "master", "cbr0", "up")
            by_address[address].run("ip", "address", "add", f"{address}/24", "dev", "eth0")
            by_address[address].run("ip", "link", "set", "eth0", "up")
        yield by_address
    finally:
        for host in by_address.values():
            host.close()


def datagram(mac: bytes, source: str, text: bytes) -> bytes:
    """An Ethernet frame from A to B with UDP port 7000, without checksums of UDP."""
    udp = struct.pack("!HHHH", 7000, 7000, 8 + len(text), 0) + text
    head = struct.pack("!BBHHHBBH", 0x45, 0, 20 + len(udp), 0, 0, 64, 17, 0)
    head += socket.inet_aton(source) + socket.inet_aton(B)
    total = sum(struct.unpack("!10H", head))
    check = ~((total & 0xFFFF) + (total >> 16)) & 0xFFFF
    return MACS[B] + mac + b"\x08\x00" + head[:10] + struct.pack("!H", check) + head[12:] + udp


def make_request_frame(mac: bytes, source: str) -> bytes:
    """An ARP request for B."""
    body = struct.pack("!HHBBH", 1, 0x0800, 6, 4, 1) + MACS[A] + socket.inet_aton(source)
    return b"\xff" * 6 + mac + b"\x08\x06" + body + bytes(6) + socket.inet_aton(B)


def packets(host: Host) -> socket.socket:
    sock = host.do(lambda: socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(3)))
    sock.bind(("eth0", 0))
    sock.settimeout(30)
    return sock


def arriving(hosts: dict[str, Host], frames: dict[str, bytes]) -> set[str]:
    """Which frames that A sends reach B."""
    with packets(hosts[A]) as sender, packets(hosts[B]) as receiver:
        last = datagram(MACS[A], A, b"last")
        for frame in (*frames.values(), last):
            sender.send(frame)
        seen = set()
        while last not in seen:
            seen.add(receiver.recv(2000))
    return {name for name, frame in frames.items() if frame in seen}


def test_frames_with_addresses_of_others_are_dropped(hosts: dict[str, Host]) -> None:
    node = hosts[NODE]

    def look() -> None:
        node.do(lambda: asyncio.run(AntiSpoofingFilter(NftablesClient(), "cbr0", {"ip"}).sync()))

    frames = {
        "own": datagram(MACS[A], A, b"own"),
        "another address": datagram(MACS[A], "10.244.1.7", b"x"),
        "another card": datagram(OTHER, A, b"x"),
        "by IPv6": MACS[B] + MACS[A] + b"\x86\xdd" + IPV6,
        "own question": make_request_frame(MACS[A], A),
        "probe": make_request_frame(MACS[A], "0.0.0.0"),
        "another's question": make_request_frame(MACS[A], "10.244.1.7"),
    }

    assert arriving(hosts, frames) == {*frames}
    look()
    allowed = {"own", "own question", "probe"}
    assert arriving(hosts, frames) == allowed
    hosts[A].run("ip", "address", "add", "10.244.1.7/24", "dev", "eth0")
    look()  # by a restarted proxy
    assert arriving(hosts, frames) == allowed
    node.run("ip", "link", "delete", "veth0")
    look()
    table = ["nft", "list", "table", "bridge", "pod-senders"]
    left = node.do(lambda: subprocess.run(table, capture_output=True, text=True, check=True).stdout)
    assert "veth1" in left
    assert "veth0" not in left


def test_ipv6_spoofing_is_dropped_and_ndp_works(hosts: dict[str, Host]) -> None:
    for number, address in enumerate((A, B), 2):
        hosts[address].run("ip", "address", "add", f"fd00::{number}/64", "dev", "eth0", "nodad")
    own, other, link = (ip_address(text).packed for text in ("fd00::2", "fd00::9", "fe80::ff:fe00:2"))

    def frame(source: bytes, kind: int = 0, target: bytes = bytes(16)) -> bytes:
        """An ICMPv6 message of this kind; 0: a packet without content."""
        body = (struct.pack("!BBHI", kind, 0, 0, 0) + target) if kind else b""
        head = struct.pack("!IHBB", 6 << 28, len(body), 58 if kind else 59, 255) + source + ip_address("fd00::3").packed
        return MACS[B] + MACS[A] + b"\x86\xdd" + head + body

    solicit, advert, router = 135, 136, 134
    frames = {
        "own": frame(own),
        "another address": frame(other),
        "without address for policies": frame(link),
        "looks for a free address": frame(bytes(16), solicit, own),
        "asks": frame(link, solicit, ip_address("fd00::3").packed),
        "answers": frame(own, advert, own),
        "answers for another": frame(own, advert, other),
        "router": frame(link, router),
    }
    senders = AntiSpoofingFilter(NftablesClient(), "cbr0", {"ip", "ip6"})
    hosts[NODE].do(lambda: asyncio.run(senders.sync()))
    assert arriving(hosts, frames) == {"own", "looks for a free address", "asks", "answers"}


def test_pod_exit_leaves_other_pods_guarded(hosts: dict[str, Host], monkeypatch: pytest.MonkeyPatch) -> None:
    node, devices = hosts[NODE], links.bridge_ports
    node.run("ip", "netns", "set", node.namespace, "auto")  # as after its first pod; or it would get the number of B

    def listed_before_the_end(bridge: str) -> dict[str, links.Peer]:
        ports = devices(bridge)
        hosts.pop(B).close()
        eventually(lambda: "veth1" not in devices(bridge))
        return ports

    monkeypatch.setattr(links, "bridge_ports", listed_before_the_end)
    node.do(lambda: asyncio.run(AntiSpoofingFilter(NftablesClient(), "cbr0", {"ip"}).sync()))
    table = ["nft", "list", "table", "bridge", "pod-senders"]
    assert f'"veth0" . {A}' in node.do(lambda: subprocess.run(table, capture_output=True, text=True, check=True).stdout)
