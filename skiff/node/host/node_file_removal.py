"""Deletes a node's files without crossing into filesystems that the host's owner has mounted."""

import contextlib
import os
from pathlib import Path
from urllib.parse import quote, unquote

from component_base import mount_table
from component_base.safe_paths import remove_tree
from contracts.local_path_volumes import VOLUME_NAME
from skiff.errors import CommandError
from skiff.node.config import node_state
from skiff.node.config.settings import Layout
from skiff.node.host import created_resources, directories, standard_files, storage_checks


def record_preexisting(layout: Layout) -> None:
    """Records the user's files under names like `log` or `builds` before a node is created, so that deletion keeps
    them.
    """
    if layout.settings.exists() or directories.has_leftovers(layout) or node_state.load(layout).stage != "new":
        return
    if created_resources.names(layout, created_resources.NODE):  # these are the remains of a damaged node
        return
    entries = {entry for owned_path in layout.owned_paths for entry in owned_path.glob("*")}
    entries -= {layout.run / "backup.lock", layout.pki / "outside-etcd"}  # commands create these first
    if names := [quote(os.fsencode(entry.relative_to(layout.state))) for entry in entries]:
        created_resources.add(layout, created_resources.PREEXISTING, *names)


def _preexisting(layout: Layout) -> set[Path]:
    names = created_resources.names(layout, created_resources.PREEXISTING)
    paths = (layout.state / unquote(name, errors="surrogateescape") for name in names)
    return {path.parent.resolve() / path.name for path in paths if os.path.lexists(path)}


def keeps_volumes(layout: Layout) -> bool:
    """Returns whether the volumes outlive this node, because another host or a copy of the node may use them."""
    volumes = storage_checks.volumes_directory(layout)
    return _shares_volumes(layout) and (volumes != layout.default_volumes or _is_on_own_disk(layout))


def _is_on_own_disk(layout: Layout) -> bool:
    """Returns whether deleting the kubelet's directory stops short of the default volumes directory."""
    mount_points = mount_table.storage_mount_points(mount_table.read())
    return any(
        path.is_symlink() or str(path.resolve()) in mount_points for path in (layout.kubelet, layout.default_volumes)
    )


def _shares_volumes(layout: Layout) -> bool:
    volumes = storage_checks.volumes_directory(layout)
    try:
        is_shared_with_copy = str(volumes.resolve()) in created_resources.names_owned_by_other_nodes(
            layout, created_resources.VOLUMES
        )
    except CommandError:
        return True
    return is_shared_with_copy or bool(storage_checks.other_hosts(volumes))


def remove(layout: Layout) -> list[Path]:
    """Deletes the node's files. Returns the mount points it left.

    Raises CommandError if something cannot be deleted; the node state then stays, so the deletion can be repeated.
    """
    for link in layout.log_links:
        if link.is_symlink() and os.readlink(link) == f"{layout.logs.name}/{link.name}":
            link.unlink()
    mount_points = {Path(point) for point in mount_table.storage_mount_points(mount_table.read())}
    protected = {*mount_points, *standard_files.foreign_kubelet_entries(layout)}
    with contextlib.suppress(CommandError):  # a node with a damaged record can be deleted, too
        protected |= _preexisting(layout)
    retained: list[Path] = []
    for directory, patterns in _own_entries(layout).items():
        for pattern in patterns:
            for entry in list(directory.glob(pattern)):
                # Other names are the owner's, or local-path-provisioner's on a disk that k3s has used.
                if pattern != "pvc-*" or VOLUME_NAME.fullmatch(entry.name):
                    retained += _remove(entry, protected)
    for owned_path in (*layout.owned_paths, layout.node_state):
        retained += _remove(owned_path, protected)
    return sorted(set(retained) & mount_points)


def _own_entries(layout: Layout) -> dict[Path, tuple[str, ...]]:
    """Returns skiff's entries in the directories that may be a disk of their own, which may hold other data, too."""
    entries: dict[Path, tuple[str, ...]] = {
        layout.etcd: storage_checks.DATASTORE_ENTRIES,
        layout.containerd_root: ("io.containerd.*", "tmpmounts"),
        layout.linked_kubelet_root: standard_files.KUBELET_ENTRIES,
        layout.kubelet: (*standard_files.KUBELET_ENTRIES, "pki", layout.linked_kubelet_root.name),
        layout.pki: ("*.crt", "*.key", "*.pub", "encryption.*", "etcd", "outside-etcd"),
        layout.logs: ("pods", "containers", "kube_proxy.log", "ingress/access*.log"),
    }
    if not _shares_volumes(layout):
        entries[storage_checks.volumes_directory(layout)] = ("pvc-*", ".skiff-*", ".claims", ".trash", ".incoming")
    return entries


def _remove(path: Path, protected: set[Path]) -> list[Path]:
    """Deletes a tree except for the protected paths in it, which are returned. Symbolic links are not followed."""
    path = path.parent.resolve() / path.name
    if path in protected:
        return [path]
    # A bind mount onto itself, as ours is if its record was lost, shows no other data; remove_tree would skip it.
    is_self_bind = str(path) in mount_table.self_bind_mount_points(mount_table.read())
    if is_self_bind or any(point.is_relative_to(path) for point in protected):
        return [kept for entry in list(path.iterdir()) for kept in _remove(entry, protected)]
    if path.is_symlink() or not path.is_dir():
        path.unlink(missing_ok=True)
        return []
    remove_tree(path)
    if path.exists() and any(path.iterdir()):
        raise CommandError(f"could not delete {path}; check for immutable files or a read-only disk, and try again")
    return []
