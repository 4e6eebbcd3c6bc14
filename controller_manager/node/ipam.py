"""Assigns each node podCIDRs: the lowest subnet of each --cluster-cidr that neither nodes nor Services use.

Upstream: pkg/controller/nodeipam.
"""

import ipaddress
from collections.abc import Iterator, Mapping, Sequence
from functools import lru_cache

from contracts.pod_network import SETTINGS, control_plane_records
from controller_manager.views import ConfigMap, Node
from kinds.networking.service_ranges import Network
from kubeclient.controller_runner import Controller
from kubeclient.informer import InformerFactory
from kubeclient.reconcile_plan import EMPTY_PLAN, Event, Patch, Plan
from kubeclient.rest import STRATEGIC_MERGE_PATCH


class NodeIpamController(Controller):
    name = "nodeipam"

    def __init__(
        self, informers: InformerFactory, cluster_cidr: str, mask_sizes: Mapping[int, int], service_cidr: str = ""
    ) -> None:
        """`cluster_cidr` and `service_cidr` hold one CIDR, or one per IP family.

        `mask_sizes` is keyed by IP version. Raises ValueError if they are invalid.
        """
        self._networks = [ipaddress.ip_network(cidr.strip()) for cidr in cluster_cidr.split(",")]
        if len({network.version for network in self._networks}) != len(self._networks):
            raise ValueError(f"{cluster_cidr} has more than one CIDR per IP family")
        for network in self._networks:
            if not network.prefixlen <= mask_sizes[network.version] <= network.max_prefixlen:
                raise ValueError(f"{network} cannot be split into subnets of /{mask_sizes[network.version]}")
        self._mask_sizes = mask_sizes
        self._service_ranges = [_cidr_bounds(cidr) for cidr in service_cidr.replace(",", " ").split()]
        self.primary_informer = self._nodes = informers.informer_for("/api/v1/nodes", Node)
        self._pending: dict[str, list[str]] = {}  # allocated CIDRs by node, until the watch shows them
        #: Yields the CIDRs for the next nodes. Reset to None when a CIDR is released or assigned externally.
        self._free_cidrs: Iterator[tuple[str, ...]] | None = None
        self._nodes.add_handler(self._on_node)
        #: The tunnel IPs of control-plane hosts without pods.
        self._reserved: list[str] = []
        informers.informer_for("/api/v1/namespaces/kube-system/configmaps", ConfigMap, SETTINGS).add_handler(
            self._on_settings
        )

    def _on_settings(self, old: ConfigMap | None, new: ConfigMap | None) -> None:
        records = control_plane_records(new.data if new else {})
        self._reserved = [ip for record in records.values() for ip in record.tunnelIPs]
        self._free_cidrs = None

    def _on_node(self, old: Node | None, new: Node | None) -> None:
        if new is None or _pod_cidrs(new) != _pod_cidrs(old):
            pending = self._pending.pop((new or old).metadata.name, [])  # type: ignore[union-attr]
            if _pod_cidrs(old) or _pod_cidrs(new) != pending:
                self._free_cidrs = None

    def reconcile(self, key: str, now: float) -> Plan:
        node = self._nodes.get(key)
        if node is None or node.spec.podCIDR:
            return EMPTY_PLAN
        if self._free_cidrs is None:
            allocated = *map(_pod_cidrs, self._nodes.values()), *self._pending.values(), self._reserved
            used = sorted([*(_cidr_bounds(cidr) for cidrs in allocated for cidr in cidrs), *self._service_ranges])
            self._free_cidrs = zip(*(self._free_subnets(network, used) for network in self._networks), strict=False)
        if not (cidrs := self._pending.get(key) or list(next(self._free_cidrs, ()))):
            reference = {"apiVersion": "v1", "kind": "Node", "name": key, "uid": key}
            message = f"Node {key} status is now: CIDRNotAvailable"
            return Plan([[Event(reference, "Normal", "CIDRNotAvailable", message)]], requeue_after=30.0)
        self._pending[key] = cidrs
        body = {"metadata": {"uid": node.metadata.uid}, "spec": {"podCIDR": cidrs[0], "podCIDRs": cidrs}}
        return Plan([[Patch(f"/api/v1/nodes/{key}", body, STRATEGIC_MERGE_PATCH)]])

    def _free_subnets(self, network: Network, used: Sequence[tuple[int, int, int]]) -> Iterator[str]:
        """Yields the free subnets, lowest first. Existing nodes may have CIDRs of other sizes."""
        mask = self._mask_sizes[network.version]
        size = 1 << (network.max_prefixlen - mask)
        first = int(network[0])
        limit = int(network[-1]) + 1
        for version, begin, end in (*used, (network.version, limit, limit)):
            if version == network.version and first <= end:
                for start in range(first, min(begin, limit) - size + 1, size):
                    yield f"{type(network[0])(start)}/{mask}"
                first = end // size * size + size


def _pod_cidrs(node: Node | None) -> list[str]:
    return (node.spec.podCIDRs or [node.spec.podCIDR]) if node is not None and node.spec.podCIDR else []


@lru_cache(maxsize=16384)  # each node deletion causes a rescan of all CIDRs
def _cidr_bounds(cidr: str) -> tuple[int, int, int]:
    """IP version, first and last address."""
    network = ipaddress.ip_network(cidr, strict=False)
    return network.version, int(network[0]), int(network[-1])
