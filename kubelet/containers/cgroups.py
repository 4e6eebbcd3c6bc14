"""The kubepods cgroup tree, on cgroup v1 hierarchies and on v2.

Layout: kubepods / (burstable | besteffort) / pod<uid>; guaranteed pods sit directly under kubepods. The runtime creates
the containers' cgroups below the pod's, whose path is part of the sandbox configuration. `cgroup_writes` computes the
values and is pure; `CgroupManager` writes them below a root that tests can choose.
"""

import contextlib
import logging
import os
import signal
import threading
from dataclasses import dataclass, field
from pathlib import Path

from component_base.processes import read_text_or_empty
from component_base.safe_paths import walk_tree
from kubelet.containers.resources import CFS_PERIOD, MAX_SHARES, MIN_SHARES, PodCgroup, qos_class
from kubelet.pod import Pod

log = logging.getLogger(__name__)

#: Controllers for which the runtime may have created a directory for the pod; all of them must be removed.
V1_CONTROLLERS = (
    *("cpu", "cpuacct", "cpuset", "memory", "pids", "blkio", "devices", "freezer", "hugetlb", "systemd"),
    *("net_cls", "net_prio", "perf_event", "rdma", "misc", "unified"),
)


def pod_cgroup_path(pod: Pod, root: str = "kubepods") -> str:
    qos = qos_class(pod)
    qos_segment = "" if qos == "Guaranteed" else f"/{qos.lower()}"
    return f"/{root}{qos_segment}/pod{pod.uid}"


def cgroup_writes(version: int, limits: PodCgroup) -> list[tuple[str, str, str]]:
    """Returns the (controller, file, value) writes that apply the limits, in the required order."""
    if version == 1:
        writes: list[tuple[str, str, object]] = [
            ("cpu", "cpu.shares", limits.shares),
            ("cpu", "cpu.cfs_period_us", None if limits.quota is None else CFS_PERIOD),
            ("cpu", "cpu.cfs_quota_us", limits.quota),
            ("memory", "memory.limit_in_bytes", limits.memory),
            ("pids", "pids.max", limits.pids),
        ]
    else:
        writes = [
            ("", "cpu.weight", 1 + (limits.shares - 2) * 9999 // 262142),
            ("", "cpu.max", None if limits.quota is None else f"{limits.quota} {CFS_PERIOD}"),
            ("", "memory.max", limits.memory),
            ("", "pids.max", limits.pids),
        ]
    return [(controller, file, str(value)) for controller, file, value in writes if value is not None]


@dataclass(frozen=True, slots=True)
class CgroupManager:
    """Creates, reads and removes pod and QoS cgroups."""

    mount: Path = Path("/sys/fs/cgroup")
    #: The CPU shares of Burstable pods, by cgroup path.
    burstable_shares: dict[str, int] = field(default_factory=dict, repr=False)
    _shares_lock: threading.Lock = field(default_factory=threading.Lock, repr=False, compare=False)

    @property
    def version(self) -> int:
        return 2 if (self.mount / "cgroup.controllers").exists() else 1

    def directory(self, controller: str, path: str) -> Path:
        """Returns a cgroup's directory for a controller. In cgroup v2, all controllers share one."""
        return self.mount / ("" if self.version == 2 else controller) / path.strip("/")

    def shares(self, path: str) -> int:
        """Returns a cgroup's CPU weight as v1 cpu.shares; 0 if the cgroup is gone."""
        if self.version == 1:
            return read_number(self.directory("cpu", path) / "cpu.shares")
        weight = read_number(self.directory("cpu", path) / "cpu.weight")
        return MIN_SHARES + (weight - 1) * 262142 // 9999 if weight else 0

    def _directories(self, path: str) -> list[tuple[str, Path]]:
        relative = path.strip("/")
        if self.version == 2:
            return [("", self.mount / relative)]
        return [(name, self.mount / name / relative) for name in V1_CONTROLLERS if (self.mount / name).is_dir()]

    def ensure(self, path: str, limits: PodCgroup, *, reclaim: bool = False) -> bool:
        """Creates the cgroup in each hierarchy and applies the limits. A limit that the kernel rejects is only logged.

        Returns False and changes nothing if memory usage exceeds the new limit, since the pod would be OOM-killed.
        With `reclaim`, the inactive page cache does not count as usage.
        """
        used = (self.working_set(path) or 0) if reclaim else self.memory_bytes(path)
        if limits.memory is not None and used > limits.memory:
            log.warning("not resizing cgroup %s: memory usage %d exceeds the new limit %d", path, used, limits.memory)
            return False
        for controller, directory in self._directories(path):
            self._create_directory(controller, directory)
            for file_controller, name, value in cgroup_writes(self.version, limits):
                if file_controller == controller:
                    self._write(directory / name, value)
        self._update_qos_shares(path, limits.shares)
        return True

    def _update_qos_shares(self, path: str, shares: int = 0) -> None:
        """Updates the CPU shares of the QoS cgroup above the pod cgroup `path`; `shares` is 0 for a removed pod.

        Burstable pods together get their requests, whatever BestEffort pods do. By the kernel's default, each class
        would get half.
        """
        parent = path.rpartition("/")[0]
        if not parent.endswith(("/burstable", "/besteffort")):
            return
        version = self.version
        with self._shares_lock:
            if parent.endswith("/burstable"):
                self.burstable_shares[path] = shares
                if not shares:
                    del self.burstable_shares[path]
                shares = sum(self.burstable_shares.values())
            weight = PodCgroup(max(MIN_SHARES, min(MAX_SHARES, shares)))
            for controller, name, value in cgroup_writes(version, weight):
                self._write(self.mount / controller / parent.strip("/") / name, value)

    def restore_burstable_shares(self, root: str) -> None:
        """Loads the CPU shares of existing Burstable pods after a kubelet restart.

        Otherwise their QoS cgroup would get the shares of just one pod.
        """
        for path in self.list_pod_cgroups(root).values():
            if "/burstable/" in path and (shares := self.shares(path)):
                self.burstable_shares[path] = shares

    def _create_directory(self, controller: str, directory: Path) -> None:
        missing = [d for d in (directory, *directory.parents) if not d.exists()]
        for cgroup_dir in reversed(missing):
            try:
                cgroup_dir.mkdir()
            except FileExistsError:
                continue
            except OSError as error:
                log.warning("cannot create cgroup %s: %s", cgroup_dir, error.strerror)
                return
            if controller == "cpuset":
                for name in ("cpuset.cpus", "cpuset.mems"):
                    with contextlib.suppress(OSError):
                        (cgroup_dir / name).write_text((cgroup_dir.parent / name).read_text())
            if self.version == 2:
                with contextlib.suppress(OSError):
                    available = (cgroup_dir.parent / "cgroup.controllers").read_text().split()
                    (cgroup_dir.parent / "cgroup.subtree_control").write_text(" ".join(f"+{c}" for c in available))

    @staticmethod
    def _write(file: Path, value: str) -> None:
        try:
            file.write_text(value)
        except OSError as error:
            log.debug("cannot write %s to %s: %s", value, file, error.strerror)

    def remove(self, path: str, *, kill: bool = False) -> None:
        """Removes a cgroup and its children, unless they contain processes.

        `kill` kills these so that the next call succeeds: the runtime may have lost track of some.
        """
        for _, directory in self._directories(path):
            for parent, name in walk_tree(directory):
                with contextlib.suppress(OSError):
                    os.rmdir(name, dir_fd=parent)
                if kill and name == "cgroup.procs":
                    with contextlib.suppress(OSError), open(os.open(name, os.O_RDONLY, dir_fd=parent)) as pids:
                        for pid in filter(None, map(int, pids.read().split())):  # 0: in another PID namespace
                            os.kill(pid, signal.SIGKILL)
        if path in self.burstable_shares:
            self._update_qos_shares(path)

    def list_pod_cgroups(self, root: str = "kubepods") -> dict[str, str]:
        """Returns the paths of all existing pod cgroups by pod UID, for cleanup after a restart."""
        paths: dict[str, str] = {}
        for qos_segment in ("", "/burstable", "/besteffort"):
            for _, directory in self._directories(f"/{root}{qos_segment}"):
                paths |= {entry.name[3:]: f"/{root}{qos_segment}/{entry.name}" for entry in directory.glob("pod*")}
        return paths

    def cpu_seconds(self, path: str) -> float:
        """Returns the CPU time used by a cgroup and those below it."""
        if self.version == 2:
            return read_key_values(self.directory("cpu", path) / "cpu.stat").get("usage_usec", 0) / 1e6
        return read_number(self.directory("cpuacct", path) / "cpuacct.usage") / 1e9

    def memory_bytes(self, path: str) -> int:
        name = "memory.current" if self.version == 2 else "memory.usage_in_bytes"
        return read_number(self.directory("memory", path) / name)

    def working_set(self, path: str) -> int | None:
        """Returns the working set in bytes (usage minus inactive page cache); None if the cgroup is gone."""
        name = "inactive_file" if self.version == 2 else "total_inactive_file"
        used = self.memory_bytes(path)
        fields = read_key_values(self.directory("memory", path) / "memory.stat")
        return max(0, used - fields.get(name, 0)) if fields else None

    def supports_swap_limit(self, path: str) -> bool:
        """Returns whether swap can be limited, which needs cgroup v2 and swap accounting."""
        return (self.mount / path.strip("/") / "memory.swap.max").exists()

    def process_count(self, path: str) -> int:
        """Returns the number of processes and threads in a cgroup and those below it."""
        return read_number(self.directory("pids", path) / "pids.current")


def read_lines(file: Path) -> list[str]:
    """Returns the lines of a cgroup or /proc file; empty if the file is gone."""
    return read_text_or_empty(file).splitlines()


def read_key_values(file: Path) -> dict[str, int]:
    pairs = (line.partition(" ") for line in read_lines(file))
    return {name: int(value) for name, _, value in pairs if value.isdigit()}


def read_number(file: Path) -> int:
    """Returns the integer in a cgroup file; 0 if the file is gone or means unlimited (`max` or -1)."""
    text = read_text_or_empty(file)
    return int(text) if text.isdigit() else 0
