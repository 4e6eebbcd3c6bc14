"""The CPU manager's `static` policy. Upstream: pkg/kubelet/cm/cpumanager.

Containers of Guaranteed pods with integer CPU requests get exclusive CPUs. All others share the rest with the system.
"""

import math
import os
from collections import Counter
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from typing import NamedTuple

from kubelet.containers.quantities import millis, of
from kubelet.containers.resources import qos_class
from kubelet.devices.plugins import DeviceError
from kubelet.pod import Container, Pod

CPUS = Path("/sys/devices/system/cpu")


class CpuLocation(NamedTuple):
    node: int
    socket: int
    #: The lowest CPU ID of the core.
    core: int


@dataclass(frozen=True)
class CpuTopology:
    """The machine's CPUs, as configured by the `--cpu-manager-…` flags. Empty under policy `none`."""

    by_number: Mapping[int, CpuLocation]
    #: CPUs that are never allocated exclusively.
    reserved: frozenset[int] = frozenset()

    @cached_property
    def places(self) -> dict[str, int]:
        """Returns the NUMA node bitmask of each CPU, in the same form as for devices."""
        return {str(cpu): 1 << place.node for cpu, place in self.by_number.items()}

    @cached_property
    def healthy(self) -> set[str]:
        return {str(cpu) for cpu in self.by_number if cpu not in self.reserved}

    def wanted(self, pod: Pod, container: Container) -> int:
        """Returns the number of exclusive CPUs that a container gets."""
        request = millis(of(container.resources.requests, "cpu") or 0)
        is_alone = self.by_number and request % 1000 == 0 and pod.spec.resources is None
        return request // 1000 if is_alone and qos_class(pod) == "Guaranteed" else 0

    def choose(self, names: Collection[str], count: int, near: int | None) -> set[str]:
        """Selects `count` of the free `cpu_ids`, preferring the NUMA nodes in bitmask `affinity`.

        Raises DeviceError.
        """
        free = {int(name) for name in names}
        if count > len(free):
            text = f"not enough cpus available to satisfy request: requested={count}, available={len(free)}"
            raise DeviceError(text)
        close = free if near is None else {cpu for cpu in free if near >> self.by_number[cpu].node & 1}
        taken = take_by_topology(self.by_number, close, min(count, len(close)))
        return {str(cpu) for cpu in taken | take_by_topology(self.by_number, free - taken, count - len(taken))}


def take_by_topology(cpus: Mapping[int, CpuLocation], free: Collection[int], count: int) -> set[int]:
    """Selects `count` free CPUs: whole sockets and NUMA nodes first, then cores, then threads.

    At each level, the unit with the fewest free CPUs comes first.
    """
    nodes, sockets = (len({place[level] for place in cpus.values()}) for level in (0, 1))
    #: Each CPU's position in the topology, from the largest unit down.
    paths = {
        cpu: (one.node, one.socket, one.core, cpu) if sockets >= nodes else (one.socket, one.node, one.core, cpu)
        for cpu, one in cpus.items()
    }
    taken: set[int] = set()
    for depth in range(1, 5):
        rest = [paths[cpu] for cpu in free if cpu not in taken]
        left = Counter(path[:level] for path in rest for level in range(1, depth + 1))
        whole = Counter(path[:depth] for path in paths.values())
        parts = {path[:depth] for path in rest}
        for part in sorted(
            parts, key=lambda one: [(left[one[:level]], one[level - 1]) for level in range(1, depth + 1)]
        ):
            if left[part] == whole[part] <= count - len(taken):
                taken.update(path[-1] for path in rest if path[:depth] == part)
    return taken


def parse_cpuset(text: str) -> list[int]:
    """Parses a CPU list such as `0-3,8`. Raises ValueError."""
    ends = [part.partition("-") for part in text.strip().split(",") if part]
    return [one for first, _, last in ends for one in range(int(first), int(last or first) + 1)]


def from_flags(policy: str, reserved: Collection[int], amount: str, folder: Path = CPUS) -> CpuTopology:
    """Discovers the CPU topology and reserves `amount` of CPU. Raises ValueError that names the flag."""
    if policy == "none":
        return CpuTopology({})
    if not millis(amount):
        raise ValueError(
            "--cpu-manager-policy: static requires reserved CPUs: set --reserved-cpus, or cpu in --system-reserved"
        )
    places = {cpu: _place(folder / f"cpu{cpu}") for cpu in sorted(os.sched_getaffinity(0))}
    chosen = set(reserved) or take_by_topology(places, places, math.ceil(millis(amount) / 1000))
    if not chosen <= places.keys():
        raise ValueError(f"--reserved-cpus: this machine only has {','.join(map(str, places))}")
    return CpuTopology(places, frozenset(chosen))


def _place(folder: Path) -> CpuLocation:
    node = next((int(link.name.removeprefix("node")) for link in folder.glob("node[0-9]*")), 0)
    socket = int((folder / "topology/physical_package_id").read_text())
    core = min(parse_cpuset((folder / "topology/thread_siblings_list").read_text()))
    return CpuLocation(node, socket, core)
