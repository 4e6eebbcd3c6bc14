"""`skiff backup --verify`: restores a backup to scratch space, and changes neither the cluster nor the repository."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from msgspec.structs import replace

from skiff.backup import datastore, file_move_journal, restore, volume_data
from skiff.backup.archive import STORE
from skiff.backup.capture.changes import SpaceBudget
from skiff.backup.catalog import CLUSTER_FILE, IMAGES, NodeBackup
from skiff.backup.restic import Restic
from skiff.errors import CommandError


def rehearse(
    restic: Restic, backup: NodeBackup, scratch: Path, report: Callable[[str], None]
) -> tuple[list[str], list[str]]:
    """Restores each part of a backup in turn to `scratch`, and removes it.

    Returns what did not come back, and what did not fit there.
    Raises OSError if `scratch` cannot be created or removed.
    """
    problems, skipped = list[str](), list[str]()

    @contextmanager
    def part(title: str) -> Iterator[None]:
        report(f"verifying {title}")
        file_move_journal.remove(scratch)
        scratch.mkdir(mode=0o700)
        try:
            yield
        except volume_data.NoSpaceError as error:
            skipped.append(f"{title} was not verified: {error}; pass another directory")
        except (CommandError, OSError) as error:
            problems.append(f"{title}: {error}")
        finally:
            file_move_journal.remove(scratch)

    if backup.has_datastore:
        with part("the datastore and keys"):
            restic.restore(backup.id, [CLUSTER_FILE], scratch)
            unpacked = restore.unpack(scratch / CLUSTER_FILE, scratch / "backup")
            if (store := scratch / "backup" / STORE).exists():
                datastore.build_data_directory(unpacked.config, store, scratch / "etcd")
    with part("the images"):
        restic.restore(backup.id, [IMAGES], scratch)
    for name, claim in backup.volumes.items():
        with part(f"PVC {claim}"):
            volume = backup.volume(name)
            if backup.volumes_snapshot:  # earlier versions recorded no sizes
                size = restic.size(volume.snapshot, name)
                volume = replace(volume, allocated_bytes=size, apparent_bytes=size)
            room = SpaceBudget(scratch).remaining
            if unreadable := volume_data.extract(restic, volume, name, scratch, room):
                raise CommandError(volume_data.describe_unreadable(unreadable))
    return problems, skipped
