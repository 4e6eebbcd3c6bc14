"""Finds a PVC or host directory in the backups by its name, for commands that need no running cluster."""

from collections.abc import Callable, Sequence

from component_base.suggested_commands import shell_command
from contracts.backup_manifests import Manifest, ManifestVolume
from diagnostics.why.text import join
from skiff.errors import CommandError
from skiff.node.config import node_state
from skiff.node.config.settings import Layout
from skiff.repository import branches, manifests, recovery_choice
from skiff.repository.recovery_choice import DoubtfulChoiceError, Goal
from skiff.repository.repository import Backups


def find(
    layout: Layout, backups: Backups, names: Sequence[str], snapshot: str, report: Callable[[str], None]
) -> tuple[Manifest, Sequence[ManifestVolume]]:
    """Returns the backup `snapshot`, or else the newest with all of these, and their entries in it.

    Each name is NAMESPACE/PVC, that of a PersistentVolume, or NODE:DIRECTORY. Raises CommandError.
    """
    if snapshot:
        manifest = backups.find(snapshot)
        return manifest, [_entry([manifest], name, f"backup {manifest.short_id} has") for name in names]
    found = [manifest for manifest in backups.list() if not manifest.namespace]
    found = [manifest for manifest in found if manifest.clusterId == node_state.load(layout).cluster_id] or found
    if len({manifest.clusterId for manifest in found}) > 1:
        raise CommandError("the repository has backups of several clusters; pass --backup from `skiff backup list`")
    entries = [_entry(found, name, "the backups have") for name in names]
    claims = {entry.name: entry.claim if entry.claim in names else "" for entry in entries}
    candidates = backups.candidates(found[-1].clusterId, claims)
    try:
        choice = recovery_choice.choose(
            candidates, tuple(claims), Goal.OVERWRITE, current=branches.last_recorded(found)
        )
        _check_not_shrunk(choice.chosen, candidates)
        for entry in entries:
            if entry.hostPath:  # it has no branch, and a rollback may have saved only some of these
                copies = backups.candidates(found[-1].clusterId, {entry.name: ""})
                recovery_choice.check_not_rolled_back(choice.chosen, copies)
    except DoubtfulChoiceError as error:
        raise CommandError(f"{join(names)}: {error.explain(lambda name: shell_command('--backup', name))}") from error
    except recovery_choice.NoCopyError as error:
        raise CommandError(f"no backup has all of {join(names)}; restore them one by one") from error
    report(f"{join(names)}: {choice}")
    return backups.find(choice.chosen.name), choice.chosen.entries


def _entry(backups: Sequence[Manifest], name: str, subject: str) -> ManifestVolume:
    for manifest in reversed(backups):
        matching = [entry for entry in manifest.volumes if name in (_label(manifest, entry), entry.name)]
        matching = [entry for entry in matching if entry.claimUid] or matching
        if len(matching) > 1:
            raise CommandError(f"{subject} several volumes of {name}; pass one of {join(e.name for e in matching)}")
        if matching and matching[0].snapshot:
            return matching[0]
    present = [_label(manifest, entry) for manifest in backups[-1:] for entry in manifest.volumes if entry.snapshot]
    raise CommandError(f"{subject} no data of {name}; `skiff backup show` lists {join(present, 8) or 'none'}")


def _label(manifest: Manifest, entry: ManifestVolume) -> str:
    return entry.name if manifest.is_unconfirmed(entry) else entry.label


def _check_not_shrunk(newest: recovery_choice.Candidate, candidates: Sequence[recovery_choice.Candidate]) -> None:
    for older in sorted(candidates, key=lambda candidate: -candidate.sequence):
        for old, new in zip(older.entries, newest.entries, strict=True):
            if manifests.has_shrunk(old, new):
                raise DoubtfulChoiceError("its newest backup is much smaller than an older one", [newest, older])
