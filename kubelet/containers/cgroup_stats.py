"""Reads cgroup and pod network statistics from the kernel. All functions block on small files."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

from kubelet.containers.cgroups import CgroupManager, read_lines, read_number, read_pairs

#: The kernel writes a number near 2^63 where there is no limit.
UNLIMITED = 1 << 62
#: Interfaces that only connect a host with its own pods, or with itself.
_INNER = ("lo", "veth", "docker", "nerdctl")


@dataclass(slots=True)
class DiskIoStats:
    reads: int = 0
    read_bytes: int = 0
    writes: int = 0
    written_bytes: int = 0


@dataclass(frozen=True, slots=True)
class InterfaceStats:
    """Receive or transmit counters of a network interface."""

    bytes: int
    packets: int
    errors: int
    dropped: int


#: (received, transmitted) counters by interface name.
Links = Mapping[str, tuple[InterfaceStats, InterfaceStats]]


@dataclass(frozen=True, slots=True)
class CgroupStats:
    """CPU, memory and disk I/O statistics of a cgroup. Unavailable values are 0."""

    #: CFS periods that have elapsed, and those in which the cgroup was throttled.
    periods: int = 0
    throttled_periods: int = 0
    throttled_seconds: float = 0.0
    #: Microseconds; a quota of 0 means no limit.
    period: int = 0
    quota: int = 0
    shares: int = 0
    #: 0 means no limit.
    memory_limit: int = 0
    cache: int = 0
    swap: int = 0
    out_of_memory: int = 0
    #: By the device's path, such as /dev/sda.
    disks: Mapping[str, DiskIoStats] = field(default_factory=dict)


def read_counters(cgroups: CgroupManager, path: str, sys: Path = Path("/sys")) -> CgroupStats:
    """Reads the statistics of the cgroup at `path`, as returned by `pod_cgroup_path`."""
    return _read_v2(cgroups, path, sys) if cgroups.version == 2 else _read_v1(cgroups, path, sys)


def _read_v1(cgroups: CgroupManager, path: str, sys: Path) -> CgroupStats:
    """Reads cgroup v1 statistics."""
    cpu, memory, blkio = (cgroups.folder(name, path) for name in ("cpu", "memory", "blkio"))
    times, used = read_pairs(cpu / "cpu.stat"), read_pairs(memory / "memory.stat")
    limit = read_number(memory / "memory.limit_in_bytes")
    disks: dict[str, DiskIoStats] = {}
    for file, fields in (("io_serviced", ("reads", "writes")), ("io_service_bytes", ("read_bytes", "written_bytes"))):
        for line in read_lines(blkio / f"blkio.throttle.{file}"):
            device, _, rest = line.partition(" ")
            operation, _, count = rest.partition(" ")
            if operation in ("Read", "Write"):
                setattr(disks.setdefault(device, DiskIoStats()), fields[operation == "Write"], int(count))
    return CgroupStats(
        periods=times.get("nr_periods", 0),
        throttled_periods=times.get("nr_throttled", 0),
        throttled_seconds=times.get("throttled_time", 0) / 1e9,
        period=read_number(cpu / "cpu.cfs_period_us"),
        quota=read_number(cpu / "cpu.cfs_quota_us"),
        shares=cgroups.shares(path),
        memory_limit=limit if limit < UNLIMITED else 0,
        cache=used.get("total_cache", 0),
        swap=used.get("total_swap", 0),
        out_of_memory=read_pairs(memory / "memory.oom_control").get("oom_kill", 0),
        disks=_named(disks, sys),
    )


def _read_v2(cgroups: CgroupManager, path: str, sys: Path) -> CgroupStats:
    """Reads cgroup v2 statistics."""
    directory = cgroups.folder("", path)
    times, used = read_pairs(directory / "cpu.stat"), read_pairs(directory / "memory.stat")
    quota, _, period = next(iter(read_lines(directory / "cpu.max")), "max 100000").partition(" ")
    disks = {}
    for line in read_lines(directory / "io.stat"):
        words = [word.partition("=") for word in line.split()]
        numbers = [name for name, sign, _ in words if not sign]
        counts = {name: count for name, sign, count in words if sign}
        if counts:  # Linux 5.15 puts the disks without counts in front of the next one, on the same line
            found = (int(counts.get(name, 0)) for name in ("rios", "rbytes", "wios", "wbytes"))
            disks[numbers[-1]] = DiskIoStats(*found)
    return CgroupStats(
        periods=times.get("nr_periods", 0),
        throttled_periods=times.get("nr_throttled", 0),
        throttled_seconds=times.get("throttled_usec", 0) / 1e6,
        period=int(period),
        quota=int(quota) if quota.isdigit() else 0,
        shares=cgroups.shares(path),
        memory_limit=read_number(directory / "memory.max"),
        cache=used.get("file", 0),
        swap=read_number(directory / "memory.swap.current"),
        out_of_memory=read_pairs(directory / "memory.events").get("oom_kill", 0),
        disks=_named(disks, sys),
    )


def read_network_stats(process: int, proc: Path = Path("/proc")) -> Links:
    """Returns (received, transmitted) counters by interface in a PID's network namespace; empty if it has exited."""
    found = {}
    for line in read_lines(proc / str(process) / "net" / "dev")[2:]:
        name, _, rest = line.partition(":")
        if not name.strip().startswith(_INNER):
            numbers = [int(number) for number in rest.split()]
            found[name.strip()] = InterfaceStats(*numbers[:4]), InterfaceStats(*numbers[8:12])
    return found


def first_process(cgroups: CgroupManager, path: str) -> int:
    """Returns the PID of a process in the cgroup; 0 if there is none."""
    return int(next(iter(read_lines(cgroups.folder("memory", path) / "cgroup.procs")), "0"))


def _named(disks: Mapping[str, DiskIoStats], sys: Path) -> dict[str, DiskIoStats]:
    """Replaces major:minor device numbers (8:0) with device paths."""
    found = {}
    for number, counts in disks.items():
        facts = dict(
            line.split("=", 1) for line in read_lines(sys / "dev" / "block" / number / "uevent") if "=" in line
        )
        found[f"/dev/{facts['DEVNAME']}" if "DEVNAME" in facts else number] = counts
    return found
