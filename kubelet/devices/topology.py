"""The topology manager, which aligns a pod's devices to NUMA nodes. Upstream: pkg/kubelet/cm/topologymanager.

Each resource provides hints: sets of NUMA nodes that can satisfy the request. Merging intersects one hint of each
resource. Sets of nodes are bitmasks.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import reduce
from operator import or_
from pathlib import Path
from typing import NamedTuple

SYSFS_NUMA_DIR = Path("/sys/devices/system/node")
POLICIES = ("none", "best-effort", "restricted", "single-numa-node")
CLOSEST_OPTION, MAX_NODES_OPTION = "prefer-closest-numa-nodes", "max-allowable-numa-nodes"


class TopologyHint(NamedTuple):
    #: A NUMA node bitmask; None means any.
    nodes: int | None
    #: Whether this is the smallest number of NUMA nodes that could satisfy the request.
    preferred: bool


@dataclass(frozen=True, slots=True)
class TopologyManager:
    """The topology manager's policy (the `--topology-manager-…` flags) and the machine's NUMA nodes."""

    policy: str = "none"
    #: Whether all containers of a pod are aligned to the same NUMA nodes (scope `pod`).
    is_pod_scope: bool = False
    nodes: int = 1
    #: The NUMA distance matrix; None without prefer-closest-numa-nodes.
    distances: Mapping[int, Mapping[int, int]] | None = None

    def merge(self, resources: Iterable[Sequence[TopologyHint]]) -> TopologyHint:
        """Merges the NUMA topology hints of all resources and returns the best merged hint.

        If that hint is not marked as preferred, only the `best-effort` policy admits the pod.
        """
        all_hints = [hints or [TopologyHint(None, False)] for hints in resources]
        is_single_numa = self.policy == "single-numa-node"
        if is_single_numa:
            all_hints = [
                [hint for hint in hints if hint.preferred and (hint.nodes or 1).bit_count() == 1] for hints in all_hints
            ]
        candidates = {
            self.nodes,
            *(hint.nodes for hints in all_hints for hint in hints if hint.nodes and hint.preferred),
        }
        candidates = {
            mask
            for mask in candidates
            if all(TopologyHint(mask, True) in hints or TopologyHint(None, True) in hints for hints in all_hints)
        }
        preferred = bool(candidates)
        target_width = 0
        if not preferred:  # intersect the hints, aiming for as many nodes as the most demanding resource needs
            candidates = {self.nodes}
            for hints in all_hints:
                candidates = {
                    nodes & (self.nodes if hint.nodes is None else hint.nodes) for nodes in candidates for hint in hints
                }
                target_width = max(
                    target_width, min((hint.nodes.bit_count() for hint in hints if hint.nodes is not None), default=0)
                )

        def rank(nodes: int) -> tuple[bool, int, float, int]:
            excess = nodes.bit_count() - target_width
            node_ids = [node_id for node_id in self.distances or () if not is_single_numa and nodes >> node_id & 1]
            total_distance = (
                sum(self.distances[source][other] for source in node_ids for other in node_ids) if self.distances else 0
            )
            return excess > 0, abs(excess), total_distance, nodes  # for equal widths, the sum orders like the average

        best = min(candidates - {0}, key=rank, default=self.nodes)
        return TopologyHint(None if is_single_numa and best == self.nodes else best, preferred)


def generate_topology_hints(
    numa_masks: Mapping[str, int], available: Collection[str], reusable: Collection[str], count: int, nodes: int
) -> list[TopologyHint] | None:
    """Returns the topology hints for `count` devices of one resource; None if they have no NUMA affinity.

    `numa_masks` maps devices to NUMA bitmasks. Devices in `reusable` come from the pod's init containers and are used
    first.
    """
    if not any(numa_masks.values()):
        return None
    populated_nodes = reduce(or_, numa_masks.values()) & nodes or nodes
    masks = [populated_nodes]
    while submask := (masks[-1] - 1) & populated_nodes:
        masks.append(submask)
    sufficient_widths = (
        mask.bit_count()
        for mask in masks
        if sum(bool(device_mask & mask) for device_mask in numa_masks.values()) >= count
    )
    min_width = min(sufficient_widths, default=populated_nodes.bit_count())
    reused_masks = [device_mask for name in reusable if (device_mask := numa_masks.get(name))]
    return [
        TopologyHint(mask, mask.bit_count() == min_width)
        for mask in masks
        if all(device_mask & mask for device_mask in reused_masks)
        and len(reused_masks) + sum(bool(numa_masks.get(name, 0) & mask) for name in available) >= count
    ]


def topology_manager_from_flags(
    policy: str, scope: str, options: Mapping[str, str], directory: Path = SYSFS_NUMA_DIR
) -> TopologyManager:
    """Builds the topology manager for this machine's NUMA nodes. Raises ValueError that names the flag."""
    node_ids = sorted(int(path.name.removeprefix("node")) for path in directory.glob("node[0-9]*")) or [0]
    closest = options.get(CLOSEST_OPTION, "false")
    max_nodes = options.get(MAX_NODES_OPTION, "8")
    if (
        options.keys() - {CLOSEST_OPTION, MAX_NODES_OPTION}
        or closest not in ("true", "false")
        or not max_nodes.isdigit()
        or int(max_nodes) < 8
    ):
        raise ValueError(
            f"--topology-manager-policy-options: supports {CLOSEST_OPTION}=true and {MAX_NODES_OPTION}=N, at least 8"
        )
    if policy != "none" and len(node_ids) > int(max_nodes):  # each additional node doubles the number of hints
        raise ValueError(f"--topology-manager-policy: this machine has more than {max_nodes} NUMA nodes")
    distances = None
    if closest == "true":
        lines = {node_id: (directory / f"node{node_id}" / "distance").read_text().split() for node_id in node_ids}
        distances = {node_id: dict(zip(node_ids, map(int, line), strict=True)) for node_id, line in lines.items()}
    return TopologyManager(policy, scope == "pod", sum(1 << node_id for node_id in node_ids), distances)
