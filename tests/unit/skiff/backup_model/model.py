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


def most_backups(policy: Policy, backups: Sequence[Backup], date: int, predecessors: int) -> int:
    """Returns how many of one schedule's backups may stay. Better ones may stand in for each kind of flaw."""
    flaws = len(MARKS) * len({volume for backup in backups for volume in backup.flawed_volumes})
    flaws += any(not backup.claims for backup in backups)
    return sum(policy) + flaws * policy.last + predecessors + sum(backup.date > date for backup in backups)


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
        if other.volume == chosen.volume and other.moment > chosen.moment and not other.is_lost:
            assert other.name in named, f"chose {chosen} without naming the newer {other}"
