"""Assigns each node podCIDRs: the lowest subnet of each --cluster-cidr that neither nodes nor Services use.

Upstream: pkg/controller/nodeipam.
"""

import ipaddress
from collections.abc import Iterator, Mapping, Sequence
from functools import lru_cache

from controller_manager.views import Node
from kinds.networking.service_ranges import Network
from kubeclient.informer import InformerFactory
from kubeclient.plan import NOTHING, Event, Patch, Plan
from kubeclient.rest import STRATEGIC
from kubeclient.runner import Controller


class NodeIpamController(Controller):
    name = "nodeipam"

    def __init__(
        self, informers: InformerFactory, cluster_cidr: str, masks: Mapping[int, int], services: str = ""
    ) -> None:
        """`cluster_cidr` and `service_cidr` hold one CIDR, or one per IP family.

        `mask_sizes` is keyed by IP version. Raises ValueError if they are invalid.
        """
        self._networks = [ipaddress.ip_network(cidr.strip()) for cidr in cluster_cidr.split(",")]
        if len({network.version for network in self._networks}) != len(self._networks):
            raise ValueError(f"{cluster_cidr} has more than one CIDR per IP family")
        for network in self._networks:
            if not network.prefixlen <= masks[network.version] <= network.max_prefixlen:
                raise ValueError(f"{network} cannot be split into subnets of /{masks[network.version]}")
        self._masks = masks
        self._of_services = [_ends(cidr) for cidr in services.replace(",", " ").split()]
        self.followed = self._nodes = informers.of("/api/v1/nodes", Node)
        self._promised: dict[str, list[str]] = {}  # allocated CIDRs by node, until the watch shows them
        #: Yields the CIDRs for the next nodes. Reset to None when a CIDR is released or assigned externally.
        self._next: Iterator[tuple[str, ...]] | None = None
        self._nodes.add_handler(self._on_node)

    def _on_node(self, old: Node | None, new: Node | None) -> None:
        if new is None or _ranges(new) != _ranges(old):
            promised = self._promised.pop((new or old).metadata.name, [])  # type: ignore[union-attr]
            if _ranges(old) or _ranges(new) != promised:
                self._next = None

    def reconcile(self, key: str, now: float) -> Plan:
        node = self._nodes.get(key)
        if node is None or node.spec.podCIDR:
            return NOTHING
        if self._next is None:
            known = *map(_ranges, self._nodes.values()), *self._promised.values()
            taken = sorted([*(_ends(cidr) for cidrs in known for cidr in cidrs), *self._of_services])
            self._next = zip(*(self._free(one, taken) for one in self._networks), strict=False)
        if not (cidrs := self._promised.get(key) or list(next(self._next, ()))):
            reference = {"apiVersion": "v1", "kind": "Node", "name": key, "uid": key}
            text = f"Node {key} status is now: CIDRNotAvailable"
            return Plan([[Event(reference, "Normal", "CIDRNotAvailable", text)]], requeue_after=30.0)
        self._promised[key] = cidrs
        body = {"metadata": {"uid": node.metadata.uid}, "spec": {"podCIDR": cidrs[0], "podCIDRs": cidrs}}
        return Plan([[Patch(f"/api/v1/nodes/{key}", body, STRATEGIC)]])

    def _free(self, network: Network, taken: Sequence[tuple[int, int, int]]) -> Iterator[str]:
        """Yields the free subnets, lowest first. Existing nodes may have CIDRs of other sizes."""
        mask = self._masks[network.version]
        size, first, beyond = 1 << (network.max_prefixlen - mask), int(network[0]), int(network[-1]) + 1
        for version, begin, end in (*taken, (network.version, beyond, beyond)):
            if version == network.version and first <= end:
                for start in range(first, min(begin, beyond) - size + 1, size):
                    yield f"{type(network[0])(start)}/{mask}"
                first = end // size * size + size


def _ranges(node: Node | None) -> list[str]:
    return (node.spec.podCIDRs or [node.spec.podCIDR]) if node is not None and node.spec.podCIDR else []


@lru_cache(maxsize=16384)  # each node deletion causes a rescan of all CIDRs
def _ends(cidr: str) -> tuple[int, int, int]:
    """IP version, first and last address."""
    found = ipaddress.ip_network(cidr, strict=False)
    return found.version, int(found[0]), int(found[-1])
