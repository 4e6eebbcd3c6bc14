"""A cluster's pods, namespaces and policies as the proxy sees them, and what the rules do with a packet."""

from __future__ import annotations

import ipaddress
import re
from typing import Any, NamedTuple

import msgspec

from kube_proxy.network_policy import table
from kube_proxy.network_policy.pods import PodIPTracker
from kube_proxy.network_policy.views import NetworkPolicy, PodAddress
from kube_proxy.rules.base import NetworkConfig
from kube_proxy.rules.ruleset import Ruleset
from tests.unit.kube_proxy.reachability import NAMESPACE, Step, address

PORTS = [
    {"name": f"serve-{number}-{protocol.lower()}", "port": number, "protocol": protocol}
    for number in (80, 81)
    for protocol in ("TCP", "UDP", "SCTP")
]


def pod_address(name: str, labels: dict[str, str], node: str) -> PodAddress:
    space, _, pod_name = name.partition("/")
    metadata = {"name": pod_name, "namespace": space, "labels": labels}
    body = {"metadata": metadata, "nodeName": node, "addresses": [address(name)], "ports": PORTS}
    return msgspec.convert(body, PodAddress)


class Node:
    """One node's rules. `one_node`: all pods run on it; otherwise those of its own range."""

    def __init__(self, name: str, one_node: bool) -> None:
        self.name = name
        self._one_node = one_node
        network = NetworkConfig(name)
        self.draft = table.base_table(network)
        self.pods = PodIPTracker(self.draft, network)
        self.pods.peers.set_namespace_labels("x", {NAMESPACE: "x"})
        self.pods.peers.set_namespace_labels("y", {NAMESPACE: "y"})
        self.pods.peers.set_namespace_labels("z", {NAMESPACE: "z"})

    def has(self, pod_name: str) -> bool:
        return self._one_node or node_of(pod_name) == self.name

    def put_pod(self, name: str, labels: dict[str, str] | None = None) -> None:
        labels = labels or {"pod": name.partition("/")[2]}
        self.pods.put(pod_address(name, labels, self.name if self.has(name) else "elsewhere"))

    def take(self, step: Step) -> None:
        for body in step.policies:
            self.pods.isolation.put_policy(msgspec.convert(body, NetworkPolicy))
        for key in step.removed:
            namespace, _, name = key.partition("/")
            self.pods.isolation.remove_policy(namespace, name)
        for name, labels in step.labels.items():
            if "/" in name:
                self.put_pod(name, dict(labels))
            else:
                self.pods.peers.set_namespace_labels(name, {NAMESPACE: name, **labels})

    def lets_through(self, packet: Packet) -> bool:
        return all(verdict(self.draft.rules, chain, packet) != "drop" for chain in ("ingress", "egress"))


def node_of(pod_name: str) -> str:
    return f"n{address(pod_name).split('.')[2]}"


class Packet(NamedTuple):
    """The first of a connection."""

    source: str
    target: str
    protocol: str
    port: int


def verdict(rules: Ruleset, chain: str, packet: Packet) -> str:
    """`accept`, `drop`, or "" at the end of the chain, by the words of nft(8) that our rules use."""
    for rule in rules.chains[chain]:
        if rule.startswith(("{", "ct state")):
            continue
        action = _matched(rules, rule, packet)
        if action is None:
            continue
        kind, _, target = action.partition(" ")
        if kind in ("jump", "goto"):
            decision = verdict(rules, target, packet)
            if decision or kind == "goto":
                return decision
        elif kind in ("accept", "drop"):
            return kind
        else:
            raise AssertionError(f"unknown word in {rule!r}")
    return ""


def _matched(rules: Ruleset, rule: str, packet: Packet) -> str | None:
    """What the rule does with the packet, None if it does not match."""
    ends = {"saddr": packet.source, "daddr": packet.target}
    while True:
        if found := re.match(r"ip saddr \. ip daddr @(\S+) ", rule):
            matches = f"{packet.source} . {packet.target}" in rules.elements[found[1]]
        elif found := re.match(r"ip daddr \. th dport @(\S+) ", rule):
            matches = f"{packet.target} . {packet.port}" in rules.elements[found[1]]
        elif found := re.match(r"ip ([sd]addr) vmap @(\S+)", rule):
            return rules.elements[found[2]].get(ends[found[1]])
        elif found := re.match(r"ip ([sd]addr) @(\S+) ", rule):
            matches = ends[found[1]] in rules.elements[found[2]]
        elif found := re.match(r"ip ([sd]addr) \{ ([^}]+) \} ", rule):
            matches = _within(found[2], int(ipaddress.ip_address(ends[found[1]])), _address)
        elif found := re.match(r"meta l4proto (\w+) ", rule):
            matches = found[1] == packet.protocol.lower()
        elif found := re.match(r"th dport \{ ([^}]+) \} ", rule):
            matches = _within(found[1], packet.port, int)
        else:
            return rule
        if not matches:
            return None
        rule = rule[found.end() :]


def _address(text: str) -> int:
    return int(ipaddress.ip_address(text))


def _within(spans: str, value: int, read: Any) -> bool:
    for span in spans.split(", "):
        first, _, last = span.partition("-")
        if read(first) <= value <= read(last or first):
            return True
    return False
