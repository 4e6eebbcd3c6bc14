"""The choice of a node IP: single cases, and long random histories of a simulated host."""

import random
from dataclasses import dataclass, field, replace

import pytest
from msgspec import structs

from component_base.host_addresses import HostAddress, KernelState, Owner, Stability, classify
from component_base.links import FOREVER, Address, DefaultRoute, Link
from skiff.node.config.attachments import Attachments
from skiff.node.host.node_ip_choice import OFFLINE_IP, Identity, Scope, choose, observe, prefix_of, rival_prefixes

HOME, CAFE, PHONE = "02:00:00:00:00:01", "02:00:00:00:00:02", "02:00:00:00:00:03"
BRIDGE = HostAddress("172.18.0.1", 16, "br-compose", is_reachable=False)
VPN = HostAddress("10.8.0.2", 24, "tun0", is_tunnel=True)


def lease(ip: str, router: str = HOME, interface: str = "eth0") -> HostAddress:
    length = 64 if ":" in ip else 24
    address = HostAddress(ip, length, interface, has_default_route=True, gateways=("gateway",), router_macs=(router,))
    return replace(address, is_dynamic=True)


def step(
    identity: Identity, addresses: list[HostAddress], scope: Scope = Scope.SAME_NETWORK, advertised: str = ""
) -> Identity:
    """Does what the supervisor does: it records, asks the routers for their prefix, chooses, and records again."""
    identity = replace(identity, attachments=observe(identity, addresses))
    if (current := identity.attachments.current) and advertised in rival_prefixes(identity, addresses):
        current = structs.replace(current, next_prefix=advertised)
        identity = replace(identity, attachments=structs.replace(identity.attachments, current=current))
    identity = replace(identity, ip=choose(identity, addresses, scope))
    return replace(identity, attachments=observe(identity, addresses))


def created_at(address: HostAddress) -> Identity:
    return step(Identity(address.version), [address], Scope.ANY)


@pytest.mark.parametrize(
    ("old", "new", "follows"),
    [
        (lease("192.168.1.10"), lease("192.168.1.11"), True),
        (lease("192.168.1.10"), lease("192.168.178.10"), True),  # the owner has changed the router's subnet
        (lease("192.168.1.10"), lease("192.168.1.11", CAFE), False),
        (lease("192.168.1.10"), replace(lease("192.168.1.11"), router_macs=()), False),
        (lease("192.168.1.10"), lease("192.168.1.11", interface="wlan0"), False),
        (lease("192.168.1.10"), lease("93.184.216.34"), False),  # the router has become a modem
        (lease("fd00::10"), lease("2001:db8::10"), False),
        (lease("2001:db8:1::10"), lease("2001:db8:2::10"), True),
        (lease("10.1.0.9", "00:00:5e:00:01:01"), lease("10.1.0.8", "00:00:5e:00:01:01"), True),
        (lease("10.1.0.9", "00:00:5e:00:01:01"), lease("10.2.0.9", "00:00:5e:00:01:01"), False),
        (HostAddress("10.1.0.9", 24, "eth0"), HostAddress("10.1.0.8", 24, "eth0"), True),  # no router
        (HostAddress("10.1.0.9", 24, "eth0"), HostAddress("10.2.0.9", 24, "eth0"), False),
    ],
)
def test_only_the_same_network_is_followed_without_a_command(old: HostAddress, new: HostAddress, follows: bool) -> None:
    node = created_at(old)
    assert step(node, [BRIDGE, new]).ip == (new.ip if follows else old.ip)
    assert step(node, [BRIDGE, new], Scope.UPLINK).ip == step(node, [BRIDGE, new], Scope.ANY).ip == new.ip


@pytest.mark.parametrize(
    "stuck", [BRIDGE, VPN, HostAddress("192.168.1.240", 32, "lo", Owner.SERVICE)], ids=["bridge", "vpn", "pool"]
)
def test_a_node_that_an_earlier_version_left_on_a_local_address_recovers(stuck: HostAddress) -> None:
    node = step(Identity(4, stuck.ip), [stuck])
    assert node.ip == stuck.ip
    assert step(node, [lease("93.184.216.34"), stuck]).ip == stuck.ip, "a public address needs a command"
    recovered = step(node, [lease("192.168.1.10"), stuck])
    assert (recovered.ip, recovered.attachments.former_networks) == ("192.168.1.10", ())
    joined_there = Identity(4, stuck.ip, interface=stuck.interface)
    assert step(joined_there, [lease("192.168.1.10"), stuck], Scope.ANY).ip == stuck.ip


def test_a_temporary_node_ip_is_exchanged_for_the_stable_one() -> None:
    temporary = replace(lease("2001:db8::abcd"), stability=Stability.TEMPORARY)
    assert step(Identity(6, temporary.ip), [lease("2001:db8::10"), temporary]).ip == "2001:db8::10"


@pytest.mark.parametrize(
    ("other", "seconds", "is_rival"),
    [
        (lease("2001:db8:2::10"), 3600, True),
        (lease("2001:db8:2::10"), 600, True),  # the new prefix may have a shorter lifetime
        (lease("2001:db8:2::10"), FOREVER, True),
        (replace(lease("2001:db8:2::10"), is_dynamic=False), FOREVER, False),
        (lease("2001:db8:1::11"), 3600, False),
        (lease("fd00::10"), 3600, False),
        (lease("2001:db8:2::10", CAFE), 3600, False),
    ],
)
def test_another_prefix_is_only_a_reason_to_ask_the_routers(other: HostAddress, seconds: int, is_rival: bool) -> None:
    own, other = replace(lease("2001:db8:1::10"), preferred_seconds=3000), replace(other, preferred_seconds=seconds)
    node = step(created_at(own), [other, own], Scope.ANY)
    assert node.ip == own.ip
    assert rival_prefixes(node, [other, own]) == ["2001:db8:2::/64"] * is_rival


@pytest.mark.parametrize("seconds", [9000, FOREVER])
@pytest.mark.parametrize(("real", "forged"), [("2001:db8:1::10", "2001:db8:bad::10"), ("fd11::10", "fd66::10")])
def test_a_withdrawn_prefix_is_left_only_if_the_routers_confirm_it(real: str, forged: str, seconds: int) -> None:
    own, other = replace(lease(real), preferred_seconds=3000), replace(lease(forged), preferred_seconds=seconds)
    node, addresses = created_at(own), [other, replace(own, stability=Stability.DEPRECATED, preferred_seconds=0)]
    assert step(node, addresses).ip == step(node, addresses, Scope.UPLINK).ip == real
    assert step(node, addresses, Scope.ANY).ip == forged
    moved = step(node, addresses, advertised=prefix_of(forged))
    assert moved.ip == forged
    assert step(moved, [other, own], advertised=prefix_of(real)).ip == real, "the router is back"


@pytest.mark.parametrize(
    ("own", "other"),
    [
        (replace(lease("2001:db8:1::10"), is_dynamic=False), lease("2001:db8:2::10")),
        (replace(lease("fd11::10"), prefix_length=128), lease("fd66::10")),
    ],
    ids=["static", "local DHCPv6 lease"],
)
def test_an_address_that_needs_no_advertisement_is_not_left_for_one(own: HostAddress, other: HostAddress) -> None:
    assert step(created_at(own), [other, own], advertised=prefix_of(other.ip)).ip == own.ip


def test_a_deprecated_dhcpv6_lease_is_left_without_an_advertisement() -> None:
    old, new = (replace(lease(f"2001:db8:{number}::10"), prefix_length=128) for number in (1, 2))
    assert step(created_at(old), [new, replace(old, stability=Stability.DEPRECATED)]).ip == new.ip


def test_abandoned_prefixes_are_known_while_the_host_has_them() -> None:
    one, two, three = (replace(lease(f"2001:db8:{number}::10"), preferred_seconds=900) for number in (1, 2, 3))
    node = created_at(one)
    for advertised, addresses, abandoned in (
        (two, [one, two], [one]),
        (three, [one, two, three], [one, two]),
        (one, [one, three], [three]),  # it changes back
    ):
        node = step(node, addresses, advertised=prefix_of(advertised.ip))
        assert node.ip == advertised.ip
        assert node.attachments.current is not None
        assert node.attachments.current.abandoned_prefixes == tuple(prefix_of(address.ip) for address in abandoned)


def test_a_node_returns_to_each_network_that_it_had_to_leave() -> None:
    node = created_at(lease("192.168.1.10"))
    new_home, modem = lease("192.168.2.10", PHONE), lease("192.168.100.9", CAFE)
    for address in (new_home, modem):
        node = step(node, [address], Scope.UPLINK)
    assert node.ip == modem.ip
    assert step(node, [new_home]).ip == new_home.ip


def test_a_cafe_that_grants_the_same_address_does_not_become_home() -> None:
    node = step(created_at(lease("192.168.1.5")), [lease("192.168.1.5", CAFE)])
    assert step(node, [lease("10.9.9.9", CAFE)]).ip == "192.168.1.5"
    assert step(node, [lease("192.168.1.6")]).ip == "192.168.1.6"
    after_command = replace(node, attachments=observe(node, [lease("192.168.1.5", CAFE)], accepts_router=True))
    assert step(after_command, [lease("192.168.1.7", CAFE)]).ip == "192.168.1.7", "the owner has replaced the router"


def test_a_boot_does_not_take_a_second_lan_without_a_router_but_a_command_does() -> None:
    node, storage = created_at(lease("192.168.1.10")), HostAddress("10.10.0.1", 24, "eth1")
    assert step(node, [storage], Scope.UPLINK).ip == "192.168.1.10"
    assert step(node, [storage], Scope.ANY).ip == storage.ip


def test_a_cluster_that_was_created_offline_waits_for_a_command_or_a_boot() -> None:
    node = Identity(4, OFFLINE_IP)
    assert step(node, [lease("192.168.1.10")]).ip == OFFLINE_IP
    assert step(node, [lease("192.168.1.10")], Scope.UPLINK).ip == "192.168.1.10"


def test_a_node_does_not_return_to_a_network_that_its_owner_has_left_on_purpose() -> None:
    wired, wireless = lease("192.168.1.10"), lease("192.168.2.10", PHONE, "wlan0")
    moved = replace(created_at(wired), ip=wireless.ip)
    assert step(moved, [wireless, wired]).ip == wireless.ip


@dataclass
class World:
    """A host whose eth0 is at home, in a café with the same subnet, or unplugged; and what else comes and goes."""

    rng: random.Random
    version: int
    router: str = HOME
    number: int = 10
    #: The earlier IPv6 prefix, which the host still has: withdrawn by the router, or only no longer renewed.
    old_number: int = 0
    is_withdrawn: bool = False
    extras: set[str] = field(default_factory=set)

    def ip(self, number: int, suffix: str = "10") -> str:
        return f"192.168.1.{number}" if self.version == 4 else f"2001:db8:{number}::{suffix}"

    @property
    def tethered_ip(self) -> str:
        return "172.20.10.2" if self.version == 4 else "2001:db8:ffff::2"

    def change(self) -> None:
        event = self.rng.choice(["renumber", "renumber", "travel", "toggle", "toggle"])
        if event == "toggle":
            self.extras ^= {self.rng.choice(["bridge", "vpn", "phone", "pool"])}
            return
        self.old_number, self.is_withdrawn = self.number, self.rng.random() < 0.5
        if event == "travel":
            self.router, self.old_number = self.rng.choice([HOME, HOME, CAFE, ""]), 0
        # The two networks never give out the same address: then the node would be there without moving.
        numbers = range(100, 104) if self.router == CAFE else range(10, 14)
        self.number = self.rng.choice([number for number in numbers if number != self.old_number])

    def kernel(self) -> KernelState:
        v4 = self.version == 4
        links = [Link(1, "lo"), Link(2, "eth0"), Link(3, "br0", "bridge"), Link(4, "tun0", "tun"), Link(5, "usb0")]
        addresses, routes, neighbours = [], [], {}

        def add(index: int, ip: str) -> Address:
            addresses.append(Address(ip, 24 if v4 else 64, index, "", True, False, preferred_seconds=900))
            return addresses[-1]

        def add_router(index: int, mac: str, metric: int) -> None:
            gateway = "192.168.1.1" if v4 else "fe80::1"
            routes.append(DefaultRoute(self.version, index, gateway, metric=metric))
            neighbours[index, gateway] = mac

        if self.router:
            current = add(2, self.ip(self.number))
            add_router(2, self.router, 100)
            if not v4:
                addresses.append(current._replace(ip=self.ip(self.number, "beef"), is_temporary=True))
            if not v4 and self.old_number:
                old = current._replace(ip=self.ip(self.old_number), preferred_seconds=800)
                addresses.append(old._replace(is_deprecated=self.is_withdrawn))
        if "bridge" in self.extras:
            addresses.append(Address("172.18.0.1" if v4 else "fd18::1", 16, 3, "", True, False))
        if "vpn" in self.extras:
            add(4, "10.8.0.2" if v4 else "fd08::2")
            routes.append(DefaultRoute(self.version, 4, metric=1))
        if "phone" in self.extras:
            add(5, self.tethered_ip)
            add_router(5, PHONE, 50)
        if "pool" in self.extras:
            addresses.append(Address(self.ip(self.number + 120 * v4, "240"), 32, 2, "", True, False, protocol=157))
        self.rng.shuffle(addresses)
        return KernelState(links, addresses, routes, neighbours)


@pytest.mark.parametrize("version", [4, 6])
@pytest.mark.parametrize("seed", range(3))
def test_random_histories(version: int, seed: int) -> None:
    rng = random.Random(seed)
    world = World(rng, version)
    node = step(Identity(version), classify(world.kernel()), Scope.ANY)
    pinned = Identity(version, node.ip, is_explicit=True)
    visited = {HOME}
    for _ in range(400):
        world.change()
        addresses = classify(world.kernel())
        scope = rng.choices(list(Scope), [8, 2, 0])[0]
        before, node = node.ip, step(node, addresses, scope, prefix_of(world.ip(world.number)))
        offered = {world.ip(world.number): world.router, world.tethered_ip: PHONE}
        if world.router == HOME:
            assert node.ip == world.ip(world.number), "at home, the node has its present address there"
            assert not node.attachments.former_networks
            visited = {HOME}
        elif node.ip != before:
            assert offered.get(node.ip), "a bridge, VPN, pool or temporary address became the node IP"
            assert scope is Scope.UPLINK or offered[node.ip] in visited, "it appeared in a network unasked"
            visited.add(offered[node.ip])
        assert step(node, addresses, scope) == node, "it does not settle"
        assert step(pinned, addresses, Scope.ANY) == replace(pinned, attachments=Attachments())
