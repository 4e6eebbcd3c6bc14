"""Reads the properties of the machine from /proc, /sys and /etc."""

import os
import platform
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path

from component_base.processes import text_of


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

    def labels(self, hostname: str, given: Mapping[str, str]) -> dict[str, str]:
        return {
            "beta.kubernetes.io/arch": self.architecture,
            "beta.kubernetes.io/os": "linux",
            "kubernetes.io/arch": self.architecture,
            "kubernetes.io/hostname": hostname,
            "kubernetes.io/os": "linux",
            **given,
        }


_ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64", "armv7l": "arm", "i686": "386"}


def read_machine(proc: Path = Path("/proc"), etc: Path = Path("/etc"), sys: Path = Path("/sys")) -> MachineInfo:
    release = _fields(text_of(etc / "os-release"), "=")
    memory = _fields(text_of(proc / "meminfo"), ":")
    return MachineInfo(
        cpus=len(os.sched_getaffinity(0)) if proc == Path("/proc") else 1,
        memory_bytes=_kib(memory.get("MemTotal", "0")),
        kernel=platform.release(),
        os_image=release.get("PRETTY_NAME", "Linux").strip('"'),
        machine_id=text_of(etc / "machine-id"),
        system_uuid=text_of(sys / "class/dmi/id/product_uuid") or text_of(etc / "machine-id"),
        boot_id=text_of(proc / "sys/kernel/random/boot_id"),
        architecture=_ARCHITECTURES.get(platform.machine(), platform.machine()),
        swap_bytes=_kib(memory.get("SwapTotal", "0")),
        huge_pages=_huge_pages(sys / "kernel/mm/hugepages"),
        apparmor=text_of(sys / "module/apparmor/parameters/enabled").startswith("Y"),
        in_user_namespace=text_of(proc / "self/uid_map").split() not in ([], ["0", "0", str(2**32 - 1)]),
    )


def _fields(text: str, separator: str) -> dict[str, str]:
    pairs = (line.partition(separator) for line in text.splitlines())
    return {key.strip(): value.strip() for key, _, value in pairs}


def _kib(text: str) -> int:
    number = text.split()[0] if text else "0"
    return int(number) * 1024


def _huge_pages(folder: Path) -> tuple[tuple[str, int], ...]:
    found = []
    for entry in sorted(folder.iterdir()) if folder.is_dir() else ():
        kib = int(entry.name.removeprefix("hugepages-").removesuffix("kB"))
        if kib >= 1 << 20:
            name = f"{kib // (1 << 20)}Gi"
        elif kib >= 1024:
            name = f"{kib // 1024}Mi"
        else:
            name = f"{kib}Ki"
        found.append((name, int(text_of(entry / "nr_hugepages") or 0) * kib * 1024))
    return tuple(found)


@dataclass(frozen=True, slots=True)
class MemoryUsage:
    available: int
    #: Anonymous memory (AnonPages), in bytes.
    anonymous: int


def memory_use() -> MemoryUsage:
    fields = _fields(text_of(Path("/proc/meminfo")), ":")
    return MemoryUsage(_kib(fields.get("MemAvailable", "0")), _kib(fields.get("AnonPages", "0")))


@dataclass(frozen=True, slots=True)
class ProcessUsage:
    started: float
    cpu_seconds: float
    rss: int


def process_use(pid: int) -> ProcessUsage | None:
    """Returns a process's start time, CPU time and RSS; None if it does not exist."""
    own = text_of(Path(f"/proc/{pid}/stat")).rpartition(")")[2].split()
    boot = next((line for line in text_of(Path("/proc/stat")).splitlines() if line.startswith("btime ")), "")
    if not own or not boot:
        return None
    tick = os.sysconf("SC_CLK_TCK")
    started = int(boot.split()[1]) + int(own[19]) / tick
    return ProcessUsage(started, (int(own[11]) + int(own[12])) / tick, int(own[21]) * os.sysconf("SC_PAGE_SIZE"))


@dataclass(frozen=True, slots=True)
class FilesystemStats:
    total: int
    free: int
    inodes: int
    inodes_free: int


def read_disk(folder: Path) -> FilesystemStats:
    """Reads the filesystem that contains the directory, or its nearest existing parent."""
    facts = os.statvfs(_existing(folder))
    return FilesystemStats(
        facts.f_blocks * facts.f_frsize, facts.f_bavail * facts.f_frsize, facts.f_files, facts.f_favail
    )


def other_disk(root: Path, places: Iterable[Path]) -> Path | None:
    """Returns the first path that is on another disk than `root`."""
    own = _existing(root).stat().st_dev
    return next((one for one in places if one.exists() and one.stat().st_dev != own), None)


def _existing(folder: Path) -> Path:
    return folder if folder.exists() else _existing(folder.parent)


def process_count() -> tuple[int, int]:
    """Returns the number of tasks on the host and the kernel's maximum."""
    running = int(text_of(Path("/proc/loadavg")).split()[3].partition("/")[2] or 0)
    limits = [int(text_of(Path("/proc/sys/kernel", name)) or 0) for name in ("pid_max", "threads-max")]
    return running, min(limits)
