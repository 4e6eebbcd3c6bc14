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

NODES = Path("/sys/devices/system/node")
POLICIES = ("none", "best-effort", "restricted", "single-numa-node")
CLOSEST, MAX_NODES_OPTION = "prefer-closest-numa-nodes", "max-allowable-numa-nodes"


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
    by_pod: bool = False
    nodes: int = 1
    #: The NUMA distance matrix; None without prefer-closest-numa-nodes.
    distances: Mapping[int, Mapping[int, int]] | None = None

    def merge(self, resources: Iterable[Sequence[TopologyHint]]) -> TopologyHint:
        """Merges the hints of all resources into the best one. If it is not preferred, only `best-effort` admits the
        pod.
        """
        given = [hints or [TopologyHint(None, False)] for hints in resources]
        single = self.policy == "single-numa-node"
        if single:
            given = [[one for one in hints if one.preferred and (one.nodes or 1).bit_count() == 1] for hints in given]
        found = {self.nodes, *(one.nodes for hints in given for one in hints if one.nodes and one.preferred)}
        found = {
            one
            for one in found
            if all(TopologyHint(one, True) in hints or TopologyHint(None, True) in hints for hints in given)
        }
        preferred, most = bool(found), 0
        if not preferred:  # intersect the hints, aiming for as many nodes as the most demanding resource needs
            found = {self.nodes}
            for hints in given:
                found = {nodes & (self.nodes if one.nodes is None else one.nodes) for nodes in found for one in hints}
                most = max(most, min((one.nodes.bit_count() for one in hints if one.nodes is not None), default=0))

        def rank(nodes: int) -> tuple[bool, int, float, int]:
            more = nodes.bit_count() - most
            near = [number for number in self.distances or () if not single and nodes >> number & 1]
            far = sum(self.distances[one][other] for one in near for other in near) if self.distances else 0
            return more > 0, abs(more), far, nodes  # for equal widths, the sum orders like the average

        best = min(found - {0}, key=rank, default=self.nodes)
        return TopologyHint(None if single and best == self.nodes else best, preferred)


def hints_for(
    places: Mapping[str, int], available: Collection[str], again: Collection[str], count: int, nodes: int
) -> list[TopologyHint] | None:
    """Returns the topology hints for `count` devices of one resource; None if they have no NUMA affinity.

    `numa_masks` maps devices to NUMA bitmasks. Devices in `reusable` come from the pod's init containers and are used
    first.
    """
    if not any(places.values()):
        return None
    having = reduce(or_, places.values()) & nodes or nodes
    sets = [having]
    while left := (sets[-1] - 1) & having:
        sets.append(left)
    enough = (one.bit_count() for one in sets if sum(bool(place & one) for place in places.values()) >= count)
    fewest = min(enough, default=having.bit_count())
    own = [place for name in again if (place := places.get(name))]
    return [
        TopologyHint(one, one.bit_count() == fewest)
        for one in sets
        if all(place & one for place in own)
        and len(own) + sum(bool(places.get(name, 0) & one) for name in available) >= count
    ]


def from_flags(policy: str, scope: str, options: Mapping[str, str], folder: Path = NODES) -> TopologyManager:
    """Builds the topology manager for this machine's NUMA nodes. Raises ValueError that names the flag."""
    numbers = sorted(int(one.name.removeprefix("node")) for one in folder.glob("node[0-9]*")) or [0]
    closest, most = options.get(CLOSEST, "false"), options.get(MAX_NODES_OPTION, "8")
    if (
        options.keys() - {CLOSEST, MAX_NODES_OPTION}
        or closest not in ("true", "false")
        or not most.isdigit()
        or int(most) < 8
    ):
        raise ValueError(
            f"--topology-manager-policy-options: supports {CLOSEST}=true and {MAX_NODES_OPTION}=N, at least 8"
        )
    if policy != "none" and len(numbers) > int(most):  # each additional node doubles the number of hints
        raise ValueError(f"--topology-manager-policy: this machine has more than {most} NUMA nodes")
    distances = None
    if closest == "true":
        lines = {one: (folder / f"node{one}" / "distance").read_text().split() for one in numbers}
        distances = {one: dict(zip(numbers, map(int, line), strict=True)) for one, line in lines.items()}
    return TopologyManager(policy, scope == "pod", sum(1 << one for one in numbers), distances)
