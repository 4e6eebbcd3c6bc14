"""Checks the host directories that the administrator has included in a schedule, and opens them for a backup.

Ordinary users or pods may own their parents. So a path is resolved once, when it is included, and is later opened
without following links. Functions raise CommandError or OSError.
"""

import hashlib
import os
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path

import msgspec
from msgspec.structs import replace

from apimachinery import Obj
from component_base import mount_table, mounting
from component_base.safe_paths import is_mount_point, pinned_directory
from component_base.suggested_commands import shell_command
from contracts.backup_manifests import Manifest, ManifestVolume
from contracts.storage_operations import HostPath
from skiff.backup import coverage, exclusions
from skiff.errors import CommandError
from skiff.node.config.settings import Layout
from skiff.node.host import storage_checks
from skiff.operations import file_move_journal
from skiff.repository import file_destination
from skiff.repository.saved_objects import SavedObject

_MOUNT_POINTS = "host-paths"
_SHARES = {"nfs", "nfs4", "cifs", "smb3", "ceph", "fuse.ceph-fuse", "fuse.glusterfs", "fuse.sshfs", "fuse.rclone"}
#: How many Linux follows in one path.
_MAX_SYMLINKS = 40


class Directory(msgspec.Struct, frozen=True):
    """An included directory, and what is left out of it; see `exclusions`."""

    location: HostPath
    excluded: tuple[str, ...] = ()

    @property
    def name(self) -> str:
        return volume_name(self.location)

    def describe(self) -> ManifestVolume:
        return ManifestVolume(name=self.name, node=self.location.node, hostPath=self.location)

    def is_reached_by(self, mount: coverage.Mount) -> bool:
        """Returns whether a pod on its node has a part of it that is not excluded."""
        for root in {self.location.path, self.location.real} if mount.host_path else ():
            is_excluded = any(coverage.contains(f"{root}/{path}", mount.host_path) for path in self.excluded)
            if coverage.contains(mount.host_path, root) or (
                coverage.contains(root, mount.host_path) and not is_excluded
            ):
                return True
        return False

    def contains(self, path: str) -> bool:
        """Returns whether a normalized path is in it, and not excluded."""
        return self.location.contains(path) and self.is_reached_by(coverage.Mount("", True, path))

    def is_needed_by(self, mount: coverage.Mount) -> bool:
        """Returns whether a pod must be stopped for its restore. One that only reads a parent directory need not."""
        return self.is_reached_by(mount) and (mount.is_writable or self.location.contains(mount.host_path))


def volume_name(location: HostPath) -> str:
    """Returns what stands for the name of a PersistentVolume in snapshots and manifests."""
    return f"host-{hashlib.sha256(str(location).encode()).hexdigest()[:32]}"


def parse(text: str, default_node: str) -> HostPath:
    """Parses [NODE:]DIRECTORY. Only a directory without a node may be relative."""
    node, separator, path = text.partition(":")
    if not separator or "/" in node:
        node, path = default_node, text and os.path.abspath(text)
    if not (node and path.startswith("/") and path.strip("/") and path.isprintable()):
        raise CommandError(f"{text!r} is not a directory of a host; pass DIRECTORY or NODE:/DIRECTORY")
    return HostPath(node=node, path=os.path.normpath(path).replace("//", "/"))


def included(entries: Sequence[HostPath]) -> list[Directory]:
    """Returns a schedule's directories. Each leaves out the other entries inside it, so nothing is stored twice."""
    directories = []
    for entry in (entry for entry in entries if not entry.exclude):
        others = (other for other in entries if other.node == entry.node and other.path != entry.path)
        inner = [
            path.removeprefix(f"{root}/")
            for other in others
            for root, path in {(entry.path, other.path), (entry.real, other.real)}
            if path.startswith(f"{root}/")
        ]
        try:
            directories.append(Directory(entry, exclusions.normalize(inner)))
        except ValueError as error:
            raise CommandError(f"{entry}: {error}") from error
    return directories


def written_by(directories: Iterable[Directory], volumes: Mapping[str, Obj], pod: Obj) -> set[str]:
    """Returns NODE:DIRECTORY of those to which a pod on their node can write. `volumes` is from `coverage.by_claim`."""
    mounts = [m for m in coverage.mounts(pod["metadata"]["namespace"], pod["spec"], volumes) if m.is_writable]
    return {str(directory.location) for directory in directories if any(map(directory.is_reached_by, mounts))}


def behind_links(directories: Sequence[Directory], volumes: Mapping[str, Obj], pods: Iterable[Obj]) -> Iterator[str]:
    """Names the volumes of this host's pods that seem to be included, but of which only a symbolic link is."""
    mounts = (mount for pod in pods for mount in coverage.mounts(pod["metadata"]["namespace"], pod["spec"], volumes))
    for path in sorted({os.path.normpath(mount.source) for mount in mounts if mount.is_writable and mount.source}):
        # Other paths are not resolved, since an unresponsive mount would block.
        if any(directory.contains(path) for directory in directories):
            real, label = os.path.realpath(path), f"{directories[0].location.node}:{path}"
            if not (coverage.is_system_path(real) or any(d.location.contains(real) for d in directories)):
                command = shell_command("skiff backup schedule set --include-path", label)
                yield f"{label} is not backed up, since it leads to {real!r}; run `{command}`, or use --exclude-path"


def in_backup(entries: Iterable[ManifestVolume]) -> list[Directory]:
    return [Directory(entry.hostPath, entry.excluded) for entry in entries if entry.hostPath]


def used_by(
    manifest: Manifest, stored: Sequence[SavedObject], workloads: Sequence[SavedObject], volumes: Mapping[str, Obj]
) -> tuple[list[ManifestVolume], list[str]]:
    """Returns a backup's directories to which a namespace wrote, and the names of its other writable `coverage.mounts`.

    `stored` has its pods. A workload that had none may use any node. `volumes` is from `coverage.by_claim`.
    """
    pods = [saved for saved in stored if saved.resource == "pods" and saved.body["spec"].get("nodeName")]
    places = [
        (saved.namespace, (saved.pod_spec or {}).get("nodeName", ""), mount)
        for saved in (*pods, *workloads)
        for mount in coverage.mounts(saved.namespace, saved.pod_spec or {}, volumes)
        if mount.is_writable
    ]
    located = {mount.host_path for _, node, mount in places if node}
    directories, used, unsaved = in_backup(manifest.volumes), set[str](), set[str]()
    for namespace, node, mount in places:
        if mount.host_path and not node and mount.host_path in located:
            continue
        reached = [d for d in directories if node in ("", d.location.node) and d.is_reached_by(mount)]
        used.update(directory.name for directory in reached)
        if not any(directory.location.contains(mount.host_path) for directory in reached):
            place = mount.host_path and f"{node or manifest.nodes[0].name}:{mount.host_path}"
            unsaved.add(mount.claim or place or f"{namespace}/{mount.volume}")
    return [entry for entry in manifest.volumes if entry.name in used], sorted(unsaved)


def check_allowed(layout: Layout, path: Path) -> None:
    """Rejects the real paths that skiff must neither back up nor replace."""
    if coverage.is_system_path(str(path)):
        raise CommandError(f"{path} is a system directory; pass the directory that has an application's data")
    for own in map(Path.resolve, (layout.state, layout.run, storage_checks.volumes_directory(layout))):
        if own.is_relative_to(path) or path.is_relative_to(own):
            raise CommandError(f"{path} overlaps skiff's own directory {own}")


def resolve(layout: Layout, directory: Directory) -> HostPath:
    """Returns a directory of this host with its real path and its mounts. Fails unless it can be backed up."""
    location = directory.location
    real = Path(os.path.realpath(location.path))
    mounts = file_destination.require_mounts(Path(location.path), frozenset(location.mounts))
    check_allowed(layout, real)
    if not real.is_dir():
        reason = "is not a directory; pass the directory that has it" if real.exists() else "does not exist"
        raise CommandError(f"{location.path} {reason}")
    if inner := submounts(real, directory.excluded):
        raise CommandError(f"{inner[0]} is another filesystem; pass --include-path or --exclude-path for it, too")
    return replace(location, realPath="" if str(real) == location.path else str(real), mounts=tuple(sorted(mounts)))


def is_on_share(path: str) -> bool:
    """Returns whether a path of this host exists on a network filesystem."""
    return os.path.exists(path) and mount_table.filesystem_type(os.path.realpath(path), mount_table.read()) in _SHARES


def leads_to_share(path: str) -> bool:
    """Like `is_on_share`, without touching the share, which may hang.

    An automount that is not mounted counts. So does a disk inside a share, since its links cannot be read.
    """
    table, resolved, names, links = mount_table.read(), "/", path.split("/"), 0
    while names and links <= _MAX_SYMLINKS:
        name = names.pop(0)
        current = os.path.normpath(os.path.join(resolved, name))
        if name == ".." and _may_hang(current, table):  # `resolved` may be a link, with another parent
            return True
        if _may_hang(current, table) or not os.path.islink(current):
            resolved = current
            continue
        names = os.path.join(resolved, os.readlink(current)).split("/") + names
        resolved, links = "/", links + 1
    return _may_hang(resolved, table)


def _may_hang(path: str, table: str) -> bool:
    """Returns whether looking up a path without links would pass through a share, or start an automount."""
    own, *above = (mount_table.filesystem_type(str(each), table) for each in (path, *Path(path).parents))
    return own == "autofs" or any(kind in _SHARES for kind in (own, *above))


def submounts(directory: Path, excluded: Sequence[str]) -> list[str]:
    """Returns the mount points below a real path, except those in its `excluded` directories."""
    points = mount_table.mount_points_under(str(directory), mount_table.read())
    return [point for point in points if not any(coverage.contains(f"{directory}/{path}", point) for path in excluded)]


@contextmanager
def mounted(layout: Layout, directory: Directory) -> Iterator[Path]:
    """Yields a read-only bind mount of a directory, which has its `name`. Needs the node's backup lock."""
    location = directory.location
    file_move_journal.check_finished(layout)  # half of a restore must not pass for a good backup
    try:
        if (real := resolve(layout, directory).real) != location.real:
            raise CommandError(f"it now leads to {real}")
    except CommandError as error:
        command = shell_command("skiff backup schedule set --include-path", location)
        raise CommandError(f"{error}. If it has moved for good, run `{command}`") from error
    with (
        pinned_directory("/", Path(location.real).parts[1:]) as source,
        bind_mount(layout, source, directory.name, read_only=True) as point,
    ):
        yield point


@contextmanager
def bind_mount(layout: Layout, source: Path, name: str, *, read_only: bool) -> Iterator[Path]:
    """Gives a pinned directory a real path that no other user can redirect. Needs the node's backup lock."""
    point = layout.run / _MOUNT_POINTS / name
    point.parent.mkdir(0o700, exist_ok=True)
    point.mkdir(exist_ok=True)
    mounting.mount(str(source), str(point), "", mounting.MS_BIND)
    try:
        mounting.restrict_tree(str(point.resolve()), read_only=read_only)
        yield point
        if not is_mount_point(point):  # it would have been stored as empty
            raise CommandError(f"the node was stopped while {source.resolve()} was in use")
    finally:
        _release(point)


def _release(point: Path) -> None:
    mounting.unmount(str(point))
    # This never enters a mount. It also detaches it in the mount namespaces that were created meanwhile.
    file_move_journal.remove(point)


def unmount_leftovers(layout: Layout) -> None:
    """Releases the disks that a killed backup or restore has kept busy. Needs the node's backup lock."""
    for point in (layout.run / _MOUNT_POINTS).glob("*"):
        _release(point)
