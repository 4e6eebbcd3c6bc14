"""Security attributes of Linux processes: user, capabilities, core dumps and OOM score."""

import ctypes
import os
import resource
import struct
from contextlib import suppress
from pathlib import Path

from component_base.mounting import check_libc_result

_PR_SET_KEEPCAPS, _PR_CAPBSET_DROP, _PR_SET_NO_NEW_PRIVS = 8, 24, 38
_PR_CAP_AMBIENT, _PR_CAP_AMBIENT_RAISE = 47, 2
_CAP_NET_BIND_SERVICE, _CAP_SYS_ADMIN = 10, 21
_CAPABILITY_VERSION_3 = 0x20080522

_libc = ctypes.CDLL(None, use_errno=True)


def drop(uid: int, *, keep_net_bind_service: bool = False) -> None:
    """Irrevocably switches to this UID and GID, without capabilities and with no_new_privs. Raises OSError.

    The process must have a single thread. See capabilities(7).
    """
    capability_mask = 1 << _CAP_NET_BIND_SERVICE if keep_net_bind_service else 0
    for capability in range(int(Path("/proc/sys/kernel/cap_last_cap").read_bytes()) + 1):
        if not capability_mask >> capability & 1:
            _prctl(_PR_CAPBSET_DROP, capability)
    _prctl(_PR_SET_KEEPCAPS, 1)
    os.setgroups([])
    os.setresgid(uid, uid, uid)
    os.setresuid(uid, uid, uid)
    header = ctypes.create_string_buffer(struct.pack("Ii", _CAPABILITY_VERSION_3, 0))
    check_libc_result(
        _libc.capset(header, struct.pack("6I", capability_mask, capability_mask, capability_mask, 0, 0, 0)), "capset"
    )
    if capability_mask:
        _prctl(_PR_CAP_AMBIENT, _PR_CAP_AMBIENT_RAISE, _CAP_NET_BIND_SERVICE)
    _prctl(_PR_SET_NO_NEW_PRIVS, 1)


def can_mount() -> bool:
    """Returns whether this process has CAP_SYS_ADMIN, which mounts and namespaces need."""
    effective = Path("/proc/self/status").read_text().partition("\nCapEff:")[2].split()[0]
    return bool(int(effective, 16) >> _CAP_SYS_ADMIN & 1)


def _prctl(option: int, first: int, second: int = 0) -> None:
    check_libc_result(_libc.prctl(option, *map(ctypes.c_ulong, (first, second, 0, 0))), f"prctl {option}")


def disable_core_dumps(pid: int, *, reversibly: bool = False) -> None:
    """Keeps the memory of a process and its future children out of core dumps. Raises OSError.

    With `reversibly`, only the soft limit is lowered, so that descendants such as containers can raise it again.
    """
    if reversibly:
        resource.prlimit(pid, resource.RLIMIT_CORE, (0, resource.prlimit(pid, resource.RLIMIT_CORE)[1]))
        return
    # The kernel ignores the limit if core_pattern is a pipe; see core(5).
    with suppress(FileNotFoundError):  # a kernel without core dumps
        Path(f"/proc/{pid}/coredump_filter").write_bytes(b"0")
    resource.prlimit(pid, resource.RLIMIT_CORE, (0, 0))


def set_oom_score_adj(pid: int, value: int) -> bool:
    """Sets oom_score_adj (-1000 to 1000). Returns False if it cannot: lowering it needs CAP_SYS_RESOURCE."""
    try:
        Path(f"/proc/{pid}/oom_score_adj").write_text(str(value))
    except OSError:
        return False
    return True
