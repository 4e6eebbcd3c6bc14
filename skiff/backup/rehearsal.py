"""`skiff backup verify`: reads a whole backup, and changes neither the cluster nor the repository."""

import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

from apimachinery import timestamps
from component_base.clock import SystemClock
from contracts.backup_manifests import Manifest, ManifestVolume
from cri_shim.images.image_load import DirectoryFiles
from skiff.backup import datastore, images, schedule_status, unpacking
from skiff.backup.capture.changes import SCRATCH
from skiff.backup.saved_files import SavedFiles
from skiff.errors import CommandError
from skiff.node.config.settings import Layout
from skiff.node.host import storage_checks
from skiff.operations import file_move_journal
from skiff.repository import manifests, recovery_choice, repository_check
from skiff.repository.archive import STORE
from skiff.repository.catalog import CLUSTER_FILE, IMAGES, NodeBackup
from skiff.repository.disk_reserve import DiskReserve, NoSpaceError
from skiff.repository.repository import Backups, cluster_id_of, prune_lock
from skiff.repository.restic import MAX_SECONDS, Restic

WORKER_IMAGES_SECONDS = 7200.0


@dataclass
class Verification:
    manifest: Manifest
    problems: list[str]
    #: The volumes whose data match their checksums.
    verified: set[str] = field(default_factory=set)


def verify(
    layout: Layout, backups: Backups, identifier: str, parent: Path | None, report: Callable[[str], None]
) -> Verification:
    """Rehearses the restore of all parts of a backup below `parent`. Raises CommandError, OSError.

    The defaults are this cluster's newest backup, and the volumes' disk.
    """
    if parent is None:
        parent = next(filter(Path.is_dir, (storage_checks.volumes_directory(layout), layout.state)))
    with prune_lock(layout, report, is_reader=True):
        own = [
            backup for backup in backups.list() if backup.clusterId == cluster_id_of(layout) and not backup.namespace
        ]
        manifest = backups.find(identifier) if identifier else recovery_choice.choose_backup(own[-1:], "pass its ID")
        report(f"backup {manifest.short_id}, from {timestamps.format(manifest.time)}")
        result = Verification(manifest, [*backups.problems, *backups.describe_missed(manifest.clusterId)])
        for node in manifest.nodes:
            if not node.snapshot:
                result.problems.append(f"the backup lacks node {node.name}: {node.missing}")
                continue
            access, part = backups.access(manifest, node.name), manifests.node_part(manifest, node.name)
            try:
                # Without a cache, which would hide damage.
                restic = Restic(access, None, report, may_rebuild_index=False, reserve=DiskReserve())
                # A worker can forge endless files, and this node's own backups wait for the lock.
                restic.max_seconds = WORKER_IMAGES_SECONDS if node.worker else MAX_SECONDS
                with schedule_status.backup_lock(layout, report):
                    problems = rehearse(restic, part, parent.resolve() / SCRATCH, report)
                restic.max_seconds = MAX_SECONDS
                for volume in (volume for volume in manifest.volumes if volume.node == node.name and volume.snapshot):
                    problem = verify_volume(restic, volume, report)
                    problems += [problem] if problem else []
                    result.verified.update([] if problem else [volume.name])
            except CommandError as error:
                problems = [f"node {node.name}: {error}"]
            if problems:
                repository_check.request_full_check(layout, access, SystemClock().now())
            result.problems += problems
    flaws = {volume.title: manifests.saved_data(volume).flaw for volume in manifest.volumes}
    result.problems += [f"{title} is marked {flaw}" for title, flaw in flaws.items() if flaw]
    return result


def rehearse(restic: Restic, backup: NodeBackup, scratch: Path, report: Callable[[str], None]) -> list[str]:
    """Restores a node's datastore and images in turn to `scratch`, and removes them. What does not fit is only read.

    Returns what did not come back. Raises OSError if `scratch` cannot be created or removed.
    """
    problems: list[str] = []

    @contextmanager
    def item(title: str) -> Iterator[None]:
        report(f"verifying {title}")
        file_move_journal.remove(scratch)
        scratch.mkdir(mode=0o700)
        try:
            try:
                yield
            except NoSpaceError as error:
                file_move_journal.remove(scratch)
                report(f"comparing the checksums of {title} without storing it, since {error}")
                restic.read_all(backup.id)
        except (CommandError, OSError) as error:
            problems.append(f"{title}: {error}")
        finally:
            file_move_journal.remove(scratch)

    if backup.has_datastore:
        with item(f"the datastore and keys of node {backup.node}"):
            restic.restore(backup.id, [CLUSTER_FILE], scratch)
            unpacked = unpacking.unpack(scratch / CLUSTER_FILE, scratch / "backup")
            if (store := scratch / "backup" / STORE).exists():
                datastore.build_data_directory(unpacked.config, store, scratch / "etcd")
    with item(f"the images of node {backup.node}"):
        problems += [f"node {backup.node}: {problem}" for problem in _verify_images(restic, backup, scratch, report)]
    return problems


def _verify_images(restic: Restic, backup: NodeBackup, scratch: Path, report: Callable[[str], None]) -> list[str]:
    """Returns a message for each image that a node could not load. Raises CommandError, OSError."""
    try:
        restic.restore(backup.id, [IMAGES], scratch)
    except NoSpaceError as error:
        file_move_journal.remove(scratch)
        report(f"comparing the checksums of the images of node {backup.node} without storing them, since {error}")
        restic.read_all(backup.id)
        return images.verify(partial(images.open_saved, restic, backup.id), restic.max_seconds)
    if not os.path.lexists(scratch / IMAGES / "index.json"):
        return []
    files = DirectoryFiles(scratch)  # so that no link leads outside
    return images.verify(lambda name: files.open(f"{IMAGES}/{name}"), restic.max_seconds)


def verify_volume(restic: Restic, volume: ManifestVolume, report: Callable[[str], None]) -> str:
    """Streams all files of a volume. Returns its problem, or ""."""
    report(f"verifying {volume.title}")
    try:
        SavedFiles(restic, volume.name, manifests.saved_data(volume)).verify()
    except (CommandError, OSError) as error:
        return f"{volume.title}: {error}"
    return ""
