"""Deletes a node's files without crossing into filesystems that the host's owner has mounted."""

import contextlib
import os
from pathlib import Path

from component_base import mount_table
from component_base.shared_trees import remove_tree
from kubeclient.agreements.node_folders import VOLUME_NAME
from skiff.cluster.config.settings import Layout, SettingsError
from skiff.cluster.host import record, storage


def remove(layout: Layout) -> list[Path]:
    """Deletes the node's files. Returns the mount points it left.

    Raises SettingsError if something cannot be deleted; the node state then stays, so the deletion can be repeated.
    """
    for link in layout.log_links:
        if link.is_symlink() and os.readlink(link) == f"{layout.logs.name}/{link.name}":
            link.unlink()
    points = {Path(point) for point in mount_table.storage_points(mount_table.read())}
    kept: list[Path] = []
    for directory, patterns in _own_entries(layout).items():
        for pattern in patterns:
            for entry in list(directory.glob(pattern)):
                # Other names are the owner's, or local-path-provisioner's on a disk that k3s has used.
                if pattern != "pvc-*" or VOLUME_NAME.fullmatch(entry.name):
                    kept += _remove(entry, points)
    for part in (*layout.parts, layout.node_state):
        kept += _remove(part, points)
    return sorted(set(kept))


def _own_entries(layout: Layout) -> dict[Path, tuple[str, ...]]:
    """Returns skiff's entries in the directories that may be a disk of their own, which may hold other data, too."""
    entries: dict[Path, tuple[str, ...]] = {
        layout.etcd: storage.DATASTORE_ENTRIES,
        layout.containerd_root: ("io.containerd.*", "tmpmounts"),
        layout.kubelet: (
            "pods",
            "plugins",
            "plugins_registry",
            "image_manager",
            "device-plugins",
            "pod-resources",
            "pki",
            "cni",
        ),
        layout.pki: ("*.crt", "*.key", "*.pub", "encryption.*", "etcd", "outside-etcd"),
        layout.logs: ("pods", "containers", "kube_proxy.log"),
    }
    with contextlib.suppress(SettingsError):
        volumes = storage.volumes_directory(layout)
        is_shared_with_copy = str(volumes.resolve()) in record.of_other_nodes(layout, record.VOLUMES)
        if not (is_shared_with_copy or storage.other_hosts(volumes)):
            entries[volumes] = ("pvc-*", ".skiff-*", ".claims", ".trash", ".incoming")
    return entries


def _remove(path: Path, mount_points: set[Path]) -> list[Path]:
    """Deletes a tree except for the mount points in it, which are returned. Symbolic links are not followed."""
    path = path.parent.resolve() / path.name
    if path in mount_points:
        return [path]
    # A bind mount onto itself, as ours is if its record was lost, shows no other data; remove_tree would skip it.
    is_self_bind = str(path) in mount_table.self_binds(mount_table.read())
    if is_self_bind or any(point.is_relative_to(path) for point in mount_points):
        return [kept for entry in list(path.iterdir()) for kept in _remove(entry, mount_points)]
    if path.is_symlink() or not path.is_dir():
        path.unlink(missing_ok=True)
        return []
    remove_tree(path)
    if path.exists() and any(path.iterdir()):
        raise SettingsError(f"could not delete {path}; check for immutable files or a read-only disk, and try again")
    return []
