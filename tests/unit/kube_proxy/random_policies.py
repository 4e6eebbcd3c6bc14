"""Random pods, namespaces and NetworkPolicies, as input for both kube-proxy and `skiffctl trace`."""

import random
from collections.abc import Callable, Sequence
from typing import Any

import msgspec

from apimachinery import Obj
from diagnostics.trace.network import policy_hop
from diagnostics.trace.policies import Peer
from kube_proxy.network_policy.views import NetworkPolicy, PodAddress
from tests.unit.kube_proxy.policy_world import Node
from tests.unit.kube_proxy.reachability import NAMESPACE, address

PROTOCOLS = ("TCP", "TCP", "UDP", "SCTP")
NUMBERS = (80, 81, 82)
PORT_NAMES = ("http", "admin")


class World:
    def __init__(self, seed: int, pods: Sequence[str]) -> None:
        self._rng = random.Random(seed)
        self.namespaces = {name: {NAMESPACE: name, **self._labels()} for name in "xyz"}
        self.pods = {name: self._pod(name) for name in pods}
        self.policies = [self._policy(number) for number in range(self._rng.randint(2, 7))]
        self.probes = [("TCP", number) for number in NUMBERS]
        self.probes += [(protocol, self._rng.choice(NUMBERS)) for protocol in ("UDP", "SCTP")]

    def install(self, node: Node) -> None:
        for name, labels in self.namespaces.items():
            node.pods.peers.set_namespace_labels(name, labels)
        for name, pod in self.pods.items():
            ports = [{**port, "port": port["containerPort"]} for port in pod["spec"]["containers"][0]["ports"]]
            body = {"metadata": pod["metadata"], "nodeName": node.name, "addresses": [address(name)], "ports": ports}
            node.pods.put(msgspec.convert(body, PodAddress))
        for policy in self.policies:
            node.pods.isolation.put_policy(msgspec.convert(policy, NetworkPolicy))

    def verdict(self, source: str, target: str, protocol: str, port: int, knows_namespaces: bool) -> bool | None:
        """Returns whether the two policy hops of a trace let a connection pass, or None if they are undecided."""
        client, server = (
            Peer.of_pod(self.pods[name], self.namespaces[name[0]] if knows_namespaces else None)
            for name in (source, target)
        )
        hops = [policy_hop(self.policies, side, client, server, port, protocol) for side in ("Egress", "Ingress")]
        statuses = {hop.status for hop in hops}
        if "blocked" in statuses:
            return False
        return None if "unknown" in statuses else True

    def _some(self, make: Callable[[], Any]) -> list[Any]:
        return [make() for _ in range(self._rng.choice((0, 1, 1, 2, 3)))]

    def _labels(self) -> dict[str, str]:
        return {key: self._rng.choice("xy") for key in ("app", "tier") if self._rng.random() < 0.7}

    def _pod(self, key: str) -> Obj:
        namespace, name = key.split("/")
        ports = [
            {"name": port_name, "containerPort": number, "protocol": self._rng.choice(PROTOCOLS)}
            for port_name, number in zip(PORT_NAMES, self._rng.sample(NUMBERS, 2), strict=True)
        ]
        return {
            "metadata": {"namespace": namespace, "name": name, "labels": self._labels()},
            "spec": {"nodeName": "n0", "containers": [{"ports": ports}]},
            "status": {"podIP": address(key)},
        }

    def _selector(self, *more_keys: str) -> Obj:
        keys = ("app", "tier", *more_keys)
        selector: Obj = {}
        if self._rng.random() < 0.35:
            selector["matchLabels"] = {self._rng.choice(keys): self._rng.choice("xy")}
        if self._rng.random() < 0.35:
            operator = self._rng.choice(("In", "NotIn", "Exists", "DoesNotExist"))
            values = self._rng.sample("xyz", 2) if operator.endswith("In") else []
            selector["matchExpressions"] = [{"key": self._rng.choice(keys), "operator": operator, "values": values}]
        return selector

    def _peer(self) -> Obj:
        pods, namespaces = {"podSelector": self._selector()}, {"namespaceSelector": self._selector(NAMESPACE)}
        blocks: list[Obj] = [{"cidr": cidr} for cidr in ("::/0", "0.0.0.0/0", "10.244.1.0/29")]
        for cidr in ("0.0.0.0/0", "10.244.0.0/16", "10.244.0.0/23"):
            blocks.append(
                {"cidr": cidr, "except": self._rng.sample(["10.244.1.0/24", "10.244.0.4/30", "10.244.0.2/32"], 2)}
            )
        peers: list[Obj] = [pods, namespaces, pods | namespaces, {"ipBlock": self._rng.choice(blocks)}]
        return self._rng.choice(peers)

    def _port(self) -> Obj:
        number, name = self._rng.choice(NUMBERS), self._rng.choice(PORT_NAMES)
        forms: list[Obj] = [{}, {"port": number}, {"port": number - 1, "endPort": number}, {"port": name}]
        return {"protocol": self._rng.choice(PROTOCOLS), **self._rng.choice(forms)}

    def _policy(self, number: int) -> Obj:
        spec = {
            "podSelector": self._selector(),
            "policyTypes": self._rng.choice((["Ingress"], ["Egress"], ["Ingress", "Egress"])),
            "ingress": self._some(lambda: {"from": self._some(self._peer), "ports": self._some(self._port)}),
            "egress": self._some(lambda: {"to": self._some(self._peer), "ports": self._some(self._port)}),
        }
        metadata = {"name": f"policy-{number}", "namespace": self._rng.choice("xyz")}
        return {"kind": "NetworkPolicy", "metadata": metadata, "spec": spec}
