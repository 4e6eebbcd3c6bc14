"""`skiff backup verify`: restores a backup to scratch space, and changes neither the cluster nor the repository."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path

from msgspec.structs import replace

from apimachinery import timestamps
from component_base.clock import SystemClock
from contracts.backup_manifests import Manifest
from skiff.backup import (
    copy_choice,
    datastore,
    file_move_journal,
    manifests,
    repository_check,
    restore,
    schedules,
    volume_data,
)
from skiff.backup.archive import STORE
from skiff.backup.capture.changes import SpaceBudget
from skiff.backup.catalog import CLUSTER_FILE, IMAGES, NodeBackup
from skiff.backup.disk_reserve import DiskReserve, NoSpaceError
from skiff.backup.repository import Backups, cluster_id_of, prune_lock
from skiff.backup.restic import Restic
from skiff.errors import CommandError
from skiff.node.config.settings import Layout
from skiff.node.host import storage_checks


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
    with schedules.backup_lock(layout, report), prune_lock(layout, report, is_reader=True):
        own = [backup for backup in backups.list() if backup.clusterId == cluster_id_of(layout)]
        manifest = backups.find(identifier) if identifier else copy_choice.choose_backup(own[-1:], "pass its ID")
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
                problems, verified = rehearse(restic, part, parent.resolve() / volume_data.SCRATCH, report)
            except CommandError as error:
                problems, verified = [f"node {node.name}: {error}"], set()
            if problems:
                repository_check.request_full_check(layout, access, SystemClock().now())
            result.problems += problems
            result.verified |= verified
    flaws = {volume.claim: manifests.saved_data(volume).flaw for volume in manifest.volumes}
    result.problems += [f"PVC {claim} is marked {flaw}" for claim, flaw in flaws.items() if flaw]
    return result


def rehearse(
    restic: Restic, backup: NodeBackup, scratch: Path, report: Callable[[str], None]
) -> tuple[list[str], set[str]]:
    """Restores each item of a node's part in turn to `scratch`, and removes it. One that does not fit is only read.

    Returns what did not come back, and the volumes that did. Raises OSError if `scratch` cannot be created or removed.
    """
    problems: list[str] = []

    @contextmanager
    def item(title: str, *snapshots: str) -> Iterator[None]:
        report(f"verifying {title}")
        file_move_journal.remove(scratch)
        scratch.mkdir(mode=0o700)
        try:
            try:
                yield
            except NoSpaceError as error:
                file_move_journal.remove(scratch)
                report(f"comparing the checksums of {title} without storing it, since {error}")
                for snapshot in filter(None, snapshots):
                    restic.read_all(snapshot)
        except (CommandError, OSError) as error:
            problems.append(f"{title}: {error}")
        finally:
            file_move_journal.remove(scratch)

    if backup.has_datastore:
        with item(f"the datastore and keys of node {backup.node}", backup.id):
            restic.restore(backup.id, [CLUSTER_FILE], scratch)
            unpacked = restore.unpack(scratch / CLUSTER_FILE, scratch / "backup")
            if (store := scratch / "backup" / STORE).exists():
                datastore.build_data_directory(unpacked.config, store, scratch / "etcd")
    with item(f"the images of node {backup.node}", backup.id):
        restic.restore(backup.id, [IMAGES], scratch)
    verified = set()
    for name, claim in backup.volumes.items():
        volume, failures = backup.volume(name), len(problems)
        if not volume.snapshot:
            continue
        with item(f"PVC {claim}", volume.snapshot, volume.changes):
            if not volume.allocated_bytes:  # early versions recorded no sizes
                size = restic.size(volume.snapshot, name)
                volume = replace(volume, allocated_bytes=size, apparent_bytes=size)
            if unreadable := volume_data.extract(restic, volume, name, scratch, SpaceBudget(scratch).remaining):
                raise CommandError(volume_data.describe_unreadable(unreadable))
        if len(problems) == failures:
            verified.add(name)
    return problems, verified
