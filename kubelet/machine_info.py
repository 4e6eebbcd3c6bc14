"""Reads the properties of the machine from /proc, /sys and /etc."""

import os
import platform
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path

from component_base.processes import read_text_or_empty


@dataclass(frozen=True, slots=True)
class MachineInfo:
    cpus: int
    memory_bytes: int
    kernel: str
    os_image: str
    machine_id: str
    system_uuid: str
    boot_id: str
    architecture: str
    swap_bytes: int = 0
    #: ("2Mi", bytes) for each size that the kernel supports.
    huge_pages: tuple[tuple[str, int], ...] = ()
    #: Whether AppArmor is enabled in the kernel.
    apparmor: bool = False
    #: Whether the kubelet runs in a user namespace, as in a rootless container.
    in_user_namespace: bool = False

    def labels(self, hostname: str, extra_labels: Mapping[str, str]) -> dict[str, str]:
        return {
            "beta.kubernetes.io/arch": self.architecture,
            "beta.kubernetes.io/os": "linux",
            "kubernetes.io/arch": self.architecture,
            "kubernetes.io/hostname": hostname,
            "kubernetes.io/os": "linux",
            **extra_labels,
        }


_ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64", "armv7l": "arm", "i686": "386"}


def read_machine_info(proc: Path = Path("/proc"), etc: Path = Path("/etc"), sys: Path = Path("/sys")) -> MachineInfo:
    release = _parse_fields(read_text_or_empty(etc / "os-release"), "=")
    memory = _parse_fields(read_text_or_empty(proc / "meminfo"), ":")
    return MachineInfo(
        cpus=len(os.sched_getaffinity(0)) if proc == Path("/proc") else 1,
        memory_bytes=_kib_to_bytes(memory.get("MemTotal", "0")),
        kernel=platform.release(),
        os_image=release.get("PRETTY_NAME", "Linux").strip('"'),
        machine_id=read_text_or_empty(etc / "machine-id"),
        system_uuid=read_text_or_empty(sys / "class/dmi/id/product_uuid") or read_text_or_empty(etc / "machine-id"),
        boot_id=read_text_or_empty(proc / "sys/kernel/random/boot_id"),
        architecture=_ARCHITECTURES.get(platform.machine(), platform.machine()),
        swap_bytes=_kib_to_bytes(memory.get("SwapTotal", "0")),
        huge_pages=_huge_pages(sys / "kernel/mm/hugepages"),
        apparmor=read_text_or_empty(sys / "module/apparmor/parameters/enabled").startswith("Y"),
        in_user_namespace=read_text_or_empty(proc / "self/uid_map").split() not in ([], ["0", "0", str(2**32 - 1)]),
    )


def _parse_fields(text: str, separator: str) -> dict[str, str]:
    pairs = (line.partition(separator) for line in text.splitlines())
    return {key.strip(): value.strip() for key, _, value in pairs}


def _kib_to_bytes(text: str) -> int:
    number = text.split()[0] if text else "0"
    return int(number) * 1024


def _huge_pages(directory: Path) -> tuple[tuple[str, int], ...]:
    pages = []
    for entry in sorted(directory.iterdir()) if directory.is_dir() else ():
        kib = int(entry.name.removeprefix("hugepages-").removesuffix("kB"))
        if kib >= 1 << 20:
            name = f"{kib // (1 << 20)}Gi"
        elif kib >= 1024:
            name = f"{kib // 1024}Mi"
        else:
            name = f"{kib}Ki"
        pages.append((name, int(read_text_or_empty(entry / "nr_hugepages") or 0) * kib * 1024))
    return tuple(pages)


@dataclass(frozen=True, slots=True)
class MemoryUsage:
    available: int
    #: Anonymous memory (AnonPages), in bytes.
    anonymous: int


def read_memory_usage() -> MemoryUsage:
    fields = _parse_fields(read_text_or_empty(Path("/proc/meminfo")), ":")
    return MemoryUsage(_kib_to_bytes(fields.get("MemAvailable", "0")), _kib_to_bytes(fields.get("AnonPages", "0")))


@dataclass(frozen=True, slots=True)
class ProcessUsage:
    started: float
    cpu_seconds: float
    rss: int


def read_process_usage(pid: int) -> ProcessUsage | None:
    """Returns a process's start time, CPU time and RSS; None if it does not exist."""
    stat_fields = read_text_or_empty(Path(f"/proc/{pid}/stat")).rpartition(")")[2].split()
    btime_line = next(
        (line for line in read_text_or_empty(Path("/proc/stat")).splitlines() if line.startswith("btime ")), ""
    )
    if not stat_fields or not btime_line:
        return None
    ticks_per_second = os.sysconf("SC_CLK_TCK")
    started = int(btime_line.split()[1]) + int(stat_fields[19]) / ticks_per_second
    return ProcessUsage(
        started,
        (int(stat_fields[11]) + int(stat_fields[12])) / ticks_per_second,
        int(stat_fields[21]) * os.sysconf("SC_PAGE_SIZE"),
    )


@dataclass(frozen=True, slots=True)
class FilesystemStats:
    total: int
    free: int
    inodes: int
    inodes_free: int


def read_filesystem_stats(directory: Path) -> FilesystemStats:
    """Returns the total and available bytes and inodes of the filesystem that contains `directory` or its nearest
    existing parent.
    """
    stats = os.statvfs(_nearest_existing(directory))
    return FilesystemStats(
        stats.f_blocks * stats.f_frsize, stats.f_bavail * stats.f_frsize, stats.f_files, stats.f_favail
    )


def find_separate_filesystem(root: Path, paths: Iterable[Path]) -> Path | None:
    """Returns the first path that is on another disk than `root`."""
    root_device = _nearest_existing(root).stat().st_dev
    return next((path for path in paths if path.exists() and path.stat().st_dev != root_device), None)


def _nearest_existing(directory: Path) -> Path:
    return directory if directory.exists() else _nearest_existing(directory.parent)


def process_count() -> tuple[int, int]:
    """Returns the number of tasks on the host and the kernel's maximum."""
    running = int(read_text_or_empty(Path("/proc/loadavg")).split()[3].partition("/")[2] or 0)
    limits = [int(read_text_or_empty(Path("/proc/sys/kernel", name)) or 0) for name in ("pid_max", "threads-max")]
    return running, min(limits)
