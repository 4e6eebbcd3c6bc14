"""The CPU manager's `static` policy. Upstream: pkg/kubelet/cm/cpumanager.

Containers of Guaranteed pods with integer CPU requests get exclusive CPUs. All others share the rest with the system.
"""

import logging
import math
import os
from collections import Counter
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from typing import NamedTuple

from kubelet.containers.quantities import get_quantity, milli_value
from kubelet.containers.resources import qos_class
from kubelet.devices.plugins import DeviceError
from kubelet.pod import Container, Pod

log = logging.getLogger(__name__)
SYSFS_CPU_DIR = Path("/sys/devices/system/cpu")
FULL_PCPUS_ONLY = "full-pcpus-only"
STRICT_RESERVATION = "strict-cpu-reservation"


class SmtAlignmentError(DeviceError):
    """A CPU request cannot be met with whole physical cores, which `full-pcpus-only` requires."""

    reason = "SMTAlignmentError"


class CpuLocation(NamedTuple):
    node: int
    socket: int
    #: The lowest CPU ID of the core.
    core: int


@dataclass(frozen=True)
class CpuTopology:
    """The machine's CPUs, as configured by the `--cpu-manager-…` flags. Empty under policy `none`."""

    locations: Mapping[int, CpuLocation]
    #: CPUs that are never allocated exclusively.
    reserved: frozenset[int] = frozenset()
    #: Containers with exclusive CPUs get whole physical cores.
    full_pcpus_only: bool = False
    #: No container runs on the reserved CPUs.
    strict_reservation: bool = False

    @cached_property
    def shareable(self) -> set[str]:
        """Returns the CPUs of the shared pool before any exclusive allocation."""
        return self.healthy if self.strict_reservation else set(self.numa_masks)

    @cached_property
    def numa_masks(self) -> dict[str, int]:
        """Returns a map from CPU ID to a bitmask in which the bit of the CPU's NUMA node is set.

        Device plugins use the same form.
        """
        return {str(cpu): 1 << location.node for cpu, location in self.locations.items()}

    @cached_property
    def healthy(self) -> set[str]:
        return {str(cpu) for cpu in self.locations if cpu not in self.reserved}

    def exclusive_cpu_count(self, pod: Pod, container: Container) -> int:
        """Returns the number of exclusive CPUs that a container gets."""
        request = milli_value(get_quantity(container.resources.requests, "cpu") or 0)
        is_eligible = self.locations and request % 1000 == 0 and pod.spec.resources is None
        return request // 1000 if is_eligible and qos_class(pod) == "Guaranteed" else 0

    def select_cpus(self, cpu_ids: Collection[str], count: int, affinity: int | None) -> set[str]:
        """Selects `count` of the free `cpu_ids`, preferring the NUMA nodes in bitmask `affinity`.

        Raises DeviceError.
        """
        free = {int(cpu_id) for cpu_id in cpu_ids}
        if self.full_pcpus_only:
            free = self._on_free_cores(free, count)
        if count > len(free):
            message = f"not enough cpus available to satisfy request: requested={count}, available={len(free)}"
            raise DeviceError(message)
        aligned = free if affinity is None else {cpu for cpu in free if affinity >> self.locations[cpu].node & 1}
        taken = take_cpus_by_topology(self.locations, aligned, min(count, len(aligned)))
        return {str(cpu) for cpu in taken | take_cpus_by_topology(self.locations, free - taken, count - len(taken))}

    def _on_free_cores(self, free: set[int], count: int) -> set[int]:
        """Returns the CPUs of entirely free cores. Raises SmtAlignmentError unless such cores can supply `count`."""
        threads = len(self.locations) // len({location.core for location in self.locations.values()})
        if count % threads:
            raise SmtAlignmentError(
                f"SMT Alignment Error: requested {count} cpus not multiple cpus per core = {threads}"
            )
        used_cores = {location.core for cpu, location in self.locations.items() if cpu not in free}
        usable = {cpu for cpu in free if self.locations[cpu].core not in used_cores}
        if count > len(usable):
            detail = f"available physical CPUs = {len(usable)}, requested CPUs = {count}, CPUs per core = {threads}"
            raise SmtAlignmentError(f"SMT Alignment Error: not enough free physical CPUs: {detail}")
        return usable


def take_cpus_by_topology(cpus: Mapping[int, CpuLocation], free: Collection[int], count: int) -> set[int]:
    """Selects `count` free CPUs: whole sockets and NUMA nodes first, then cores, then threads.

    At each level, the unit with the fewest free CPUs comes first.
    """
    nodes, sockets = (len({location[level] for location in cpus.values()}) for level in (0, 1))
    #: Each CPU's position in the topology, from the largest unit down.
    paths = {
        cpu: (location.node, location.socket, location.core, cpu)
        if sockets >= nodes
        else (location.socket, location.node, location.core, cpu)
        for cpu, location in cpus.items()
    }
    taken: set[int] = set()
    for depth in range(1, 5):
        free_paths = [paths[cpu] for cpu in free if cpu not in taken]
        free_counts = Counter(path[:level] for path in free_paths for level in range(1, depth + 1))
        total_counts = Counter(path[:depth] for path in paths.values())
        units = {path[:depth] for path in free_paths}
        for unit in sorted(
            units,
            key=lambda prefix: [(free_counts[prefix[:level]], prefix[level - 1]) for level in range(1, depth + 1)],
        ):
            if free_counts[unit] == total_counts[unit] <= count - len(taken):
                taken.update(path[-1] for path in free_paths if path[:depth] == unit)
    return taken


def parse_cpuset(text: str) -> list[int]:
    """Parses a CPU list such as `0-3,8`. Raises ValueError."""
    ranges = [part.partition("-") for part in text.strip().split(",") if part]
    return [cpu for first, _, last in ranges for cpu in range(int(first), int(last or first) + 1)]


def cpu_topology_from_flags(
    policy: str,
    reserved: Collection[int],
    amount: str,
    directory: Path = SYSFS_CPU_DIR,
    options: Mapping[str, bool] = {},
) -> CpuTopology:
    """Reads the machine's CPU topology from sysfs and applies the CPU manager's flags to it.

    `amount` is the CPU quantity reserved for the system. Raises ValueError, naming the flag, for an invalid setting.
    """
    if policy == "none":
        return CpuTopology({})
    if not milli_value(amount):
        raise ValueError(
            "--cpu-manager-policy: static requires reserved CPUs: set --reserved-cpus, or cpu in --system-reserved"
        )
    locations = {cpu: _read_cpu_location(directory / f"cpu{cpu}") for cpu in sorted(os.sched_getaffinity(0))}
    reserved_cpus = set(reserved) or take_cpus_by_topology(locations, locations, math.ceil(milli_value(amount) / 1000))
    if not reserved_cpus <= locations.keys():
        raise ValueError(f"--reserved-cpus: this machine only has {','.join(map(str, locations))}")
    for name in sorted(options.keys() - {FULL_PCPUS_ONLY, STRICT_RESERVATION}):
        # Not an error: existing configuration files may have upstream's other options.
        log.warning("--cpu-manager-policy-options: %s is not supported and has no effect", name)
    is_strict = options.get(STRICT_RESERVATION, False)
    if is_strict and reserved_cpus == set(locations):
        raise ValueError(f"--cpu-manager-policy-options: {STRICT_RESERVATION} leaves no CPU for pods; reserve fewer")
    return CpuTopology(locations, frozenset(reserved_cpus), options.get(FULL_PCPUS_ONLY, False), is_strict)


def _read_cpu_location(directory: Path) -> CpuLocation:
    node = next((int(link.name.removeprefix("node")) for link in directory.glob("node[0-9]*")), 0)
    if not (directory / "topology").is_dir():  # as in some virtual machines
        return CpuLocation(node, 0, int(directory.name.removeprefix("cpu")))
    socket = int((directory / "topology/physical_package_id").read_text())
    core = min(parse_cpuset((directory / "topology/thread_siblings_list").read_text()))
    return CpuLocation(node, socket, core)
