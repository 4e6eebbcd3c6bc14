"""Converts CRI resources to the `linux.resources` of an OCI spec, which runc translates for cgroup v1 or v2."""

from dataclasses import dataclass
from typing import Any

from skiff_pb.cri import runtime_pb2 as cri


@dataclass(frozen=True, slots=True)
class HostFeatures:
    """The host properties that affect OCI runtime specs, such as the cgroup version and driver.

    Detected once at startup, or set by tests.
    """

    cgroup_version: int = 1
    systemd_cgroup: bool = False
    #: Options of the host's cgroup file system that another mount of it would reset.
    cgroup_options: tuple[str, ...] = ()
    architecture: str = "x86_64"
    capabilities: frozenset[str] = frozenset()
    oom_score_floor: int | None = None
    #: The number of GIDs, which is lower on a rootless node.
    gid_count: int = 2**31
    swap_accounting: bool = True
    hugetlb: bool = True
    seccomp: bool = True
    recursive_read_only: bool = False
    #: Whether user namespaces are supported.
    user_namespaces: bool = False
    apparmor: bool = False
    #: The default AppArmor profile for containers, if the kernel has loaded it.
    apparmor_default: str = ""
    #: Whether overlayfs supports the `volatile` mount option.
    volatile_layers: bool = False
    #: The flag --restrict-device-files; see `oci_security.may_have_device_files`.
    restrict_device_files: bool = False


def oom_score_adj(requested: int, traits: HostFeatures) -> int:
    """Clamps an oom_score_adj: without CAP_SYS_RESOURCE, the kernel rejects values below the shim's own."""
    return requested if traits.oom_score_floor is None else max(requested, traits.oom_score_floor)


def linux_resources(resources: cri.LinuxContainerResources, traits: HostFeatures) -> dict[str, Any]:
    cpu = {
        "shares": resources.cpu_shares,
        "quota": resources.cpu_quota,
        "period": resources.cpu_period,
        "cpus": resources.cpuset_cpus,
        "mems": resources.cpuset_mems,
    }
    memory = {"limit": resources.memory_limit_in_bytes}
    if traits.swap_accounting and memory["limit"]:
        memory["swap"] = resources.memory_swap_limit_in_bytes or memory["limit"]
    result: dict[str, Any] = {}
    for name, section in (("cpu", cpu), ("memory", memory)):
        if nonzero := {key: value for key, value in section.items() if value}:
            result[name] = nonzero
    if resources.hugepage_limits and traits.hugetlb:
        result["hugepageLimits"] = [
            {"pageSize": limit.page_size, "limit": limit.limit} for limit in resources.hugepage_limits
        ]
    if resources.unified and traits.cgroup_version == 2:
        result["unified"] = dict(resources.unified)
    return result


def cgroups_path(parent: str, container_id: str, traits: HostFeatures) -> str:
    if traits.systemd_cgroup:
        slice_name = parent.rstrip("/").rpartition("/")[2] or "system.slice"
        return f"{slice_name}:cri-skiff:{container_id}"
    return f"{parent.rstrip('/') or '/k8s.io'}/{container_id}"
