"""Reads cgroups of version 1 and 2, which costs a fraction of containerd's calls and works while it restarts."""

import os
from dataclasses import dataclass

from cri_shim.oci.oci_resources import HostFeatures

UNLIMITED = 1 << 62  # v1 writes "no limit" as a number just below 2^63


@dataclass(frozen=True, slots=True)
class CgroupUsage:
    """A cgroup's resource usage, in bytes and counts; `limit` is 0 if there is none."""

    cpu_ns: int = 0
    memory: int = 0
    working_set: int = 0
    rss: int = 0
    page_faults: int = 0
    major_page_faults: int = 0
    limit: int = 0
    swap: int = 0
    swap_limit: int = 0
    processes: int = 0


class CgroupReader:
    def __init__(
        self,
        traits: HostFeatures,
        mount: str = "/sys/fs/cgroup",
        *,
        scope_prefix: str = "cri-skiff",
        default_parent: str = "/k8s.io",
    ) -> None:
        """`scope_prefix` is the prefix of containers' systemd units.

        With cgroupfs, containers of pods without a cgroup parent are placed under `default_parent`.
        """
        self._traits = traits
        self._mount = mount
        self._scope_prefix = scope_prefix
        self._default_parent = default_parent

    def path(self, parent: str, container_id: str = "") -> str:
        """Returns the path of a pod's cgroup, or of a container's cgroup in it, relative to the hierarchy root."""
        if self._traits.systemd_cgroup:
            slices = expand_systemd_slice(parent.rstrip("/").rpartition("/")[2] or "system.slice")
            return f"{slices}/{self._scope_prefix}-{container_id}.scope" if container_id else slices
        base = parent.rstrip("/") or (self._default_parent if container_id else "/")
        return f"{base}/{container_id}" if container_id else base

    def usage(self, path: str) -> CgroupUsage | None:
        """Reads a cgroup's resource usage; None if the cgroup does not exist."""
        try:
            return self._read_v2(path) if self._traits.cgroup_version == 2 else self._read_v1(path)
        except FileNotFoundError:
            return None

    def oom_kills(self, parent: str, container_id: str) -> int:
        path = self.path(parent, container_id)
        try:
            if self._traits.cgroup_version == 2:
                return self._read_key_values("", path, "memory.events").get("oom_kill", 0)
            return self._read_key_values("memory", path, "memory.oom_control").get("oom_kill", 0)
        except FileNotFoundError:
            return 0

    def _read_v1(self, path: str) -> CgroupUsage:
        stat = self._read_key_values("memory", path, "memory.stat")
        usage = self._read_int("memory", path, "memory.usage_in_bytes")
        limit = self._read_int("memory", path, "memory.limit_in_bytes")
        swap_limit = self._read_int("memory", path, "memory.memsw.limit_in_bytes", default=0)
        combined = self._read_int("memory", path, "memory.memsw.usage_in_bytes", default=usage)
        return CgroupUsage(
            cpu_ns=self._read_int("cpuacct", path, "cpuacct.usage"),
            memory=usage,
            working_set=max(0, usage - stat.get("total_inactive_file", 0)),
            rss=stat.get("total_rss", 0),
            page_faults=stat.get("pgfault", 0),
            major_page_faults=stat.get("pgmajfault", 0),
            limit=limit if limit < UNLIMITED else 0,
            swap=max(0, combined - usage),
            swap_limit=max(0, swap_limit - limit) if 0 < swap_limit < UNLIMITED else 0,
            processes=self._read_int("pids", path, "pids.current", default=0),
        )

    def _read_v2(self, path: str) -> CgroupUsage:
        stat = self._read_key_values("", path, "memory.stat")
        usage = self._read_int("", path, "memory.current")
        return CgroupUsage(
            cpu_ns=self._read_key_values("", path, "cpu.stat").get("usage_usec", 0) * 1000,
            memory=usage,
            working_set=max(0, usage - stat.get("inactive_file", 0)),
            rss=stat.get("anon", 0),
            page_faults=stat.get("pgfault", 0),
            major_page_faults=stat.get("pgmajfault", 0),
            limit=self._read_int("", path, "memory.max", default=0),
            swap=self._read_int("", path, "memory.swap.current", default=0),
            swap_limit=self._read_int("", path, "memory.swap.max", default=0),
            processes=self._read_int("", path, "pids.current", default=0),
        )

    def _read(self, hierarchy: str, path: str, name: str) -> str:
        with open(os.path.join(self._mount, hierarchy, path.lstrip("/"), name), encoding="ascii") as file:
            return file.read()

    def _read_int(self, hierarchy: str, path: str, name: str, default: int | None = None) -> int:
        try:
            text = self._read(hierarchy, path, name).strip()
        except FileNotFoundError:
            if default is None:
                raise
            return default
        return 0 if text == "max" else int(text)

    def _read_key_values(self, hierarchy: str, path: str, name: str) -> dict[str, int]:
        pairs = (line.split() for line in self._read(hierarchy, path, name).splitlines())
        return {pair[0]: int(pair[1]) for pair in pairs if len(pair) == 2 and pair[1].isdigit()}


def expand_systemd_slice(name: str) -> str:
    """Returns the cgroup path of a systemd slice, including its implied parents: `a-b.slice` is inside `a.slice`."""
    stem = name.removesuffix(".slice")
    if stem in ("", "-"):
        return "/"
    parts = stem.split("-")
    return "/" + "/".join("-".join(parts[: depth + 1]) + ".slice" for depth in range(len(parts)))
