"""Brings the data of `standard` volumes into place: from a repository, or from their previous directory."""

import os
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from component_base import mount_table
from component_base.clock import SystemClock
from component_base.durability import make_directories, sync_filesystem
from kubelet.volumes.local_path_store import REPLACED, ClaimRecord, LocalPathVolumeStore
from skiff.backup import file_move_journal
from skiff.backup.catalog import NodeBackup
from skiff.backup.file_move_journal import Move
from skiff.backup.restic import Restic
from skiff.errors import CommandError
from skiff.node.config import settings
from skiff.node.config.settings import Layout
from skiff.node.host import created_resources, storage_checks

#: Inside the volumes directory, so that a complete volume appears by a rename.
STAGING = ".incoming"
_IGNORED = "lost+found", STAGING, storage_checks.VOLUMES_MARKER


def make_private(directory: Path) -> None:
    """Creates a volumes directory that only root can enter: the volumes in it are writable for all users."""
    make_directories(directory)
    directory.chmod(0o700)


def check_dedicated_volumes_dir(directory: Path) -> None:
    """Raises CommandError if a directory holds more than skiff's volumes: it is made private, and later emptied."""
    is_ours = any((directory / name).exists() for name in (storage_checks.VOLUMES_MARKER, ".claims"))
    for path in directory.glob("*"):
        if path.name not in (*_IGNORED, ".claims", ".trash") and not (is_ours and path.name.startswith("pvc-")):
            raise CommandError(f"--volumes-dir: {directory} has other files ({path.name}); use a new subdirectory")


@contextmanager
def staging_directory(directory: Path, layout: Layout) -> Iterator[Path]:
    """Yields an empty directory in the volumes directory, and removes it unless a journal still needs it."""
    staging = directory / STAGING
    make_private(directory)
    file_move_journal.remove(staging)
    staging.mkdir()
    try:
        yield staging
    finally:
        if file_move_journal.pending(layout) is None:
            file_move_journal.remove(staging)


def download(restic: Restic, backup: NodeBackup, names: Sequence[str], staging: Path) -> list[Move]:
    """Downloads the volumes `names` from a restic backup into `staging`.

    Returns the (source, target) file moves that put the volumes' current data in the trash directory and the downloaded
    data in its place.
    """
    volumes = LocalPathVolumeStore(staging.parent)
    moves = list[Move]()
    if not names:
        return moves
    reject_mount_points([volumes.directory / name for name in names])
    restic.restore(backup.volumes_snapshot, names, staging)
    for name in names:
        target = volumes.directory / name
        if os.path.lexists(target):
            moves.append((target, volumes.trash_path(name, REPLACED, SystemClock().now())))
        else:
            namespace, _, claim = backup.volumes[name].partition("/")
            volumes.record_claim(name, ClaimRecord(namespace, claim))
        moves.append((staging / name, target))
    sync_filesystem(staging)
    return moves


def check_new_directory(old: Path, new: Path, layout: Layout) -> None:
    """Raises CommandError unless `new` can become the volumes directory in place of `old`."""
    real = new.resolve()
    if real.is_relative_to(old.resolve()):
        raise CommandError(f"{new} is inside the current volumes directory")
    if new != layout.default_volumes and real.is_relative_to(layout.state.resolve()):
        raise CommandError(f"{new} is inside the state directory; choose a directory outside of it")
    if new.exists() and not new.is_dir():
        raise CommandError(f"{new} is not a directory")
    for path in new.glob("*"):
        if path.name not in _IGNORED and not _is_forwarding_link(path):
            raise CommandError(f"{new} is not empty ({path.name}); choose an empty or new directory")
    storage_checks.check_not_shared(new)
    reject_mount_points(_contents(old))


def check_resumable(new: Path, layout: Layout) -> None:
    """Raises CommandError if the target of an interrupted move is gone, since resuming deletes the sources."""
    # The staging directory is removed only after the settings name the new directory and its disk is recorded.
    is_recorded = (
        str(new.resolve()) in created_resources.names(layout, created_resources.VOLUMES)
        or not settings.require(layout).pods
    )
    if not ((new / STAGING).is_dir() or (is_recorded and storage_checks.volumes_directory(layout) == new)):
        raise CommandError(f"the data already moved to {new} are missing; mount its disk and run this again")


def relocate(old: Path, staging: Path, report: Callable[[str], None]) -> list[Move]:
    """Returns the moves that relocate all volumes. The node must be stopped.

    Data for another filesystem are copied here, before the journal begins, so that a full disk changes nothing.
    Links remain at the old paths, which PersistentVolumes still name.
    """
    new = staging.parent
    moves = list[Move]()
    for link in filter(_is_forwarding_link, new.glob("*")):
        link.unlink()
    for source in _contents(old):
        target = new / source.name
        if source.lstat().st_dev != new.stat().st_dev:
            report(f"copying {source.name}")
            file_move_journal.copy(source, staging / source.name)
            moves.append((staging / source.name, target))
        moves.append((source, target))  # only removes the source if the copy is in place
        if not source.name.startswith("."):
            link = staging / f"link-{source.name}"
            link.symlink_to(target)
            moves.append((link, source))
    return moves


def _contents(directory: Path) -> list[Path]:
    volumes = LocalPathVolumeStore(directory)
    paths = [*(directory / name for name in volumes.names()), volumes.claims, volumes.trash]
    return [path for path in paths if path.exists()]


def _is_forwarding_link(path: Path) -> bool:
    return path.is_symlink() and path.name.startswith("pvc-") and path.readlink().name == path.name


def reject_mount_points(paths: Sequence[Path]) -> None:
    """Raises CommandError if a filesystem is mounted at or below one of the paths."""
    table = mount_table.read()
    for path in paths:
        real = os.path.realpath(path)
        for mount_point in mount_table.mount_points_under(os.path.dirname(real), table):
            if Path(mount_point).is_relative_to(real):
                raise CommandError(f"{mount_point} is a mount point, which cannot be moved; unmount it first")
