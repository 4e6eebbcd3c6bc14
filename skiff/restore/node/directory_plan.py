"""Decides which host directories the restore of a cluster or node brings back. Pure.

It only fills directories that have no files. A rehearsal may see the original's on a shared disk, and replacing files
is left to `skiff restore directory`, whose arguments name them.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace

import msgspec

from apimachinery import timestamps
from component_base.suggested_commands import shell_command
from contracts.backup_manifests import Manifest, ManifestVolume
from contracts.storage_operations import HostPath
from skiff.backup import exclusions
from skiff.backup.host_paths import Directory
from skiff.repository import manifests
from skiff.repository.retention import PREDECESSOR_SECONDS
from skiff.restore.node.outcome import Action, Row
from skiff.restore.node.volume_plan import OLDER_FLAG, Facts, Step, describe_removed


@dataclass(frozen=True, kw_only=True)
class Target:
    """What this host has at the path of a directory in the backup."""

    has_files: bool = False
    #: Whether these take much less space than those of `last_whole`.
    has_shrunk: bool = False
    #: Why nothing can be restored there.
    obstacle: str = ""
    #: Set if an earlier run has restored this directory there.
    earlier_result: Row | None = None


def entries(facts: Facts) -> list[ManifestVolume]:
    """Returns the directories that the plan is about, this node's first."""
    if facts.manifest is None:
        return []
    found = [entry for entry in facts.manifest.volumes if entry.hostPath]
    for directory in sorted(facts.scheduled_directories, key=lambda directory: directory.location.path):
        if not any(_includes(entry, directory.location) for entry in found):
            found.append(msgspec.structs.replace(directory.describe(), excluded=directory.excluded))
    if not facts.replaces_datastore:
        return [entry for entry in found if entry.node == facts.node and not facts.options.namespace]
    return sorted(found, key=lambda entry: entry.node != facts.node)


def _includes(entry: ManifestVolume, location: HostPath) -> bool:
    assert entry.hostPath is not None
    return entry.node == location.node and Directory(entry.hostPath, entry.excluded).contains(location.path)


def plan(facts: Facts, targets: Mapping[str, Target], is_new_host: bool = False) -> tuple[Step, ...]:
    """Returns a step for each directory. `targets` are by the entries' names."""
    steps = []
    taken: list[HostPath] = []
    for entry in entries(facts):
        assert entry.hostPath is not None
        step = Step(row=Row(label=entry.label, node=entry.node, action=Action.RESTORE))
        rival = next((other for other in taken if _overlap(other, entry.hostPath)), None)
        if entry.node in facts.removed_nodes and entry.label not in facts.options.skip_volumes:
            steps.append(step.missing(describe_removed(entry.node, _advice_without_node(facts, entry))))
        elif not facts.restores(entry.node):
            steps.append(step.with_action(Action.LEAVE))
        elif entry.label in facts.options.skip_volumes:
            steps.append(step.with_action(Action.SKIP))
        elif rival:
            command = _command(facts, entry, facts.manifest, f"--as={facts.node}:DIRECTORY")
            steps.append(step.missing(f"{rival} has this path; run `{command}`"))
        else:
            taken.append(entry.hostPath)
            steps.append(_plan_directory(facts, step, entry, targets.get(entry.name, Target()), is_new_host))
    return tuple(steps)


def _advice_without_node(facts: Facts, entry: ManifestVolume) -> str:
    if _last_with_files(facts, entry)[1].snapshot:
        return f"repeat this with {shell_command('--lost-node', entry.node)}"
    flag = shell_command("--skip-volume", entry.label)
    return f"take it out of its backup schedule, since no backup here has it; {flag} leaves it out of a restore"


def _overlap(one: HostPath, other: HostPath) -> bool:
    """Those of one node leave each other out."""
    return one.node != other.node and (one.contains(other.real) or other.contains(one.real))


def _plan_directory(facts: Facts, step: Step, entry: ManifestVolume, target: Target, is_new_host: bool) -> Step:
    is_own = entry.node == facts.node
    # What another run has restored on a new host is no more the node's own than a checkout is.
    has_own_files = is_own and not (is_new_host or facts.successor or target.earlier_result)
    if target.has_files and (has_own_files or (is_own and entry.empty and not target.earlier_result)):
        return _keep(facts, step, entry, target)
    whole, _ = last_whole(facts, entry)
    backup, entry = _last_with_files(facts, entry)
    is_older = backup is not facts.manifest
    if not entry.snapshot:
        return step.missing("it is not in this backup or an earlier one; see `skiff backup list`")
    if target.has_files and target.earlier_result and target.earlier_result.backup == backup.short_id:
        row = target.earlier_result.with_result(Action.KEEP, note="an earlier run has restored it")
        return Step(row=row, is_taken_over=not is_own)
    destination = facts.successor if is_own else facts.node
    flags = [f"--to={destination}"] if destination else []
    command, problem = _command(facts, entry, backup, *flags), ""
    if whole is not backup:
        older = f"the backup of {timestamps.format(whole.time)}"
        problem = f"is much smaller than in {older}, which `{_command(facts, entry, whole, *flags)}` restores"
    if target.obstacle:
        return step.missing(f"{target.obstacle}; before its pods start, fix that and run `{command}`")
    if target.has_files:  # such as those of a fresh checkout
        return step.missing(f"this host has other files there; before its pods start, run `{command}`")
    if is_older and (inner := _find_inner(facts, entry)):
        return step.missing(f"only an older backup has it, with {inner} in it; before its pods start, run `{command}`")
    if entry.empty and not facts.replaces_datastore:
        return step.with_action(Action.KEEP, note="it was empty")
    if is_older and not (facts.may_use_older and facts.replaces_datastore):
        flag = f"pass {OLDER_FLAG}, or " if facts.replaces_datastore else ""
        return step.missing(f"only an older backup has its files; {flag}before its pods start, run `{command}`")
    if not facts.replaces_datastore:
        return step.missing(f"before its pods start, run `{command}`" + (f". That {problem}" if problem else ""))
    time, note = backup.time_of(entry.name), "older than the restored datastore" if is_older else ""
    description = f"backup {backup.short_id} of {timestamps.format(time)}"
    description += exclusions.describe_restore(entry.excluded, False)
    description += "; devices and set-user-ID bits from a worker are dropped" if backup.node(entry.node).worker else ""
    return replace(
        step,
        row=msgspec.structs.replace(step.row, backup=backup.short_id, time=time, note=note, problem=problem),
        description=description,
        backup=backup,
        entry=entry,
        is_older=is_older,
        is_taken_over=not is_own,
        alternative=f"; before its pods start, run `{command}`",
    )


def _keep(facts: Facts, step: Step, entry: ManifestVolume, target: Target) -> Step:
    """Unless the owner keeps the volumes too, the directory has newer files than all that is restored."""
    if target.has_shrunk:
        whole, _ = last_whole(facts, entry)
        problem = (
            f"is much smaller than its backup of {timestamps.format(whole.time)}; "
            f"if its pods have started it anew, stop them and run `{_command(facts, entry, whole)}`"
        )
        return step.with_action(Action.KEEP, problem=problem)
    if facts.replaces_datastore and facts.may_overwrite and entry.snapshot and not entry.empty:
        command = _command(facts, entry, facts.manifest)
        return step.with_action(Action.KEEP, problem=f"keeps its present files; `{command}` replaces them")
    return step.with_action(Action.KEEP, note="`skiff restore directory` replaces its present files")


def _find_inner(facts: Facts, older: ManifestVolume) -> HostPath | None:
    """Returns a directory of the selected backup whose files an older backup of its parent would replace."""
    for entry in entries(facts):
        if entry.hostPath and entry.snapshot and entry.name != older.name and _includes(older, entry.hostPath):
            return entry.hostPath
    return None


def _earlier_copies(facts: Facts, name: str) -> Iterator[tuple[Manifest, ManifestVolume]]:
    """Yields the earlier backups that have files of a directory, the newest first."""
    for backup in reversed(facts.earlier_backups):
        entry = backup.volume(name)
        if entry and entry.snapshot and not entry.empty and not backup.namespace:
            yield backup, entry


def _last_with_files(facts: Facts, entry: ManifestVolume) -> tuple[Manifest, ManifestVolume]:
    """A replaced node is backed up as soon as it joins, with the empty directories that the kubelet has created."""
    assert facts.manifest is not None
    if entry.snapshot and (facts.options.backup_id or not entry.empty):
        return facts.manifest, entry
    return next(_earlier_copies(facts, entry.name), (facts.manifest, entry))


def last_whole(facts: Facts, entry: ManifestVolume) -> tuple[Manifest, ManifestVolume]:
    """Returns a directory's last backup from before it was emptied or has shrunk, unless the owner has named one.

    If it has been small for PREDECESSOR_SECONDS, the owner has cleaned it up.
    """
    backup, entry = _last_with_files(facts, entry)
    if not facts.options.backup_id:
        for earlier, earlier_entry in _earlier_copies(facts, entry.name):
            if manifests.has_shrunk(earlier_entry, entry):
                return earlier, earlier_entry
            if backup.time - earlier.time >= PREDECESSOR_SECONDS:
                break
    return backup, entry


def _command(facts: Facts, entry: ManifestVolume, backup: Manifest | None, *flags: str) -> str:
    assert backup is not None
    words = entry.label, f"--backup={backup.short_id}", *flags, *facts.repository_flags
    return shell_command("skiff restore directory", *words)
