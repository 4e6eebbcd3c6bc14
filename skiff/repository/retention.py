"""Decides which scheduled backups expire. A backup is only ever displaced by newer ones that are at least as good."""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from datetime import UTC, datetime
from itertools import starmap
from pathlib import Path
from typing import Protocol, TypeVar

import msgspec
from msgspec.structs import asdict, replace

from component_base import clock_steps
from contracts.backup_manifests import UNCHECKED, Manifest, ManifestVolume
from contracts.storage_operations import ScheduleSpec
from contracts.volume_records import TRUNK, Branch
from skiff.node.config import backup_schedule
from skiff.repository import archive, branches, manifests

#: How long a lower retention waits if nobody has confirmed it.
UNCONFIRMED_SECONDS = 7 * 86_400.0
#: How long a volume's last good backup stays after its PVC was created again with another volume.
#: Clock steps do not count, so they must be known for as long.
PREDECESSOR_SECONDS = clock_steps.MEMORY


class Backup(Protocol):
    @property
    def cluster_id(self) -> str: ...

    @property
    def defects(self) -> frozenset[str]:
        """Labels, such as "empty", for the ways in which this backup is incomplete.

        It cannot cause an older backup without these defects to expire.
        """


T = TypeVar("T", bound=Backup)


def expired(backups: Sequence[T], keep: int) -> list[T]:
    """Returns the backups that may be deleted, because the same cluster has at least `keep` newer backups that are no
    less complete.

    `backups` is ordered oldest first. Backups without a cluster ID, which earlier versions wrote, never expire.
    """

    def displaces(newer: T, older: T) -> bool:
        return bool(older.cluster_id) and newer.cluster_id == older.cluster_id and newer.defects <= older.defects

    return [
        backup
        for index, backup in enumerate(backups)
        if sum(displaces(newer, backup) for newer in backups[index + 1 :]) >= keep
    ]


class RetentionPolicy(msgspec.Struct, frozen=True, kw_only=True):
    """How many backups a repository keeps: the last ones, and the last of each UTC day, ISO week and month."""

    keep: int
    keep_daily: int = 0
    keep_weekly: int = 0
    keep_monthly: int = 0

    @classmethod
    def of(cls, spec: ScheduleSpec) -> "RetentionPolicy":
        if not spec.expire:
            return KEEP_ALL
        return cls(
            keep=spec.keep, keep_daily=spec.keepDaily, keep_weekly=spec.keepWeekly, keep_monthly=spec.keepMonthly
        )

    def union(self, other: "RetentionPolicy") -> "RetentionPolicy":
        """Returns the policy that keeps what either of the two keeps."""
        return RetentionPolicy(**{name: max(count, getattr(other, name)) for name, count in asdict(self).items()})

    def covers(self, other: "RetentionPolicy") -> bool:
        """Returns whether none of its counts is lower than that of `other`."""
        return self.union(other) == self


KEEP_ALL = RetentionPolicy(keep=1 << 30)


class AppliedRetention(msgspec.Struct, frozen=True, kw_only=True):
    """The retention that is in force for a schedule, and a lower one that nobody has confirmed."""

    policy: RetentionPolicy = KEEP_ALL
    pending: RetentionPolicy | None = None
    #: Until `pending` applies, as of `time`, which is in seconds since the epoch.
    seconds_left: float = 0.0
    time: float = 0.0

    def advanced(
        self, wanted: RetentionPolicy, backups: Sequence[Manifest], now: float, interval: float
    ) -> "AppliedRetention":
        """Returns the state at the last of `backups`. A clock step or a downtime counts as one `interval` at most."""
        if self.pending == wanted:
            seconds_left = self.seconds_left - min(max(0.0, now - self.time), interval)
        else:
            seconds_left = UNCONFIRMED_SECONDS if _expired_only_by(backups, self.policy, wanted, now) else 0.0
        if seconds_left <= 0:
            return AppliedRetention(policy=wanted)
        return AppliedRetention(policy=self.policy.union(wanted), pending=wanted, seconds_left=seconds_left, time=now)


def expired_by_change(
    backups: Sequence[Manifest], before: RetentionPolicy, after: RetentionPolicy, now: float
) -> list[Manifest]:
    """Returns those of one schedule's backups, ordered oldest first, that only `after` removes at its next backup."""
    following = [replace(last, id="next", cycle=last.cycle + 1, time=now) for last in backups[-1:]]
    return _expired_only_by([*backups, *following], before, after, now)


def _expired_only_by(
    backups: Sequence[Manifest], before: RetentionPolicy, after: RetentionPolicy, now: float
) -> list[Manifest]:
    if after.covers(before):
        return []
    # One that stays only because newer ones are flawed expires with the next good one.
    all_alike = [replace(backup, nodes=(), volumes=()) for backup in backups]
    doomed = set[str]()
    for variant in (backups, all_alike):
        anyway = {backup.id for backup in expired_manifests(variant, before, now)}
        doomed |= {backup.id for backup in expired_manifests(variant, after, now)} - anyway
    return [backup for backup in backups if backup.id in doomed]


def expired_manifests(
    backups: Sequence[Manifest],
    policy: RetentionPolicy,
    now: float,
    skipped_seconds: float = 0.0,
    current: Mapping[str, Branch] | None = None,
) -> list[Manifest]:
    """Returns those of one schedule's backups, ordered oldest first, that the policy does not keep.

    While a kept backup has a worse copy of a volume, or none, the last `keep` better copies stay too.
    `skipped_seconds`, by which the clock has recently stepped forward, are no part of PREDECESSOR_SECONDS.
    `current` has the branches in the volumes' records. A backup that ran during a restore has earlier ones.
    """
    if len(backups) <= policy.keep:
        return []
    qualities = {backup.id: _qualities(backup) for backup in backups}
    defects = {backup.id: backup.defects for backup in backups}
    required = _last_of_periods(backups, policy, now)
    required |= _last_of_predecessors(backups, qualities, now - skipped_seconds)
    required |= _last_before_shrinking(backups, qualities, now - skipped_seconds)
    kept: dict[str, int] = {}

    def is_needed_for(volume: str, quality: _Quality) -> bool:
        newer = [(qualities[other][volume] >= quality, kept[other]) for other in kept if volume in qualities[other]]
        good_cycles = {cycle for is_as_good, cycle in newer if is_as_good}
        return not all(is_as_good for is_as_good, _ in newer) and len(good_cycles) < policy.keep

    for backup in reversed(backups):
        displacing = {cycle for other, cycle in kept.items() if defects[other] <= defects[backup.id]}
        is_displaced = len(displacing - {backup.cycle}) >= policy.keep
        if backup.id in required or not is_displaced or any(starmap(is_needed_for, qualities[backup.id].items())):
            kept[backup.id] = backup.cycle
    volumes = {name for identifier in kept for name in qualities[identifier]}
    restored = {**branches.last_recorded(backups), **(current or {})}
    needed = {
        _best_on_branch(backups, qualities, name, branch)
        for name, branch in restored.items()
        if name in volumes and branch != TRUNK
    }
    return [backup for backup in backups if backup.id not in kept and backup.id not in needed]


_Quality = tuple[int, ...]


def _qualities(backup: Manifest) -> dict[str, _Quality]:
    """Leaves out what only a worker knew of, since that could pin any number of backups."""
    return {
        volume.name: (
            bool(volume.snapshot) and UNCHECKED not in backup.node(volume.node).defects,
            *manifests.saved_data(volume).quality,
        )
        for volume in backup.volumes
        if volume.is_expected or not backup.node(volume.node).worker
    }


def _best_on_branch(
    backups: Sequence[Manifest], qualities: Mapping[str, Mapping[str, _Quality]], name: str, branch: Branch
) -> str:
    """Returns the ID of a volume's newest best backup on a branch, or "". Those of other branches cannot replace it."""
    found = []
    for backup in backups:
        for entry in filter(None, map(backup.volume, {name, branch.volume})):
            if (
                entry.snapshot
                and entry.name in qualities[backup.id]
                and branches.contains(branch, name, backup.id, entry)
            ):
                found.append((qualities[backup.id][entry.name], backup.sequence, backup.id))
    return max(found)[-1] if found else ""


def _last_of_periods(backups: Sequence[Manifest], policy: RetentionPolicy, now: float) -> set[str]:
    """A period in the future takes none of the places: either its backup's clock was wrong, or the present one is."""
    kept = set()
    for count, period in ((policy.keep_daily, "%F"), (policy.keep_weekly, "%G-%V"), (policy.keep_monthly, "%Y-%m")):
        by_period: dict[str, list[Manifest]] = {}
        for backup in reversed(backups) if count else ():
            by_period.setdefault(datetime.fromtimestamp(backup.time, UTC).strftime(period), []).append(backup)
        current = datetime.fromtimestamp(now, UTC).strftime(period)
        outdated = set(sorted(name for name in by_period if name <= current)[:-count])
        kept |= {min(group, key=_count_flaws).id for name, group in by_period.items() if name not in outdated}
    return kept


def _count_flaws(backup: Manifest) -> int:
    return len(backup.defects) + sum(
        bool(manifests.saved_data(volume).flaw) for volume in backup.volumes if volume.is_expected
    )


def _last_of_predecessors(
    backups: Sequence[Manifest], qualities: Mapping[str, Mapping[str, _Quality]], now: float
) -> set[str]:
    """Returns the best backup of each volume whose PVC has recently got a new, and so probably empty, one.

    Also returns the last backup with that new volume. Once the PVC is deleted, nothing else records the replacement.
    """
    bound = [(backup, volume) for backup in backups for volume in backup.volumes if volume.claimUid]
    successors: dict[str, ManifestVolume] = {}
    current: dict[str, str] = {}
    for _, volume in bound:
        successors[current.get(volume.claim, volume.name)] = volume
        successors.pop(volume.name, None)
        current[volume.claim] = volume.name
    best: dict[str, tuple[_Quality, int, str]] = {}
    for backup, volume in bound:
        successor = successors.get(volume.name)
        if volume.snapshot and successor and now - successor.created < PREDECESSOR_SECONDS:
            entry = qualities[backup.id][volume.name], backup.sequence, backup.id
            best[volume.name] = max(best.get(volume.name, entry), entry)
    last = {(volume.claim, volume.name): backup.id for backup, volume in bound}
    records = {last[successors[name].claim, successors[name].name] for name in best}
    return records | {identifier for _, _, identifier in best.values()}


def _last_before_shrinking(
    backups: Sequence[Manifest], qualities: Mapping[str, Mapping[str, _Quality]], now: float
) -> set[str]:
    """Returns the best and the last backup from before a host directory recently shrank, as on a replaced node.

    Also returns the first one after that. It tells when the period began, however long the node had been down.
    """
    histories: dict[str, list[tuple[Manifest, ManifestVolume]]] = {}
    for backup in backups:
        for volume in (volume for volume in backup.volumes if volume.hostPath and volume.snapshot):
            histories.setdefault(volume.name, []).append((backup, volume))
    kept = set[str]()
    for name, history in histories.items():
        recent = [volume for backup, volume in history if now - backup.time < PREDECESSOR_SECONDS]
        older = [volume for backup, volume in history if now - backup.time >= PREDECESSOR_SECONDS]
        largest = sorted(recent, key=lambda volume: volume.allocatedBytes)[-1:]
        for reference in (*older[-1:], *largest):
            if manifests.has_shrunk(reference, history[-1][1]):
                whole = [i for i, (_, volume) in enumerate(history) if not manifests.has_shrunk(reference, volume)]
                _, best = max((qualities[history[i][0].id][name], i) for i in whole)
                kept |= {history[i][0].id for i in (best, whole[-1], whole[-1] + 1)}
    return kept


def expired_files(backups: backup_schedule.BackupSchedule, now: float) -> list[Path]:
    """Returns this node's expired backup files. Unreadable files neither count nor expire."""
    readable = {}
    for _, path in backup_schedule.list_backups(backups, now):
        with suppress(archive.BackupArchiveError, OSError):
            readable[path] = archive.read_contents(path).summary
    old = expired(list(readable.values()), backups.keep)
    return [path for path, summary in readable.items() if any(summary is candidate for candidate in old)]


def rotate_files(backups: backup_schedule.BackupSchedule, now: float) -> None:
    """Deletes this node's expired backup files. Raises OSError."""
    for path in expired_files(backups, now):
        path.unlink(missing_ok=True)
