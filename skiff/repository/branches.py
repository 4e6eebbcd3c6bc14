"""Tells which backups are on a volume's current `Branch`, and makes the branch that a restore begins. Pure.

See docs/decisions/0071-volume-branches.md.
"""

from collections.abc import Iterable

from contracts.backup_manifests import ID_LENGTH, Manifest, ManifestVolume
from contracts.volume_records import Branch


def from_backup(backup: Manifest, saved_name: str, name: str, generation: int, last_sequence: int) -> Branch:
    """Returns the branch of the volume `name` once it has got the data of `saved_name` in a backup."""
    other_volume = "" if saved_name == name else saved_name
    return Branch(generation=generation, afterBackup=last_sequence, backup=backup.short_id, volume=other_volume)


def is_origin(branch: Branch, name: str, backup_id: str, entry: ManifestVolume) -> bool:
    """Returns whether the branch of the volume `name` began with the data of a backup's entry."""
    return branch.backup == backup_id[:ID_LENGTH] and entry.name == (branch.volume or name)


def contains(branch: Branch, name: str, backup_id: str, entry: ManifestVolume) -> bool:
    """Returns whether the data of the volume `name` are known to descend from those of a backup's entry."""
    if is_origin(branch, name, backup_id, entry):
        return True
    if entry.name != name:
        return False
    if branch.is_inferred:
        return entry.generation >= branch.generation
    return entry.branch == branch


def last_recorded(backups: Iterable[Manifest]) -> dict[str, Branch]:
    """Returns each volume's branch according to its last backup, also one that lacks its data."""
    ordered = sorted(backups, key=lambda backup: backup.sequence)
    return {entry.name: entry.branch for backup in ordered for entry in backup.volumes if entry.is_expected}
