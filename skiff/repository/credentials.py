"""The passwords and storage credentials of the backup schedules. Only control-plane nodes have them, in a file.

They are in no backup, since a restored copy of a cluster must not rotate the original's backups.
Functions raise CommandError or OSError.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import msgspec

from component_base.durability import write_private
from component_base.file_locks import file_lock
from contracts.storage_operations import HostPath, ScheduleSpec
from skiff.errors import CommandError
from skiff.node.config.settings import Layout
from skiff.repository.restic import RepositoryAccess

HINT = "run `skiff backup schedule set --repository LOCATION --password-file FILE` on a control-plane node"
UNFINISHED_HINT = "run `skiff backup change-password` again"
#: In place of a schedule's name: what a restore or an earlier version has left for any schedule with that repository.
INHERITED = ""
#: Below `Layout.restore_staging`.
_STAGED = "repository-access.json"


class StoredSchedule(msgspec.Struct, frozen=True, omit_defaults=True):
    access: RepositoryAccess
    #: As a command has last set it, for after a restore of an earlier datastore.
    spec: ScheduleSpec
    #: While a change of the password is unfinished: the passwords whose keys it has yet to remove.
    other_passwords: tuple[str, ...] = ()


def inherited(access: RepositoryAccess) -> StoredSchedule:
    return StoredSchedule(access, ScheduleSpec(repository=str(access), keep=1))


def load(layout: Layout) -> dict[str, StoredSchedule]:
    """Returns this node's entries by the schedule's name."""
    try:
        return msgspec.json.decode(layout.backup_credentials.read_bytes(), type=dict[str, StoredSchedule])
    except msgspec.DecodeError as error:
        raise CommandError(f"{layout.backup_credentials} is damaged; for each schedule, {HINT}") from error
    except FileNotFoundError:
        return {}


def repositories(layout: Layout) -> dict[str, RepositoryAccess]:
    """Returns the latest credentials for each repository, by its location."""
    entries = sorted(load(layout).values(), key=lambda entry: entry.spec.credentialsRevision)
    return {entry.spec.repository: entry.access for entry in entries}


def entries_for(layout: Layout, access: RepositoryAccess) -> dict[str, StoredSchedule]:
    """Returns the entries with this repository by the schedule's name, the latest last."""
    entries = sorted(load(layout).items(), key=lambda item: item[1].spec.credentialsRevision)
    return {name: entry for name, entry in entries if access.is_at(entry.spec.repository)}


def set_password(layout: Layout, name: str, password: str) -> None:
    """Makes this the only password of an entry, without a new revision."""
    with _editing(layout) as entries:
        if entry := entries.get(name):
            entries[name] = StoredSchedule(msgspec.structs.replace(entry.access, password=password), entry.spec)


def save(layout: Layout, name: str, entry: StoredSchedule) -> None:
    """Stores an entry, unless this node has a later one."""
    with _editing(layout) as entries:
        if stored := entries.get(name):
            if stored.spec.credentialsRevision > entry.spec.credentialsRevision:
                return
            # A node of an earlier version passes the entry back without them.
            if stored.other_passwords and stored.spec.credentialsRevision == entry.spec.credentialsRevision:
                return
        _drop_inherited(entries, entry.spec.repository)
        entries[name] = entry


def stage(layout: Layout, access: RepositoryAccess) -> None:
    """Writes a restore's credentials for `inherit_staged`, since the command that completes it may have none."""
    write_private(layout.restore_staging / _STAGED, msgspec.json.encode(access))


def inherit_staged(layout: Layout) -> None:
    """Stores what `stage` has written, if anything, unless this node has credentials."""
    staged = layout.restore_staging / _STAGED
    with suppress(CommandError):  # a damaged file must not keep the restore from completing
        if staged.exists() and not load(layout):
            save(layout, INHERITED, inherited(msgspec.json.decode(staged.read_bytes(), type=RepositoryAccess)))


def stage_relocation(layout: Layout, relocate: Callable[[HostPath], HostPath]) -> list[tuple[Path, Path]]:
    """Returns the moves that change the host directories of all entries as a restore does in the datastore.

    Otherwise an entry that is newer than the backup would undo that when it is published again.
    """
    stored, edited = load(layout), {}
    for name, entry in stored.items():
        spec = msgspec.structs.replace(entry.spec, hostPaths=tuple(map(relocate, entry.spec.hostPaths)))
        edited[name] = msgspec.structs.replace(entry, spec=spec)
    if edited == stored:
        return []
    old, new = (layout.restore_staging / f"{age}-schedules.json" for age in ("old", "new"))
    write_private(new, msgspec.json.encode(edited))
    return [(layout.backup_credentials, old), (new, layout.backup_credentials)]


def remove(layout: Layout, name: str, repository: str) -> None:
    with _editing(layout) as entries:
        entries.pop(name, None)
        _drop_inherited(entries, repository)


def _drop_inherited(entries: dict[str, StoredSchedule], repository: str) -> None:
    if INHERITED in entries and entries[INHERITED].spec.repository == repository:
        del entries[INHERITED]


@contextmanager
def _editing(layout: Layout) -> Iterator[dict[str, StoredSchedule]]:
    with file_lock(layout.locks / "backup-credentials.lock"):
        entries = {}
        with suppress(CommandError):  # a damaged file must be replaceable
            entries = load(layout)
        yield entries
        write_private(layout.backup_credentials, msgspec.json.encode(entries))
