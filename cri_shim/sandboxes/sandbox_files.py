"""A sandbox's files on the host: the hostname, hosts and resolv.conf of its containers, and its shared memory."""

import os
from contextlib import suppress
from pathlib import Path

from component_base.mounting import MS_NODEV, MS_NOEXEC, MS_NOSUID, mount, unmount
from component_base.safe_paths import remove_tree
from cri_shim.oci.oci_spec import BindMount
from cri_shim.settings import ShimSettings
from skiff_pb.cri import runtime_pb2 as cri

#: In bytes, as other runtimes have it.
SHM_SIZE = 64 << 20
#: More than an ordinary hostname or resolv.conf takes on any filesystem.
ORDINARY_FILE_BYTES = 64 << 10


def render_resolv_conf(config: cri.DNSConfig) -> str | None:
    """Returns the resolv.conf for the pod's DNS settings; None if it uses the host's."""
    lines = []
    if config.searches:
        lines.append(f"search {' '.join(config.searches)}")
    lines += [f"nameserver {server}" for server in config.servers]
    if config.options:
        lines.append(f"options {' '.join(config.options)}")
    return "\n".join(lines) + "\n" if lines else None


def prepare_sandbox_files(settings: ShimSettings, sandbox_id: str, config: cri.PodSandboxConfig) -> None:
    root = settings.sandbox_root(sandbox_id)
    os.makedirs(root, mode=0o700, exist_ok=True)
    for name, text in (
        ("hostname", f"{config.hostname or os.uname().nodename}\n"),
        ("hosts", _read_host_file("/etc/hosts")),
        ("resolv.conf", render_resolv_conf(config.dns_config) or _read_host_file("/etc/resolv.conf")),
    ):
        Path(root, name).write_text(text, "utf-8")
        Path(root, name).chmod(0o644)
    if config.linux.security_context.namespace_options.ipc != cri.NODE:
        shm = _shm_path(settings, sandbox_id)
        if not os.path.ismount(shm):
            os.makedirs(shm, exist_ok=True)
            mount("shm", shm, "tmpfs", MS_NOEXEC | MS_NOSUID | MS_NODEV, f"mode=1777,size={SHM_SIZE}")


def excess_bytes(settings: ShimSettings, sandbox_id: str) -> int:
    """Returns the disk space that a pod has taken by enlarging its hostname and resolv.conf.

    The kubelet mounts and measures an /etc/hosts of its own.
    """
    total = 0
    for name in ("hostname", "resolv.conf"):
        with suppress(FileNotFoundError):
            total += max(0, Path(settings.sandbox_root(sandbox_id), name).stat().st_blocks * 512 - ORDINARY_FILE_BYTES)
    return total


def release_sandbox_mounts(settings: ShimSettings, sandbox_id: str) -> None:
    """Unmounts everything in a stopped pod sandbox's state directory.

    Files such as resolv.conf stay until the sandbox is removed.
    """
    state = settings.sandbox_state(sandbox_id)
    if os.path.isdir(state):
        for name in os.listdir(state):
            unmount(os.path.join(state, name))
    remove_tree(settings.sandbox_state(sandbox_id))


def remove(settings: ShimSettings, sandbox_id: str) -> None:
    release_sandbox_mounts(settings, sandbox_id)
    remove_tree(settings.sandbox_root(sandbox_id))


def bind_mounts(
    settings: ShimSettings, sandbox_id: str, config: cri.PodSandboxConfig, *, readonly: bool
) -> list[BindMount]:
    """Returns the mounts that the shim adds to each container of the sandbox."""
    root = settings.sandbox_root(sandbox_id)
    mounts = [
        BindMount(os.path.join(root, name), f"/etc/{name}", readonly) for name in ("hostname", "hosts", "resolv.conf")
    ]
    host_ipc = config.linux.security_context.namespace_options.ipc == cri.NODE
    mounts.append(BindMount("/dev/shm" if host_ipc else _shm_path(settings, sandbox_id), "/dev/shm"))
    return mounts


def _shm_path(settings: ShimSettings, sandbox_id: str) -> str:
    return os.path.join(settings.sandbox_state(sandbox_id), "shm")


def _read_host_file(path: str) -> str:
    try:
        return Path(path).read_text("utf-8", "replace")
    except FileNotFoundError:
        return ""
