"""The kernel gets the same rules from us by netlink as from nft(8)."""

from __future__ import annotations

import os
import random
import re
import subprocess
from collections.abc import Iterator

import pytest

from kube_proxy.netlink.sets import elements
from kube_proxy.netlink.transaction import NftablesSocket
from kube_proxy.nft import NftError
from kube_proxy.rules.base import SERVICE_IPS, TABLE, NetworkConfig, map_types
from kube_proxy.rules.desired_table import difference
from kube_proxy.rules.ruleset import NAME_LIMIT, Ruleset
from kube_proxy.rules.service_map import Endpoint, ServicePort
from kube_proxy.rules.services import ServiceRules
from tests.unit.kube_proxy import written
from tests.unit.kube_proxy.places import Place

pytestmark = [pytest.mark.root, pytest.mark.skipif(os.geteuid() != 0, reason="networks need root")]


@pytest.fixture
def place() -> Iterator[Place]:
    found = Place(f"netlink-{os.getpid()}")
    try:
        yield found
    finally:
        found.close()


def listed(place: Place, family: str) -> list[str]:
    """What nft says of the table. Every element has a line of its own, since the kernel has no order, and a set of one
    is the same as its element.
    """
    command = ["nft", "list", "table", family, TABLE]
    text = place.do(lambda: subprocess.run(command, check=True, capture_output=True, text=True).stdout)
    text = re.sub(r"\{ ([^{},]*) \}", r"\1", text)
    return sorted(filter(None, (part.strip() for part in re.split(r"[{},\n]| expires \w+", text))))


RULES = [
    "ip saddr @some accept",
    "ip daddr @some goto other",
    "ip saddr { 10.0.0.1 } accept",
    "ip saddr { 10.0.0.0-10.0.0.6, 10.0.0.8-255.255.255.255 } accept",
    "ip saddr != 10.244.0.0/15 jump other",
    "ip saddr != { 10.0.0.0/8, 10.1.0.0/16, 192.0.2.1 } drop",
    "meta l4proto tcp accept",
    "meta l4proto udp th dport { 53 } accept",
    "ip saddr @some meta l4proto sctp th dport { 80, 8080-8090 } accept",
    "meta l4proto tcp th dport { 80-81 } accept",
    "meta l4proto tcp ip daddr . th dport @ports accept",
    "fib saddr type local jump other",
    "numgen random mod 2 vmap { 0 : goto other, 1 : goto third }",
    "update @seen { ip saddr }",
    "jump other",
    "drop",
]
IP6 = [
    "ip6 saddr { fd00::-fd00::5, fd01::1 } accept",
    "ip6 daddr @some drop",
    "meta l4proto udp ip6 daddr . th dport @ports accept",
    "ip6 saddr != fd00::/17 jump other",
    "update @seen { ip6 saddr }",
]


@pytest.mark.parametrize("v6", [False, True])
def test_each_rule_means_what_nft_makes_of_its_words(place: Place, v6: bool) -> None:
    network = NetworkConfig("n1", v6=v6)
    kind = network.address_type
    sets = {
        "some": f"set some {{ type {kind} ; }}",
        "ports": f"set ports {{ type {kind} . inet_service ; }}",
        "verdicts": f"map verdicts {{ type {kind} . inet_proto . inet_service : verdict ; }}",
        "seen": f"set seen {{ type {kind} ; flags dynamic,timeout ; timeout 90s ; }}",
    }
    address = "fd00::1" if v6 else "10.0.0.1"
    elements = {"some": {address: ""}, "ports": {f"{address} . 80": ""}, "verdicts": {f"{address} . udp . 53": "drop"}}
    rules = tuple(IP6 if v6 else RULES)
    wanted = Ruleset({"other": (), "third": (), "rules": rules}, sets, elements)
    place.run("nft", "-f", "-", text=written.whole(wanted, network))
    by_nft = listed(place, network.family)
    place.run("nft", "-f", "-", text=written.whole(Ruleset(), network))
    assert place.do(lambda: NftablesSocket().change(network.family, TABLE, difference(Ruleset(), wanted)))
    assert listed(place, network.family) == by_nft
    assert place.do(lambda: NftablesSocket().change(network.family, TABLE, difference(wanted, Ruleset())))
    assert len(listed(place, network.family)) < 5


@pytest.mark.parametrize("v6", [False, True])
def test_services_that_come_change_and_go_leave_what_nft_would_have_written(place: Place, v6: bool) -> None:
    cidr, node_ip = ("fd00::/64", "fd00::7") if v6 else ("10.244.0.0/16", "192.0.2.7")
    network = NetworkConfig("n1", node_ip, cluster_cidr=cidr, v6=v6)
    rules, rng = ServiceRules(network), random.Random(7)

    def address(text: str) -> str:
        return f"fd00::{text}" if v6 else f"10.96.0.{text}"

    def some(number: int) -> ServicePort:
        ends = sorted({Endpoint(address(str(rng.randrange(20, 29))), 8080, may_be_local=True) for _ in range(4)})
        return ServicePort(
            "x",
            f"s{number}",
            "",
            rng.choice(["tcp", "udp", "sctp"]),
            80,
            address(str(number)),
            load_balancer_ips=(address("99"),) if rng.random() < 0.5 else (),
            source_ranges=(address("0") + "/120",) if v6 else ("192.0.2.0/24", "198.51.100.7/32"),
            external_local=rng.random() < 0.3,
            node_port=rng.choice([0, 30000 + number]),
            affinity_seconds=rng.choice([0, 0, 60]),
            by_client=rng.random() < 0.3,
            endpoints=tuple(ends[: rng.randrange(5)]),
        )

    place.run("nft", "-f", "-", text=written.whole(rules.draft.rules, network))
    rules.draft.sent()
    tables = NftablesSocket()
    for _ in range(40):
        number = rng.randrange(2, 9)
        rules.put(f"x/s{number}", [some(number)] if rng.random() < 0.8 else [])
        change = rules.draft.changes()
        assert place.do(lambda change=change: tables.change(network.family, TABLE, change))  # type: ignore[misc]
        rules.draft.sent()
    tables.close()
    found = listed(place, network.family)
    place.run("nft", "-f", "-", text=written.whole(rules.draft.rules, network))
    assert found == listed(place, network.family)


def test_what_the_kernel_refuses_changes_nothing(place: Place) -> None:
    old = Ruleset({"a": ("{ type filter hook input priority 0 ; }", "jump b"), "b": ("accept",), "c": ()})
    place.run("nft", "-f", "-", text=written.whole(old, NetworkConfig("n1")))
    before = listed(place, "ip")
    for rule in ("jump nowhere", "ip saddr @unknown accept", "jump b"):  # it finds the endless loop last of all
        change = difference(old, Ruleset({**old.chains, "b": (rule,), "c": ("drop",)}))
        with pytest.raises(NftError, match="kube-proxy cannot be changed"):
            place.do(lambda change=change: NftablesSocket().change("ip", TABLE, change))  # type: ignore[misc]
        assert listed(place, "ip") == before


def test_a_change_may_be_larger_than_the_systems_buffers(place: Place) -> None:
    network = NetworkConfig("n1")
    many = {f"10.{one >> 8}.{one & 255}.1": "" for one in range(20_000)}
    wanted = Ruleset({}, {"some": "set some { type ipv4_addr ; }"}, {"some": many})
    place.run("nft", "-f", "-", text=written.whole(Ruleset(), network))
    assert place.do(lambda: NftablesSocket().change("ip", TABLE, difference(Ruleset(), wanted)))
    assert len(listed(place, "ip")) > len(many)


def test_lists_of_the_longest_elements_fit_into_attributes() -> None:
    network = NetworkConfig("n1", v6=True)
    many = {f"fd00::{number:x} . tcp . 80": f"goto {'x' * NAME_LIMIT}" for number in range(1000)}
    bodies = list(elements(TABLE, SERVICE_IPS, map_types(network)[SERVICE_IPS], many))
    assert max(map(len, bodies)) < 1 << 16


def test_other_words_are_left_to_nft(place: Place) -> None:
    for rule in ("masquerade", "{ type filter hook input priority 0 ; }"):
        assert not NftablesSocket().change("ip", TABLE, difference(Ruleset(), Ruleset({"a": (rule,)})))
