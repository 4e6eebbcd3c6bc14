"""The allowlist of sysctls that pods may set. Pure.

A sysctl is safe if it is namespaced and cannot harm other pods. Administrators can allow additional namespaced sysctls
with --allowed-unsafe-sysctls.
"""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from kubelet.pod import Pod

#: Safe parameters, with the first kernel version in which each network namespace has its own value.
SAFE_SYSCTLS: dict[str, tuple[int, int]] = {
    "kernel.shm_rmid_forced": (0, 0),
    "net.ipv4.ip_local_port_range": (0, 0),
    "net.ipv4.tcp_syncookies": (0, 0),
    "net.ipv4.ping_group_range": (0, 0),
    "net.ipv4.ip_unprivileged_port_start": (0, 0),
    "net.ipv4.ip_local_reserved_ports": (3, 16),
    "net.ipv4.tcp_keepalive_time": (4, 5),
    "net.ipv4.tcp_fin_timeout": (4, 6),
    "net.ipv4.tcp_keepalive_intvl": (4, 5),
    "net.ipv4.tcp_keepalive_probes": (4, 5),
    "net.ipv4.tcp_rmem": (4, 15),
    "net.ipv4.tcp_wmem": (4, 15),
    "net.ipv4.tcp_slow_start_after_idle": (4, 15),
    "net.ipv4.tcp_notsent_lowat": (4, 6),
}

_IPC_NAMES = {
    "kernel.sem",
    "kernel.shm",
    "kernel.shmall",
    "kernel.shmmax",
    "kernel.shmmni",
    "kernel.shm_rmid_forced",
    "kernel.msg",
    "kernel.msgmax",
    "kernel.msgmnb",
    "kernel.msgmni",
}
_SEGMENT = "[a-z0-9]([-_a-z0-9]*[a-z0-9])?"
_PATTERN = re.compile(rf"({_SEGMENT}[./])*([a-z0-9][-_a-z0-9]*)?[a-z0-9*]")
_MAX_LENGTH = 253


@dataclass(frozen=True, slots=True)
class AllowedSysctls:
    """The sysctls that pods may set, by exact name or prefix, each mapped to the Linux namespace that isolates it: Net
    or IPC.
    """

    names: Mapping[str, str]
    prefixes: Mapping[str, str] = field(default_factory=dict)

    def validate(self, pod: Pod) -> str:
        """Returns the error message for the pod's first forbidden sysctl; "" if all are allowed."""
        uses_host_namespace = {"Net": pod.spec.hostNetwork, "IPC": pod.spec.hostIPC}
        for sysctl in pod.spec.securityContext.sysctls or ():
            name = normalize_sysctl_name(sysctl.name)
            prefix_matches = (
                prefix_namespace for prefix, prefix_namespace in self.prefixes.items() if name.startswith(prefix)
            )
            namespace = self.names.get(name) or next(prefix_matches, "")
            if not namespace:
                return f'"{name}" not allowlisted'
            if uses_host_namespace[namespace]:
                return f'"{name}" not allowed with host {namespace} enabled'
        return ""


def allowed_sysctls(kernel: str, unsafe: Sequence[str] = ()) -> AllowedSysctls:
    """Builds the sysctl allowlist for a kernel version.

    `unsafe` holds additional names, or prefixes ending in `*`. Raises ValueError that names the flag.
    """
    match = re.match(r"(\d+)\.(\d+)", kernel)
    version = (int(match[1]), int(match[2])) if match else (0, 0)
    names = {name: _namespace(name) for name, min_version in SAFE_SYSCTLS.items() if version >= min_version}
    prefixes: dict[str, str] = {}
    for pattern in unsafe:
        if len(pattern) > _MAX_LENGTH or not _PATTERN.fullmatch(pattern):
            raise ValueError(f"--allowed-unsafe-sysctls: {pattern!r} is not a valid sysctl name or pattern")
        name, star, _ = normalize_sysctl_name(pattern).partition("*")
        if not _namespace(name):
            raise ValueError(f"--allowed-unsafe-sysctls: {pattern!r} is not known to be namespaced")
        (prefixes if star else names)[name] = _namespace(name)
    return AllowedSysctls(names, prefixes)


def normalize_sysctl_name(name: str) -> str:
    """Converts a sysctl name to dot-separated form: `net/ipv4/conf/eth0.1/rp_filter` becomes
    `net.ipv4.conf.eth0/1.rp_filter`.
    """
    first_separator = re.search("[./]", name)
    return (
        name.translate(str.maketrans("./", "/.")) if first_separator is not None and first_separator[0] == "/" else name
    )


def _namespace(name: str) -> str:
    """Returns the sysctl's namespace, "Net" or "IPC"; "" if it is not namespaced."""
    if name.startswith("net."):
        return "Net"
    return "IPC" if name in _IPC_NAMES or name.startswith("fs.mqueue.") else ""
