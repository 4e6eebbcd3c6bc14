"""Incremental updates leave the same table in the kernel as writing all of it."""

from __future__ import annotations

import asyncio
import random
import re
import subprocess
from collections.abc import Iterator

import pytest

from kube_proxy.nft import NftablesClient, NftError
from kube_proxy.rules import transaction
from kube_proxy.rules.base import TABLE, NetworkConfig
from kube_proxy.rules.desired_table import TableChange, diff_rulesets
from kube_proxy.rules.ruleset import Ruleset
from kube_proxy.rules.service_map import Endpoint, ServicePort
from kube_proxy.rules.services import ServiceRules
from tests.support.hosts.host import Host, network_host
from tests.unit.kube_proxy import full_rulesets

pytestmark = pytest.mark.root


@pytest.fixture
def host() -> Iterator[Host]:
    netns = network_host("netlink")
    try:
        yield netns
    finally:
        netns.close()


def listed(host: Host, family: str) -> list[str]:
    """What nft says of the table. Every element has a line of its own, since the kernel has no order, and a set of one
    is the same as its element.
    """
    command = ["nft", "list", "table", family, TABLE]
    text = host.do(lambda: subprocess.run(command, check=True, capture_output=True, text=True).stdout)
    text = re.sub(r"\{ ([^{},]*) \}", r"\1", text)
    return sorted(filter(None, (part.strip() for part in re.split(r"[{},\n]| expires \w+", text))))


def apply(host: Host, change: TableChange, network: NetworkConfig) -> None:
    host.do(lambda: asyncio.run(NftablesClient().apply(transaction.update_script(change, network))))


@pytest.mark.slow
@pytest.mark.parametrize("v6", [False, True])
def test_services_that_come_change_and_go_leave_what_nft_would_have_written(host: Host, v6: bool) -> None:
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
            hash_by_client=rng.random() < 0.3,
            endpoints=tuple(ends[: rng.randrange(5)]),
        )

    host.nft(full_rulesets.whole(rules.desired.rules, network))
    rules.desired.mark_synced()
    for _ in range(40):
        number = rng.randrange(2, 9)
        rules.put(f"x/s{number}", [some(number)] if rng.random() < 0.8 else [])
        change = rules.desired.changes()
        apply(host, change, network)
        rules.desired.mark_synced()
    ruleset = listed(host, network.family)
    host.nft(full_rulesets.whole(rules.desired.rules, network))
    assert ruleset == listed(host, network.family)


def test_update_rejected_by_kernel_changes_nothing(host: Host) -> None:
    old = Ruleset({"a": ("{ type filter hook input priority 0 ; }", "jump b"), "b": ("accept",), "c": ()})
    host.nft(full_rulesets.whole(old, NetworkConfig("n1")))
    before = listed(host, "ip")
    for rule in ("jump nowhere", "ip saddr @unknown accept", "jump b"):  # it finds the endless loop last of all
        change = diff_rulesets(old, Ruleset({**old.chains, "b": (rule,), "c": ("drop",)}))
        with pytest.raises(NftError, match="Error"):
            apply(host, change, NetworkConfig("n1"))
        assert listed(host, "ip") == before


@pytest.mark.slow
def test_a_change_may_be_larger_than_the_systems_buffers(host: Host) -> None:
    network = NetworkConfig("n1")
    many = {f"10.{index >> 8}.{index & 255}.1": "" for index in range(20_000)}
    expected = Ruleset({}, {"some": "set some { type ipv4_addr ; }"}, {"some": many})
    host.nft(full_rulesets.whole(Ruleset(), network))
    apply(host, diff_rulesets(Ruleset(), expected), network)
    assert len(listed(host, "ip")) > len(many)
