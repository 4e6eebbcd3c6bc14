"""Brings the data of `standard` volumes into place: from a repository, or from their previous directory."""

import os
import secrets
import shutil
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path

import msgspec
from msgspec.structs import replace

from component_base import mount_table
from component_base.clock import SystemClock
from component_base.durability import make_directories, rename, write_private
from contracts.backup_manifests import is_held_after_restore
from contracts.volume_records import Branch, DiskState
from kubelet.volumes.local_path_store import (
    COPIES,
    DELETED,
    DIVERGED,
    POOL,
    REPLACED,
    ClaimRecord,
    LocalPathVolumeStore,
)
from kubelet.volumes.volume_copies import VolumeCopies
from skiff.backup import exclusions
from skiff.backup.capture import changes
from skiff.backup.capture.changes import SCRATCH
from skiff.backup.capture.scan import CaptureError
from skiff.errors import CommandError
from skiff.node.config import settings
from skiff.node.config.settings import Layout
from skiff.node.host import created_resources, storage_checks
from skiff.node.sandbox import volume_access
from skiff.node.sandbox.volume_access import Confinement
from skiff.operations import file_move_journal
from skiff.operations.file_move_journal import Move
from skiff.repository.catalog import Consistency, NodeBackup, VolumeBackup
from skiff.repository.disk_reserve import NoSpaceError
from skiff.repository.restic import Restic, ResticError
from skiff.repository.restic_output import describe_unreadable
from skiff.sized_volumes import xfs
from skiff.sized_volumes.pool import Pool

#: Inside the volumes directory, so that a complete volume appears by a rename.
STAGING = ".incoming"
MIN_SPARSE_BYTES = 1 << 20
_IGNORED = "lost+found", STAGING, SCRATCH, POOL, storage_checks.VOLUMES_MARKER


def make_private(directory: Path) -> None:
    """Creates a volumes directory that only root can enter: the volumes in it are writable for all users."""
    make_directories(directory)
    directory.chmod(0o700)


def check_dedicated_volumes_dir(directory: Path) -> None:
    """Raises CommandError if a directory holds more than skiff's volumes: it is made private, and later emptied."""
    is_ours = any((directory / name).exists() for name in (storage_checks.VOLUMES_MARKER, ".claims"))
    for path in directory.glob("*"):
        if path.name not in (*_IGNORED, ".claims", ".trash", COPIES) and not (is_ours and path.name.startswith("pvc-")):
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


def new_repair_id(consistency: Consistency) -> str:
    """Returns the ID of the hold that a volume from such a backup gets, or "" for none; see `volume_records.Repair`."""
    return secrets.token_hex(4) if is_held_after_restore(consistency) else ""


def download(restic: Restic, volume: VolumeBackup, name: str, staging: Path) -> str:
    """Downloads a volume into `staging`. Raises CommandError or OSError, and then leaves nothing there.

    Returns what the download lacks. An incomplete one never replaces existing data.
    """
    copies = VolumeCopies(LocalPathVolumeStore(staging.parent), name)
    reject_mount_points([copies.live])
    copies.state()  # if it is damaged, `plan_moves` would fail only once the node has stopped
    try:
        unreadable = extract(restic, volume, name, staging, shutil.disk_usage(staging).free)
        if unreadable and os.path.lexists(copies.live):
            raise CommandError(f"its present data stay, since {describe_unreadable(unreadable)}")
    except (CommandError, OSError):
        file_move_journal.remove(staging / name)
        raise
    return describe_unreadable(unreadable) if unreadable else ""


def plan_moves(
    backup: NodeBackup,
    name: str,
    staging: Path,
    keeps_record: bool = False,
    branch: Branch | None = None,
    proof: str = "",
) -> list[Move]:
    """Returns the moves that put a volume's current data in the trash and its download in their place. Raises OSError.

    They fit the disk as it is now, so a running kubelet must not get the time to change the volume.
    `keeps_record` says that its PersistentVolume is not restored, so its generation must not go back.
    `branch` is the one that the volume begins with these data. With a `proof`, this node takes it over from another.
    """
    volumes = LocalPathVolumeStore(staging.parent)
    target = volumes.directory / name
    moves = [(staging / name, target)]
    repair_id = new_repair_id(backup.volume(name).consistency)
    if os.path.lexists(target):
        moves.insert(0, (target, volumes.trash_path(name, DIVERGED if repair_id else REPLACED, SystemClock().now())))
    elif not volumes.claim(name).name:
        namespace, _, claim = backup.volumes[name].partition("/")
        volumes.record_claim(name, ClaimRecord(namespace, claim))
    # The state changes while there are no data, so that a running kubelet never finds held data without their mark.
    copies = VolumeCopies(volumes, name)
    state = _restored_state(copies, backup, keeps_record, proof)
    moves[-1:-1] = _stage_state(copies, replace(state, repairId=repair_id, branch=branch), staging)
    return moves


def keep_excluded(store: LocalPathVolumeStore, name: str, restored: Path, excluded: Sequence[str]) -> None:
    """Calls `exclusions.keep` with a volume's live copy, or else with the deleted one in the trash, if any."""
    deleted = [entry.path for entry in store.recoverable() if (entry.volume, entry.reason) == (name, DELETED)]
    present = next(filter(store.has_data, (store.directory / name, *deleted[-1:])), None)
    if present is None or not excluded:
        return
    with ExitStack() as stack:
        if (image := store.image_of(present)) and present == store.directory / name:
            present = stack.enter_context(Pool(store).files(name))
        elif image:
            present = stack.enter_context(Pool(store).work_directory()) / name
            xfs.mount(image, present, read_only=True)
        exclusions.keep(present, restored, excluded, changes.SpaceBudget(store.directory).remaining)


def _restored_state(copies: VolumeCopies, backup: NodeBackup, keeps_record: bool, proof: str) -> DiskState:
    """Returns the state with a restored volume's generation. It stays known if another node has a later one."""
    state, generation = copies.state(), backup.volume(copies.volume).generation
    if keeps_record:
        generation = max(generation, state.generation)
    if state.generation != generation or proof:
        state = replace(state, generation=generation, origin="", proof=proof)
    if proof and state.supersededBy < generation:  # the volume returns from the node to which it had moved
        state = replace(state, supersededBy=0, successor="")
    if not os.path.lexists(copies.live):  # nobody has chosen the backup over a replica, which may be newer
        now = SystemClock().now()
        since = backup.time if backup.time <= now else 0.0  # its clock may have been fast
        state = replace(state, lostPeriod=(since, now))
    return state


def _stage_state(copies: VolumeCopies, state: DiskState, staging: Path) -> list[Move]:
    if state == copies.state():
        return []
    make_directories(copies.directory.parent, 0o700)
    make_directories(copies.directory, 0o700)
    new = staging / f"{copies.volume}.state"
    write_private(new, msgspec.json.encode(state))
    old = [(copies.state_file, staging / f"{copies.volume}.old-state")] if copies.state_file.exists() else []
    return [*old, (new, copies.state_file)]


def extract(restic: Restic, volume: VolumeBackup, name: str, staging: Path, room: int) -> dict[str, str]:
    """Restores all that is readable of a volume to `staging`/`name`, if it fits into `room` bytes.

    Returns the error of each missing or incomplete path. Raises CommandError or OSError.
    """
    if not volume.snapshot:
        raise CommandError("this backup lacks its data")
    size = volume.allocated_bytes if restic.restores_holes else volume.apparent_bytes
    # Until they are merged, both versions of each changed file take space.
    changed = min(size, restic.size(volume.changes, changes.FILES)) if volume.changes and 2 * size > room else 0
    if (size := size + changed) > room:
        hint = "; restic 0.15 or later keeps its files sparse" if volume.allocated_bytes + changed <= room else ""
        raise NoSpaceError(
            f"it needs {size / 1e6:.0f} MB in {staging.resolve().parent}, which can spare {room / 1e6:.0f}{hint}"
        )
    target, captured = staging / name, staging / "changes"
    unreadable = _relative(restic.restore_readable(volume.snapshot, [name], staging))
    try:
        if volume.changes:
            failed = _relative(restic.restore_readable(volume.changes, [changes.FILES, changes.PATHS], captured))
            unreadable = changes.merge(target, captured, unreadable, failed)
            file_move_journal.remove(target)
            rename(captured / changes.FILES, target)
        if not restic.restores_holes and volume.apparent_bytes > volume.allocated_bytes + MIN_SPARSE_BYTES:
            _punch_holes(target)
    except (ResticError, CaptureError) as error:
        restic.snapshots()  # raises if the whole repository is unavailable
        unreadable["the files that changed during the backup"] = str(error)
    finally:
        file_move_journal.remove(captured)
    if any(error.endswith(("no space left on device", "disk quota exceeded")) for error in unreadable.values()):
        raise NoSpaceError(f"{staging.parent} has too little free space for it")
    return unreadable


def _relative(errors: Mapping[str, str]) -> dict[str, str]:
    """Removes the top directory from the paths of a snapshot."""
    return {path[1:].partition("/")[2]: error for path, error in errors.items()}


def _punch_holes(volume: Path) -> None:
    """Makes large files sparse again, where the filesystem can. Skips programs, which would lose capabilities."""
    volume = volume.resolve()
    script = (
        'for file; do time=$(stat -c %.9Y "$file"); fallocate --dig-holes "$file"; touch -md "@$time" "$file"; done'
    )
    tests = "-type", "f", "-size", f"+{MIN_SPARSE_BYTES}c", "!", "-perm", "/111"
    command = "find", str(volume), *tests, "-exec", "sh", "-c", script, "sh", "{}", "+"
    volume_access.run(command, Confinement(targets=[volume]))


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
        if not (source.name.startswith(".") or LocalPathVolumeStore(old).image_of(source)):
            link = staging / f"link-{source.name}"
            link.symlink_to(target)
            moves.append((link, source))
    return moves


def _contents(directory: Path) -> list[Path]:
    volumes = LocalPathVolumeStore(directory)
    paths = [*(directory / name for name in volumes.names()), volumes.claims, volumes.trash, volumes.copies]
    return [path for path in paths if volumes.image_of(path) or path.exists()]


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
