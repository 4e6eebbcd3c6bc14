"""Unmounts what skiff and its components have mounted, and nothing else."""

import subprocess
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from component_base import mount_table, subprocesses
from cri_shim.entry import shared_netns_prefix
from skiff.errors import CommandError
from skiff.node.config import settings, standard_paths
from skiff.node.config.settings import Layout
from skiff.node.host import created_resources

TIMEOUT_SECONDS = 30.0


def component_mounts(layout: Layout) -> list[str]:
    """Returns the mount points in the directories where the kubelet, CSI drivers and runtimes mount at run time."""
    directories = (
        layout.containerd_root / "tmpmounts",
        layout.shim,
        layout.builds,
        layout.run,
    )
    return [*_kubelet_mounts(layout), *_mounts_under(directories)]


def _kubelet_mounts(layout: Layout) -> list[str]:
    """Returns the mount points of the pods' volumes."""
    roots = {layout.kubelet_root}
    with suppress(CommandError):  # earlier versions accepted this flag
        custom = settings.require(layout).extra_config.get("kubelet.root-dir")
        # A link may lead to another node.
        if custom and not Path(custom).is_symlink() and not standard_paths.has_other_kubelet(Path(custom)):
            roots.add(Path(custom))
    return _mounts_under(root / name for root in roots for name in ("pods", "plugins"))


def _mounts_under(directories: Iterable[Path]) -> list[str]:
    table = mount_table.read()
    return [
        point for directory in directories for point in mount_table.mount_points_under(str(directory.resolve()), table)
    ]


def unmount_components(layout: Layout) -> None:
    """Unmounts what the kubelet, CSI drivers and container runtimes have mounted. Raises CommandError."""
    for netns in standard_paths.NETNS.glob(f"{shared_netns_prefix(str(layout.shim))}*"):
        _detach(str(netns))
        with suppress(OSError):
            netns.unlink()
    points = component_mounts(layout)
    for point in points:
        if any(other.startswith(f"{point}/") for other in points):
            # Unmounting inside a recursive bind mount would propagate to the original; see mount_namespaces(7).
            _run("mount", "--no-canonicalize", "--make-rprivate", point)
    for point in reversed(points):
        _detach(point)
    for point in reversed(component_mounts(layout)):  # these were covered by others
        _detach(point)
    if remaining := component_mounts(layout):
        raise CommandError(f"{remaining[0]} is still mounted; unmount it and run the command again")


def unmount(layout: Layout) -> None:
    """Unmounts the components' mounts, and then skiff's own. Raises CommandError if one of the former remains."""
    unmount_components(layout)
    for point in created_resources.names(layout, created_resources.MOUNT):
        table = mount_table.read()
        if point in mount_table.self_bind_mount_points(table):
            if mount_table.mount_points_under(point, table):
                continue  # the user's disks would be detached with it
            _detach(point)
        with suppress(OSError):  # a node with a full disk must stop, too
            created_resources.discard(layout, created_resources.MOUNT, point)


def _detach(point: str) -> None:
    # Neither a path lookup nor a helper program: both would wait for an unresponsive file server.
    _run("umount", "--lazy", "--no-canonicalize", "--internal-only", point)


def _run(*command: str) -> None:
    with suppress(subprocess.TimeoutExpired):
        subprocesses.run(command, check=False, capture_output=True, timeout=TIMEOUT_SECONDS)
