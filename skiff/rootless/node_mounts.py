"""Which of the host's files a rootless node sees, and the mounts that give it its own."""

import os
from pathlib import Path

from component_base import mount_table
from component_base.mounting import MS_BIND, MS_REC, MS_SHARED, mount
from skiff.rootless import cgroups

#: RootlessKit replaces each of these by a tmpfs with links to the host's entries.
COPIED_UP = ("/etc", "/run", "/var/lib", "/var/cache")
#: Files of the host's own cluster, container engines and init system, which the node must not see.
HIDDEN = (
    *(f"/etc/{name}" for name in ("skiff", "cni", "kubernetes", "crictl.yaml", "systemd")),
    *(f"/var/lib/{name}" for name in ("skiff", "cni", "kubelet", "containerd", "containers", "rancher")),
    "/var/cache/containers",
)
#: The entries of /run that stay visible, because they hold users' files.
SHARED_RUN = ("/run/media", "/run/user")
#: The subdirectories of the node's state that are kept in the cache.
CACHED = ("containerd", "builds", "code-cache")
STATE = Path("/var/lib/skiff")


def is_host_path_visible(path: Path) -> bool:
    """Returns whether a resolved path means the same file on the host and on a rootless node."""
    if any(map(path.is_relative_to, SHARED_RUN)):
        return True
    return not any(map(path.is_relative_to, (*HIDDEN, "/run", "/var/log")))


def _bind(source: Path, target: Path) -> None:
    source.mkdir(0o700, parents=True, exist_ok=True)
    target.mkdir(exist_ok=True)
    mount(str(source), str(target), "", MS_BIND)


def _mount_files(state: Path, logs: Path, cache: Path) -> None:
    for directory in COPIED_UP:
        os.chmod(directory, 0o755)
        for entry in Path(directory).iterdir():
            if entry.is_symlink() and not is_host_path_visible(entry):
                entry.unlink()
    _bind(state, STATE)
    for name in CACHED:
        _bind(cache / name, STATE / name)
    _bind(logs, Path("/var/log"))


def _mount_v1_cgroups() -> None:
    """Mounts the hierarchies again, so that their roots are those of the cgroup namespace."""
    table = mount_table.read()
    points = cgroups.v1_hierarchies()
    aliases = {path: path.readlink() for path in cgroups.MOUNT.iterdir() if path.is_symlink()}  # cpu -> cpu,cpuacct
    mount("tmpfs", str(cgroups.MOUNT), "tmpfs", data="mode=755")
    for point in points:
        point.mkdir()
        options = mount_table.file_system_options(str(point), table)
        permitted = [option for option in options if not option.startswith("release_agent=")]
        mount("cgroup", str(point), "cgroup", data=",".join(permitted))
    for alias, target in aliases.items():
        alias.symlink_to(target)


def _check_v2_controllers() -> None:
    enabled = (cgroups.MOUNT / "cgroup.subtree_control").read_text().split()
    if not os.access(cgroups.MOUNT, os.W_OK) or not set(cgroups.CONTROLLERS) <= set(enabled):
        raise OSError(f"the cgroup controllers {', '.join(cgroups.CONTROLLERS)} were not all delegated")


def prepare(state: Path, logs: Path, cache: Path) -> None:
    """Mounts the node's directories and cgroups in the namespaces of this process. Raises OSError."""
    _mount_files(state, logs, cache)
    if cgroups.is_v2():
        _check_v2_controllers()
    else:
        _mount_v1_cgroups()
    mount("", "/", "", MS_REC | MS_SHARED)
