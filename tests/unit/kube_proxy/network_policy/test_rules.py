"""NetworkPolicies become rules that let through what upstream's conformance tests expect, and nothing else."""

from __future__ import annotations

import random
from typing import Any

import msgspec
import pytest

from kube_proxy.network_policy import nft_matches
from kube_proxy.network_policy.views import IPBlock, NetworkPolicy, PodAddress
from kubeclient.views import LabelSelector
from tests.unit.kube_proxy.policy_world import PORTS, Node, Packet, node_of
from tests.unit.kube_proxy.reachability import (
    CASES,
    NAMESPACE,
    Case,
    Step,
    address,
    block,
    namespace,
    pod,
    policy,
    port,
    reachable,
)


@pytest.mark.parametrize("one_node", [True, False], ids=["one node", "two nodes"])
@pytest.mark.parametrize("case", CASES, ids=str)
def test_reachability_matrix(case: Case, one_node: bool) -> None:
    nodes = [Node(name, one_node) for name in (("n0",) if one_node else ("n0", "n1"))]
    for node in nodes:
        for name in case.pods.split():
            node.put_pod(name)
    for step in case.steps:
        for node in nodes:
            node.take(step)
        for check, exceptions in step.checks.items():
            protocol, number = check.split()
            expected = reachable(case, exceptions)
            results = {}
            for one, other in expected:
                packet = Packet(address(one), address(other), protocol, int(number))
                passed = [node for node in nodes if node.has(one) or node.has(other)]
                results[one, other] = all(node.lets_through(packet) for node in passed)
            assert results == expected, check


def test_a_pod_always_reaches_itself() -> None:
    node = Node("n0", one_node=True)
    node.put_pod("x/a")
    node.take(Step({}, [policy("deny", ingress=[], egress=[])]))
    assert node.lets_through(Packet(address("x/a"), address("x/a"), "TCP", 80))


def specified(policies: dict[str, Any], labels: dict[str, dict[str, str]], packet: Packet) -> bool:
    """What the API's reference says, read word by word: slow, and without any of our structures."""
    names = {address(name): name for name in labels if "/" in name}

    def selects(selector: Any, found: dict[str, str]) -> bool:
        return msgspec.convert(selector or {}, LabelSelector).matches(found)

    def is_peer(peer: Any, other: str, home: str) -> bool:
        if "ipBlock" in peer:
            spans = nft_matches.ip_block_matches([msgspec.convert(peer["ipBlock"], IPBlock)], "ip saddr", v6=False)
            return any(not text or other in text for text in spans)
        space = names[other].partition("/")[0]
        inside = selects(peer["namespaceSelector"], labels[space]) if "namespaceSelector" in peer else space == home
        return inside and selects(peer.get("podSelector"), labels[names[other]])

    def is_port(wanted: Any) -> bool:
        if wanted["protocol"] != packet.protocol:
            return False
        number = wanted.get("port")
        if isinstance(number, str):
            return any(port["name"] == number and port["port"] == packet.port for port in PORTS)
        return number is None or number <= packet.port <= wanted.get("endPort", number)

    for direction, field, own, other in (
        ("ingress", "from", packet.target, packet.source),
        ("egress", "to", packet.source, packet.target),
    ):
        home = names[own].partition("/")[0]
        rules = [
            policy["spec"][direction]
            for policy in policies.values()
            if policy["metadata"]["namespace"] == home
            and direction.title() in policy["spec"]["policyTypes"]
            and selects(policy["spec"]["podSelector"], labels[names[own]])
        ]
        allowed = any(
            (not rule.get(field) or any(is_peer(peer, other, home) for peer in rule[field]))
            and (not rule.get("ports") or any(is_port(port) for port in rule["ports"]))
            for spec in rules
            for rule in spec
        )
        if rules and not allowed:
            return False
    return True


@pytest.mark.parametrize("seed", range(3))
def test_any_change_order_matches_reference(seed: int) -> None:
    """Policies, labels and pods come, change and go at random; rules that are kept up to date equal new ones."""
    pods = [f"{space}/{name}" for space in "xyz" for name in "abc"]
    peers = [pod(pod="a"), pod(tier="t"), namespace("In", "y"), namespace("NotIn", "x") | pod(pod="b")]
    peers += [{"podSelector": {}}, {"namespaceSelector": {}}, {"namespaceSelector": {"matchLabels": {"team": "t"}}}]
    peers += [block(f"{address('y/b')}/32")]
    ports = [port(80), port(None, "UDP"), port("serve-81-tcp"), port(70, endPort=80), port("serve-80-udp", "UDP")]
    rng = random.Random(seed)
    node = Node("n0", one_node=True)
    labels: dict[str, dict[str, str]] = {space: {NAMESPACE: space} for space in "xyz"}
    policies: dict[str, Any] = {}

    def some(choices: list[Any]) -> list[Any]:
        return rng.sample(choices, rng.randrange(3))

    for _ in range(300):
        name, key = rng.choice(pods), rng.choice("pqr")
        match rng.randrange(5):
            case 0 | 1:
                directions = {
                    "ingress": [{"from": some(peers), "ports": some(ports)} for _ in range(rng.randrange(3))],
                    "egress": [{"to": some(peers), "ports": some(ports)} for _ in range(rng.randrange(3))],
                }
                for unused in some(list(directions)):
                    directions.pop(unused, None)
                space = rng.choice("xy")
                created = policy(key, rng.choice([{}, {"pod": "a"}, {"tier": "t"}]), at=space, **directions)
                policies[f"{space}/{key}"] = created
                node.take(Step({}, [created]))
            case 2 if policies:
                gone = rng.choice(sorted(policies))
                del policies[gone]
                node.take(Step({}, removed=[gone]))
            case 3:
                space = rng.choice("xyz")
                labels[space] = {NAMESPACE: space, **rng.choice([{}, {"team": "t"}])}
                node.take(Step({}, labels={space: labels[space]}))
            case _:
                if name in labels and rng.random() < 0.3:
                    del labels[name]
                    node.pods.remove(*name.split("/"))
                else:
                    labels[name] = {"pod": name[2:], **rng.choice([{}, {"tier": "t"}])}
                    node.put_pod(name, labels[name])
        present = sorted(key for key in labels if "/" in key)
        for _ in range(10 if len(present) > 1 else 0):
            one, other = rng.sample(present, 2)
            packet = Packet(address(one), address(other), rng.choice(["TCP", "UDP"]), rng.choice([80, 81]))
            assert node.lets_through(packet) == specified(policies, labels, packet), (packet, policies, labels)
    for gone in policies:
        node.take(Step({}, removed=[gone]))
    assert node.draft.rules == Node("n0", one_node=True).draft.rules  # nothing is left behind


def test_a_new_pod_of_a_deployment_changes_elements_only() -> None:
    node = Node("n0", one_node=True)
    node.put_pod("x/a", {"app": "web"})
    node.take(Step({}, [policy(f"p{n}", {"app": "web"}, [{"from": [pod(app="web")]}]) for n in range(50)]))
    node.draft.mark_synced()
    node.put_pod("x/b", {"app": "web"})
    change = node.draft.changes()
    assert len(change.elements) == 3
    assert all(address("x/b") in "".join(update.added) for update in change.elements)
    assert (change.chains, change.new_sets) == ({}, {})


def test_a_policy_costs_nothing_on_nodes_without_its_pods() -> None:
    node = Node("n0", one_node=False)
    node.put_pod("x/a")
    node.put_pod("x/b")  # on another node
    node.draft.mark_synced()
    node.take(Step({}, [policy("p", {"pod": "b"}, [{"from": [pod(pod="a")]}])]))
    assert not node.draft.changes()
    node.put_pod("x/c", {"pod": "b"})
    assert node.draft.changes().chains


def test_an_address_given_away_again_belongs_to_its_new_pod() -> None:
    node = Node("n0", one_node=True)
    node.put_pod("x/a")
    node.take(Step({}, [policy("p", ingress=[{"from": [pod(pod="a")]}])]))
    old = node.pods._pods["x"]["a"]
    labels = {"pod": "b"}
    node.pods.put(msgspec.structs.replace(old, metadata=msgspec.structs.replace(old.metadata, name="b", labels=labels)))
    assert not any(address("x/a") in elements for name, elements in node.draft.rules.elements.items() if "pods" in name)
    dying = msgspec.structs.replace(old.metadata, deletionTimestamp="2026-01-01T00:00:00Z")
    node.pods.put(msgspec.structs.replace(old, metadata=dying))
    assert [*node.pods._pods["x"]] == ["b"]


def test_another_node_cannot_claim_the_address_of_a_pod_here() -> None:
    """Nodes write the status of their pods. The pod here would no longer be isolated."""
    node = Node("n0", one_node=False)
    node.put_pod("x/a")
    node.take(Step({}, [policy("p", ingress=[{"from": [pod(pod="a")]}])]))
    ours = node.pods._pods["x"]["a"]
    claim = msgspec.structs.replace(ours, metadata=msgspec.structs.replace(ours.metadata, name="b"), nodeName="n1")
    node.pods.put(claim)
    assert address("x/a") in node.draft.rules.elements["isolated-ingress"]


def test_cidrs_of_the_other_family_and_broken_ones_match_nothing() -> None:
    blocks = [IPBlock("fd00::/8"), IPBlock("nonsense")]
    assert nft_matches.ip_block_matches(blocks, "ip saddr", v6=False) == []
    assert nft_matches.ip_block_matches(blocks, "ip6 saddr", v6=True) == [
        "ip6 saddr { fd00::-fdff:ffff:ffff:ffff:ffff:ffff:ffff:ffff }"
    ]
    assert nft_matches.ip_block_matches([IPBlock("0.0.0.0/0")], "ip saddr", v6=False) == [""]
    beside = IPBlock("10.0.0.0/31", ["10.0.0.2/32", "10.0.0.4/32"])
    assert nft_matches.ip_block_matches([beside], "ip saddr", v6=False) == ["ip saddr { 10.0.0.0-10.0.0.1 }"]


def test_a_direction_that_is_named_twice_leaves_nothing_behind() -> None:
    node = Node("n0", one_node=True)
    twice = policy("p", ingress=[{"from": [pod(pod="a")]}])
    twice["spec"]["policyTypes"] *= 2
    node.take(Step({}, [twice]))
    node.take(Step({}, removed=["x/p"]))
    assert node.draft.rules == Node("n0", one_node=True).draft.rules


def test_names_stay_within_the_limit_of_nftables() -> None:
    node = Node("n0", one_node=True)
    long = policy("p" * 253, ingress=[{"from": [pod(pod="a")], "ports": [port("serve-80-tcp")]}], at="n" * 63)
    metadata = {"name": "a", "namespace": "n" * 63}
    selected = {"metadata": metadata, "nodeName": "n0", "addresses": ["10.244.0.2"]}
    node.pods.put(msgspec.convert(selected, PodAddress))
    node.pods.isolation.put_policy(msgspec.convert(long, NetworkPolicy))
    assert any("ppp" in name for name in node.draft.rules.chains)
    assert max(map(len, [*node.draft.rules.chains, *node.draft.rules.sets])) <= 127


def test_pods_of_two_nodes() -> None:
    assert {node_of(name) for name in ("x/a", "x/b")} == {"n0", "n1"}


def test_one_policy_more_changes_few_rules_even_if_there_are_many() -> None:
    """A chain with a rule for each was rebuilt with every policy: 1500 of them took a quarter of a minute."""
    node = Node("n0", one_node=True)
    node.put_pod("x/a")
    node.take(Step({}, [policy(f"p{number}", ingress=[{"from": [pod(pod="a")]}]) for number in range(200)]))
    node.draft.mark_synced()
    node.take(Step({}, [policy("another", ingress=[{"from": [pod(pod="a")]}])]))
    assert sum(map(len, node.draft.changes().chains.values())) < 50
