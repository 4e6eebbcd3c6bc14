"""Chooses among the live data, replicas, trash entries and backups of a PVC, for every command. Pure.

Copies are ordered by what each has recorded about the others. The clock decides only where neither knows the other.
A backup that is not on the volume's current branch is never the default, however new it is.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from enum import Enum, StrEnum, auto
from itertools import starmap

from apimachinery import timestamps
from component_base.suggested_commands import shell_command
from contracts.backup_manifests import ID_LENGTH, UNCHECKED, Manifest, ManifestVolume
from contracts.volume_records import TRUNK, Branch
from skiff.errors import CommandError
from skiff.repository import branches, manifests
from skiff.repository.catalog import Consistency, describe_excluded

#: A replica wins over a newer backup that is flawed or unavailable, unless it is behind by more than this.
MAX_REPLICA_LAG_SECONDS = 86_400.0
MAX_NAMED = 3
MIN_ID_LENGTH = 4


class Kind(StrEnum):
    """Among the copies of one volume, later kinds are newer, except for backups."""

    BACKUP = "backup"
    REPLICA = "replica"
    TRASH = "trash entry"
    LIVE = "live data"


class Goal(Enum):
    #: Bring back what was running, as after the loss of a node.
    CONTINUE = auto()
    #: Bring back a PVC's data if they are missing.
    RECOVER = auto()
    #: Replace a PVC's data by those of a backup.
    OVERWRITE = auto()


@dataclass(frozen=True, kw_only=True)
class Candidate:
    """One copy of the data of a PVC, or of several PVCs that belong together."""

    kind: Kind
    #: What the owner passes to choose it: a backup's ID, or a name from `skiff volumes copies`.
    name: str
    #: The PersistentVolume of each PVC, when this copy was made.
    volumes: tuple[str, ...]
    node: str
    #: In seconds since the epoch.
    time: float = 0.0
    generation: int = 0
    #: That of a backup. For a replica, that of the last backup which is known to be older.
    sequence: int = 0
    #: See `Manifest.concurrentFrom`.
    concurrent_from: int = 0
    #: Why it may not bring an application back; "" if it is complete and consistent.
    flaw: str = ""
    #: Why it cannot be used now.
    unavailable: str = ""
    #: Whether only its node knows of it, and the volume's record does not.
    is_unrecorded: bool = False
    #: A backup's entry for each PVC.
    entries: tuple[ManifestVolume, ...] = ()
    #: Whether it is taken only if the owner names it, or has restored it; see `Manifest.namespace`.
    needs_request: bool = False
    #: Whether it is a backup from which the current data are not known to descend. `choose` sets this.
    is_off_branch: bool = False

    @property
    def excluded(self) -> tuple[str, ...]:
        return tuple(path for entry in self.entries for path in entry.excluded)

    @property
    def short_name(self) -> str:
        return self.name[:ID_LENGTH] if self.kind == Kind.BACKUP else self.name

    @property
    def is_legacy(self) -> bool:
        return self.kind == Kind.BACKUP and not self.sequence

    @property
    def quality(self) -> int:
        """Greater for a better copy."""
        if self.unavailable:
            return 0
        return {"": 3, Consistency.HOOKS: 2, Consistency.UNKNOWN: 2}.get(self.flaw, 1)

    def __str__(self) -> str:
        title = f"backup {self.short_name}" if self.kind == Kind.BACKUP else f"the {self.kind} on node {self.node}"
        notes = [f"by node {self.node}" if self.is_legacy else "", self.flaw, self.unavailable]
        notes += ["from before its data were last replaced"] if self.is_off_branch else []
        notes += [f"without {describe_excluded(e.excluded)} of {e.label}" for e in self.entries if e.excluded]
        time = f" of {timestamps.format(self.time)}" if self.time else ""
        return title + time + (f" ({', '.join(filter(None, notes))})" if any(notes) else "")


@dataclass(frozen=True)
class Choice:
    chosen: Candidate
    #: The newer copies of the same volume, newest first.
    newer: Sequence[Candidate] = ()
    #: The newest copies of the PVC's other volumes.
    others: Sequence[Candidate] = ()

    def __str__(self) -> str:
        text = str(self.chosen)
        for label, copies in (("newer", self.newer), ("of another volume of this PVC", self.others)):
            more = f" and {len(copies) - MAX_NAMED} more" if len(copies) > MAX_NAMED else ""
            text += f"; {label}: {', '.join(map(str, copies[:MAX_NAMED]))}{more}" if copies else ""
        return text


class NoCopyError(CommandError):
    """There is nothing to choose."""


class DoubtfulChoiceError(CommandError):
    """The owner has to choose among `options`."""

    def __init__(self, reason: str, options: Iterable[Candidate]) -> None:
        super().__init__(reason)
        self.options = list(dict.fromkeys(options))

    def explain(self, flag: Callable[[str], str]) -> str:
        """Returns the reason and one line for each option. `flag` returns the arguments that choose a copy."""
        has_choice = any(not option.unavailable for option in self.options)
        lines = [f"{self}. Run the command again with one of these:" if has_choice else f"{self}:"]
        has_several_volumes = len({option.volumes for option in self.options}) > 1
        for option in self.options:
            size = f", {sum(entry.allocatedBytes for entry in option.entries) / 1e6:.2f} MB" if option.entries else ""
            volume = f", volume {', '.join(option.volumes)}" if has_several_volumes else ""
            lines.append(
                f"{'(not possible)' if option.unavailable else flag(option.short_name)}  {option}{size}{volume}"
            )
        return "\n    ".join(lines)


def trash_candidate(entry: str, node: str, unavailable: str = "") -> Candidate:
    """Describes an entry of a node's trash, which is named TIME.REASON.VOLUME."""
    time, _, volume = entry.split(".")
    return Candidate(kind=Kind.TRASH, name=entry, volumes=(volume,), node=node, time=int(time), unavailable=unavailable)


def in_backups(backups: Iterable[Manifest], claims: Mapping[str, str], unavailable: str = "") -> list[Candidate]:
    """Returns the backups that have data of all these PVCs. `claims` has NAMESPACE/PVC by the name of its volume."""
    candidates = []
    for manifest in backups:
        entries = tuple(filter(None, (manifest.volume_of_claim(name, claim) for name, claim in claims.items())))
        if len(entries) == len(claims) and all(entry.snapshot for entry in entries):
            worst = min(map(manifests.saved_data, entries), key=lambda saved: saved.quality)
            candidate = Candidate(
                kind=Kind.BACKUP,
                name=manifest.id,
                volumes=tuple(entry.name for entry in entries),
                node=entries[0].node,
                time=manifest.time_of(entries[0].name),
                generation=entries[0].generation,
                sequence=manifest.sequence,
                concurrent_from=manifest.concurrentFrom,
                flaw=worst.flaw or ("" if worst.consistency == Consistency.CONSISTENT else worst.consistency.value),
                unavailable=unavailable,
                entries=entries,
                needs_request=bool(manifest.namespace),
            )
            candidates.append(candidate)
    return candidates


def choose(
    candidates: Sequence[Candidate],
    volumes: tuple[str, ...],
    goal: Goal,
    requested: str = "",
    current: Mapping[str, Branch] | None = None,
) -> Choice:
    """Returns the copy for the PVCs that now have `volumes`. `requested` is the owner's choice, if any.

    `current` has the branch of each of these volumes; without one, all its backups count.
    Raises NoCopyError, or DoubtfulChoiceError if the owner may well want another copy than the newest.
    """
    known = _Branches(volumes, tuple((current or {}).get(name, TRUNK) for name in volumes))
    candidates = [c for c in candidates if not c.needs_request or _has_name(c, requested) or known.began_with(c)]
    candidates = [replace(c, is_off_branch=True) if known.excludes(c) else c for c in candidates]
    histories = {key: _newest_first([c for c in candidates if c.volumes == key]) for key in _keys(candidates)}
    chosen = _find(histories, requested) if requested else _default_on_branch(histories, known, goal)
    if chosen.excluded and not requested:
        chosen = _prefer_whole(chosen, histories[chosen.volumes], goal)
    own = histories.pop(chosen.volumes)
    newer = [candidate for candidate in own[: own.index(chosen)] if candidate.kind != Kind.LIVE]
    return Choice(chosen, newer, [history[0] for key, history in histories.items() if key != volumes])


_Histories = Mapping[tuple[str, ...], Sequence[Candidate]]


@dataclass(frozen=True)
class _Branches:
    """The current branch of each volume of a group."""

    volumes: tuple[str, ...]
    current: tuple[Branch, ...]

    def _with_entries(self, backup: Candidate) -> list[tuple[Branch, str, str, ManifestVolume]]:
        members = zip(self.current, self.volumes, backup.entries, strict=False)  # copies on nodes have no entries
        return [(branch, name, backup.name, entry) for branch, name, entry in members]

    def began_with(self, copy: Candidate) -> bool:
        """Returns whether all volumes were last restored from this backup."""
        return bool(copy.entries) and all(starmap(branches.is_origin, self._with_entries(copy)))

    def excludes(self, copy: Candidate) -> bool:
        return copy.volumes == self.volumes and not all(starmap(branches.contains, self._with_entries(copy)))

    def has_left(self, backup: Candidate) -> bool:
        """Returns whether a backup was complete before each of the branches began."""
        return all(backup.sequence <= (branch.afterBackup or 0) for branch in self.current)


def _keys(candidates: Sequence[Candidate]) -> list[tuple[str, ...]]:
    return list(dict.fromkeys(c.volumes for c in sorted(candidates, key=lambda candidate: -candidate.sequence)))


def _newest_first(candidates: Sequence[Candidate]) -> list[Candidate]:
    backups: list[Candidate] = []
    for backup in sorted((c for c in candidates if c.kind == Kind.BACKUP), key=lambda c: (c.sequence, c.time)):
        position = len(backups)
        while position and _was_overtaken(backup, backups[position - 1]):
            position -= 1
        backups.insert(position, backup)
    positions = {backup.name: index for index, backup in enumerate(backups)}

    def order(candidate: Candidate) -> tuple[int, int, float]:
        if candidate.kind == Kind.BACKUP:
            return positions[candidate.name], 0, 0.0
        older = [index for index, backup in enumerate(backups) if _is_newer(candidate, backup)]
        return max(older, default=-1), list(Kind).index(candidate.kind), candidate.time

    return sorted(candidates, key=order, reverse=True)


def _was_overtaken(slow: Candidate, other: Candidate) -> bool:
    """Returns whether a backup that has finished before `slow` read the volume after it."""
    if not 0 < slow.concurrent_from <= other.sequence:
        return False
    return (slow.generation, slow.entries[0].nodeTime) < (other.generation, other.entries[0].nodeTime)


def _is_newer(copy: Candidate, backup: Candidate) -> bool:
    if copy.kind == Kind.LIVE:
        return True
    if copy.name in backup.entries[0].olderCopies:
        return False
    if copy.kind == Kind.TRASH:
        return not backup.is_legacy or copy.time >= int(backup.time)
    if copy.generation != backup.generation:
        return copy.generation > backup.generation
    if copy.is_unrecorded and not backup.is_legacy:
        return True
    return 0 < backup.sequence <= copy.sequence or copy.time >= backup.time


def _find(histories: _Histories, requested: str) -> Candidate:
    found = [c for history in histories.values() for c in history if _has_name(c, requested)]
    if len(found) == 1 and not found[0].unavailable:
        return found[0]
    if not histories:
        raise NoCopyError(f"{requested} is not one of its copies, and it has no other")
    reason = "is ambiguous" if len(found) > 1 else "cannot be used" if found else "is not one of its copies"
    raise DoubtfulChoiceError(f"{requested} {reason}", [*found, *_options(histories)])


def _has_name(candidate: Candidate, name: str) -> bool:
    is_prefix = candidate.kind == Kind.BACKUP and len(name) >= MIN_ID_LENGTH and candidate.name.startswith(name)
    return is_prefix or candidate.name == name


def _default_on_branch(histories: _Histories, known: _Branches, goal: Goal) -> Candidate:
    """Like `_default`, among the copies on the current branch. The owner has to choose if it has none."""
    own = histories.get(known.volumes, ())
    on_branch = _newest_first([copy for copy in own if not copy.is_off_branch])
    origins = [copy for history in histories.values() for copy in history if known.began_with(copy)]
    usable = [copy for copy in on_branch if goal != Goal.OVERWRITE or copy.kind == Kind.BACKUP]
    if goal == Goal.CONTINUE and not usable and origins:  # it was restored from an earlier volume of the PVC
        chosen = _best(origins)
    elif not usable and any(copy.is_off_branch for copy in own):
        raise DoubtfulChoiceError("none of its backups is known to be of its present data", _options(histories))
    else:
        chosen = _default({**histories, known.volumes: on_branch} if own else histories, known.volumes, goal)
    for copy in own if chosen.kind == Kind.BACKUP else ():
        # Such as one of a branch that a restored datastore does not know, or of a group that was restored in part.
        if copy.is_off_branch and copy.sequence > chosen.sequence and not known.has_left(copy):
            raise DoubtfulChoiceError("it is unknown which backup is of its present data", [copy, chosen])
    return chosen


def _default(histories: _Histories, volumes: tuple[str, ...], goal: Goal) -> Candidate:
    own = histories.get(volumes, ())
    if goal == Goal.OVERWRITE:
        own = [candidate for candidate in own if candidate.kind == Kind.BACKUP]
    if own and (own[0].kind == Kind.LIVE or goal == Goal.CONTINUE):
        return _best(own)
    others = [history for key, history in histories.items() if key != volumes and not _is_settled(history, own)]
    if not (own or others):
        raise NoCopyError("it has no backup")
    if not others:
        return _best(own)
    if own or len(others) > 1 or others[0][0].kind != Kind.BACKUP or goal == Goal.CONTINUE:
        raise DoubtfulChoiceError("it was deleted and created again, with another volume", _options(histories))
    return _best(others[0])


def _prefer_whole(backup: Candidate, history: Sequence[Candidate], goal: Goal) -> Candidate:
    """Keeps a backup with exclusions from displacing a replica, which may be the only copy of what is excluded."""
    replica = next((candidate for candidate in history if candidate.kind == Kind.REPLICA), None)
    if replica is None or any(candidate.kind == Kind.LIVE for candidate in history):
        return backup
    is_recent = abs(backup.time - replica.time) <= MAX_REPLICA_LAG_SECONDS
    if goal != Goal.OVERWRITE and is_recent and not (replica.flaw or replica.unavailable):
        return replica
    raise DoubtfulChoiceError("only its replica has what its backup excludes", [backup, replica])


def _is_settled(other: Sequence[Candidate], own: Sequence[Candidate]) -> bool:
    """Returns whether the owner has restored the PVC since it had another volume, and the result was backed up."""
    last = max(candidate.sequence for candidate in other)
    return last > 0 and any(c.sequence > last and c.entries and c.entries[0].chosen for c in own)


def _best(history: Sequence[Candidate]) -> Candidate:
    newest, best = history[0], max(history, key=lambda candidate: candidate.quality)
    if best.is_unrecorded and best.kind == Kind.TRASH:  # any node can make one up
        raise DoubtfulChoiceError(f"node {best.node} may have newer data in its trash", _options({(): history}))
    older = history[history.index(best) + 1 :]
    if best.is_unrecorded and any(c.sequence > best.sequence and c.time > best.time for c in older):
        raise DoubtfulChoiceError("it is unknown whether its replica or its backup is newer", _options({(): history}))
    is_good_replica = best.kind == Kind.REPLICA and not (best.flaw or best.unavailable)
    if is_good_replica and abs(newest.time - best.time) <= MAX_REPLICA_LAG_SECONDS:
        return best
    if newest.is_legacy:
        reason = "its backups are of an earlier version, and have no manifest"
        raise DoubtfulChoiceError(reason, [*history[:MAX_NAMED], *_options({(): history})])
    if best is newest and not best.unavailable:
        return best
    reason = "cannot be used" if newest.unavailable else "is worse than an older one"
    raise DoubtfulChoiceError(f"its newest copy {reason}", _options({(): history}))


def _options(histories: _Histories) -> list[Candidate]:
    """Returns each volume's copies on nodes, and its newest, newest available and best backup on and off the branch."""
    options = []
    for history in histories.values():
        named = []
        for is_off_branch in (False, True):
            backups = [c for c in history if c.kind == Kind.BACKUP and c.is_off_branch == is_off_branch]
            available = [backup for backup in backups if not backup.unavailable]
            named += [*backups[:1], *available[:1], *sorted(available, key=lambda backup: -backup.quality)[:1]]
        options += [candidate for candidate in history if candidate.kind != Kind.BACKUP or candidate in named]
    return options


def find_backup(backups: Sequence[Manifest], prefix: str) -> Manifest:
    """Returns the backup with this ID, or the only one whose ID begins so. Raises CommandError."""
    found = {backup.id: backup for backup in backups if len(prefix) >= MIN_ID_LENGTH and backup.id.startswith(prefix)}
    if len(found) != 1:
        count = "several backups have" if found else "no backup has"
        raise CommandError(f"{count} the ID {prefix!r}; `skiff backup list` shows them")
    return found.popitem()[1]


def since_downgrade(backups: Sequence[Manifest]) -> Manifest | None:
    """Returns the last of a cluster's backups if an earlier version has written it after the last manifest.

    Those of workers do not count, since they can have any date.
    """
    last = {backup.repository: backup for backup in sorted(backups, key=lambda b: b.sequence) if backup.sequence}
    if not last:
        return None
    covered = max(max(backup.time, backup.legacyTime) for backup in last.values())
    later = [backup for backup in backups if backup.is_legacy and backup.datastore_nodes and backup.time > covered]
    return max(later, key=lambda backup: backup.time, default=None)


def rollbacks_since(backups: Sequence[Manifest], backup: Manifest) -> list[str]:
    """Returns the namespaces whose rollback has saved its state after a backup began."""
    first = backup.concurrentFrom or backup.sequence
    later = [other for other in backups if other.clusterId == backup.clusterId and other.sequence >= first]
    return sorted({saved.namespace for saved in later if saved.namespace})


def check_not_rolled_back(chosen: Candidate, candidates: Sequence[Candidate]) -> None:
    """Raises DoubtfulChoiceError if a rollback has saved the same data after the chosen backup began.

    This is for data that have no record of their branch, such as those of a deleted volume.
    """
    first = chosen.concurrent_from or chosen.sequence
    if any(copy.needs_request and copy.sequence >= first and copy.name != chosen.name for copy in candidates):
        backups = [copy for copy in candidates if copy.entries and not copy.needs_request]
        newest = sorted(backups, key=lambda copy: -copy.sequence)[:MAX_NAMED]
        raise DoubtfulChoiceError("it was rolled back after its last backup began", newest)


def choose_backup(backups: Sequence[Manifest], advice: str = "choose one with --backup") -> Manifest:
    """Returns the backup whose datastore a restore takes by default. Raises CommandError if the owner has to choose."""
    hint = f"{advice}; `skiff backup list` shows them"
    ordered = sorted((b for b in backups if not b.namespace), key=lambda backup: (backup.sequence, backup.time))
    if not ordered:
        raise CommandError("the repository has no such backup; `skiff backup list` shows what it has")
    if len({backup.clusterId for backup in ordered}) > 1:
        raise CommandError(f"the repository has backups of several clusters; {hint}")
    last = ordered[-1]
    if last.is_legacy:
        described = f"{last.short_id}, by node {last.nodes[0].name} at {timestamps.format(last.time)}"
        raise CommandError(f"these backups have no manifest. The one with the latest date is {described}; {hint}")
    for backup in reversed(ordered):
        if not backup.is_legacy and backup.defects < last.defects - {UNCHECKED}:
            defects = ", ".join(sorted(last.defects - backup.defects))
            raise CommandError(
                f"the newest backup, {last.short_id}, is worse than an older one, {backup.short_id} ({defects}); {hint}"
            )
    return last


def use_flag(claim: str, copy: str) -> str:
    """Returns the arguments by which the owner chooses a copy."""
    return shell_command("--use", f"{claim}={copy}")
