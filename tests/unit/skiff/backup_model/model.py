"""What a user may expect of backups. It knows the true contents and order of all copies, and none of skiff's code."""

from collections.abc import Collection, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import NamedTuple

DAY = 86_400
WEEK = 7 * DAY
#: From worst to best.
MARKS = ("inconsistent", "hooks", "consistent")
GOOD = MARKS.index("consistent")


class Policy(NamedTuple):
    last: int
    days: int = 0
    weeks: int = 0
    months: int = 0


@dataclass(frozen=True)
class Copy:
    kind: str
    name: str
    claim: str
    volume: str
    content: str
    #: The true time, which no clock step affects.
    moment: int
    quality: int = GOOD
    is_lost: bool = False
    #: Whether a rollback has saved it, for its undo.
    is_saved_state: bool = False


@dataclass
class History:
    """The true tree of all contents, and where each volume is in it."""

    #: By content, those from which it has developed, and itself.
    ancestors: dict[str, frozenset[str]] = field(default_factory=dict)
    #: By volume, its latest content, even if that is lost.
    heads: dict[str, str] = field(default_factory=dict)
    #: By volume, the last copy that has replaced its data and was not simply its latest replica, and when.
    origins: dict[str, tuple[Copy, int]] = field(default_factory=dict)

    def write(self, volume: str, content: str) -> None:
        self.ancestors[content] = self.ancestors.get(self.heads.get(volume, ""), frozenset()) | {content}
        self.heads[volume] = content

    def is_rejected(self, copy: Copy) -> bool:
        """Returns whether a copy has writes that its volume has since dropped."""
        return copy.content not in self.ancestors.get(self.heads[copy.volume], {copy.content})

    def is_origin(self, volume: str, copy: Copy) -> bool:
        origin = self.origins.get(volume, (None,))[0]
        return origin is not None and (origin.kind, origin.name, origin.volume) == ("backup", copy.name, copy.volume)

    def defaults(self, volume: str, copies: Sequence[Copy]) -> list[Copy]:
        """Leaves out saved states, and the volume's backups from before its last restore, except the restored one."""
        since = self.origins.get(volume, (None, 0))[1]
        return [
            copy
            for copy in copies
            if self.is_origin(volume, copy)
            or not (copy.is_saved_state or (copy.kind == "backup" and copy.volume == volume and copy.moment < since))
        ]


@dataclass
class Backup:
    id: str
    repository: str
    is_scheduled: bool
    moment: int
    #: What the clock said.
    date: int
    copies: list[Copy]
    #: By volume, its PVC. Also for those whose data are missing.
    claims: dict[str, str]
    nodes: dict[str, str]
    snapshots: set[str] = field(repr=False)
    is_saved_state: bool = False

    @property
    def flawed_volumes(self) -> set[str]:
        return self.claims.keys() - {copy.volume for copy in self.copies if copy.quality == GOOD}


def kept_by(policy: Policy, backups: Sequence[Backup], date: int) -> list[set[str]]:
    """Returns sets of IDs, of each of which one must stay. `backups` are those of one schedule, oldest first."""
    kept = [{backup.id} for backup in backups[-policy.last :]]
    for unit, count in enumerate(policy[1:]):
        past = {_periods(backup.date)[unit] for backup in backups if backup.date <= date}
        for period in sorted(past, reverse=True)[:count]:
            group = [backup for backup in backups if _periods(backup.date)[unit] == period]
            is_perfect = group[-1].copies and not group[-1].flawed_volumes
            kept.append({backup.id for backup in (group[-1:] if is_perfect else group)})
    return kept


def _periods(date: int) -> tuple[tuple[int, ...], ...]:
    day = datetime.fromtimestamp(date, UTC)
    return (day.toordinal(),), day.isocalendar()[:2], (day.year, day.month)


def last_good(volume: str, backups: Sequence[Backup]) -> list[set[str]]:
    """Like `kept_by`, for a volume's last consistent backup."""
    return [{backup.id} for backup in backups if volume in backup.claims.keys() - backup.flawed_volumes][-1:]


def last_good_since_restore(volume: str, backups: Sequence[Backup], history: History) -> list[set[str]]:
    """Like `last_good`, among the backup that the volume was restored from and those since."""
    copies = history.defaults(volume, [copy for backup in backups for copy in backup.copies])
    own = [copy for copy in copies if copy.volume == volume or history.is_origin(volume, copy)]
    return [{copy.name} for copy in own if copy.quality == GOOD][-1:]


def most_backups(policy: Policy, backups: Sequence[Backup], date: int, pinned: int) -> int:
    """Returns how many of one schedule's backups may stay. Better ones may stand in for each kind of flaw.

    `pinned` is the number of volumes that were replaced or restored, each of which may keep one more.
    """
    flaws = len(MARKS) * len({volume for backup in backups for volume in backup.flawed_volumes})
    flaws += any(not backup.claims for backup in backups)
    return sum(policy) + flaws * policy.last + pinned + sum(backup.date > date for backup in backups)


def is_doubtful(copies: Sequence[Copy]) -> bool:
    """Returns whether no copy is plainly the right one."""
    if len({copy.volume for copy in copies}) != 1:
        return True
    newest = max(copies, key=lambda copy: copy.moment)
    return newest.is_lost or any(copy.quality > newest.quality for copy in copies if not copy.is_lost)


def check_default(chosen: Copy, eligible: Sequence[Copy]) -> None:
    """Checks a choice that nobody was asked about."""
    assert chosen in eligible, f"chose {chosen}, which was not asked for"
    assert not chosen.is_lost, f"chose the lost {chosen}"
    for other in eligible:
        assert other.volume == chosen.volume, f"guessed between volumes: {chosen} and {other}"
        assert other.is_lost or other.quality <= chosen.quality, f"chose a torn copy: {chosen} over {other}"
        is_excused = chosen.kind == "replica" and (other.is_lost or other.quality < GOOD)
        assert other.moment <= chosen.moment or is_excused, f"chose an older copy: {chosen} over {other}"


def check_named(chosen: Copy, copies: Sequence[Copy], named: Collection[str]) -> None:
    for other in copies:
        if (
            other.volume == chosen.volume
            and other.moment > chosen.moment
            and not (other.is_lost or other.is_saved_state)
        ):
            assert other.name in named, f"chose {chosen} without naming the newer {other}"
