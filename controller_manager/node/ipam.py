"""Assigns each node podCIDRs, the lowest part of each range of --cluster-cidr that neither a node nor Services have
(upstream's pkg/controller/nodeipam)."""

import ipaddress
from collections.abc import Mapping, Sequence
from functools import lru_cache

from controller_manager.views import Node
from kinds.networking.service_ranges import Network
from kubeclient.informer import Informers
from kubeclient.plan import NOTHING, Event, Patch, Plan
from kubeclient.rest import STRATEGIC
from kubeclient.runner import Controller


class NodeIpamController(Controller):
    """Run it with one worker: two nodes processed at the same time would get the same range."""

    name = "nodeipam"

    def __init__(self, informers: Informers, cluster_cidr: str, masks: Mapping[int, int], services: str = "") -> None:
        """`cluster_cidr`, `services`: one range, or one of each IP family. `masks`: by version. Raises ValueError."""
        self._networks = [ipaddress.ip_network(cidr.strip()) for cidr in cluster_cidr.split(",")]
        if len({network.version for network in self._networks}) != len(self._networks):
            raise ValueError(f"{cluster_cidr} has more than one range of an IP family")
        for network in self._networks:
            if not network.prefixlen <= masks[network.version] <= network.max_prefixlen:
                raise ValueError(f"{network} cannot be cut into parts of /{masks[network.version]}")
        self._masks = masks
        self._of_services = [_ends(cidr) for cidr in services.replace(",", " ").split()]
        self.followed = self._nodes = informers.of("/api/v1/nodes", Node)
        self._promised: dict[str, list[str]] = {}  # ranges by node, until the watch shows them

    def reconcile(self, key: str, now: float) -> Plan:
        node = self._nodes.get(key)
        if node is None or node.spec.podCIDR:
            self._promised.pop(key, None)
            return NOTHING
        cidrs = self._promised.get(key)
        if cidrs is None:
            others = [one.spec.podCIDRs or [one.spec.podCIDR] for one in self._nodes.values()]
            known = {cidr for cidrs in (*others, *self._promised.values()) for cidr in cidrs if cidr}
            taken = sorted([*map(_ends, known), *self._of_services])
            cidrs = [cidr for one in self._networks for cidr in self._free(one, taken)]
        if len(cidrs) < len(self._networks):
            reference = {"apiVersion": "v1", "kind": "Node", "name": key, "uid": key}
            text = f"Node {key} status is now: CIDRNotAvailable"
            return Plan([[Event(reference, "Normal", "CIDRNotAvailable", text)]], requeue_after=30.0)
        self._promised[key] = cidrs
        body = {"metadata": {"uid": node.metadata.uid}, "spec": {"podCIDR": cidrs[0], "podCIDRs": cidrs}}
        return Plan([[Patch(f"/api/v1/nodes/{key}", body, STRATEGIC)]])

    def _free(self, network: Network, taken: Sequence[tuple[int, int, int]]) -> list[str]:
        """The lowest free part; [] if there is none. Those of older nodes may be larger or smaller."""
        mask = self._masks[network.version]
        size, first = 1 << (network.max_prefixlen - mask), int(network[0])
        for version, begin, end in taken:
            if version == network.version and first <= end and begin < first + size:
                first = end // size * size + size
        return [f"{type(network[0])(first)}/{mask}"] if first <= int(network[-1]) else []


@lru_cache(maxsize=16384)  # each new node looks at those of all others
def _ends(cidr: str) -> tuple[int, int, int]:
    """IP version, first and last address."""
    found = ipaddress.ip_network(cidr, strict=False)
    return found.version, int(found[0]), int(found[-1])
