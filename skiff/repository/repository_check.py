"""Reads back a share of the repository before each backup, and repairs what it finds.

restic never uploads data that its index lists. So without this, every later backup would inherit any damage.
"""

import math
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import TypeVar

import msgspec

from component_base.durability import make_directories, write_private
from skiff.node.config.settings import Layout
from skiff.repository import file_destination
from skiff.repository.restic import RepositoryAccess, Restic, ResticError
from skiff.repository.restic_output import Damage

DAY_SECONDS = 86_400.0
#: All data are read in this time. If runs were missed, the first one after a month reads everything.
CYCLE_SECONDS, MONTH_SECONDS = 24 * DAY_SECONDS, 30 * DAY_SECONDS
#: A small repository is read more often than that.
MIN_BYTES_PER_DAY = 1e9
#: restic's limit for --read-data-subset.
MAX_PARTS = 256
T = TypeVar("T")


class CheckState(msgspec.Struct, kw_only=True):
    """What a node knows about the integrity of one repository. Times are in seconds since the epoch."""

    #: The current cycle has read `parts_read` of `parts` shares of the data.
    parts: int = 0
    parts_read: int = 0
    cycle_started: float = 0.0
    cycle_completed: float = 0.0
    #: Whether snapshots lack data that a repair has removed.
    has_missing_data: bool = False
    #: The mount points that held the repository's directory at the last backup.
    mounts: frozenset[str] = frozenset()
    #: Whether this node has ever seen that directory. Not every control-plane node needs to.
    is_used: bool = False
    #: By how many steps timeouts have lowered what a prune may copy; see `worker_prune`.
    slow_prunes: int = 0

    def plan(self, size: int, interval: float, now: float) -> None:
        """Begins a new cycle if one is due. `size` is in bytes, and `interval` is 0 for manual backups."""
        if self.parts_read >= self.parts:
            interval = interval or DAY_SECONDS
            by_size = math.ceil(size / (MIN_BYTES_PER_DAY * interval / DAY_SECONDS))
            self.begin_cycle(max(1, min(by_size, int(CYCLE_SECONDS / interval), MAX_PARTS)), now)
        elif abs(now - self.cycle_started) > MONTH_SECONDS:
            self.begin_cycle(1, now)

    def begin_cycle(self, parts: int, now: float) -> None:
        self.parts, self.parts_read, self.cycle_started = parts, 0, now


def load(layout: Layout, access: RepositoryAccess) -> CheckState:
    try:
        return msgspec.json.decode(_path(layout, access).read_bytes(), type=CheckState)
    except (OSError, msgspec.DecodeError):
        return CheckState()


def save(layout: Layout, access: RepositoryAccess, state: CheckState) -> None:
    with suppress(OSError):  # the disk may be full
        make_directories(layout.backup_records, 0o700)
        write_private(_path(layout, access), msgspec.json.encode(state))


def last_sequence(layout: Layout) -> int:
    """Returns the highest sequence that this node has given to a record of any repository."""
    try:
        return int((layout.backup_records / "sequence").read_text())
    except (OSError, ValueError):
        return 0


def save_sequence(layout: Layout, sequence: int) -> None:
    with suppress(OSError):  # the disk may be full
        make_directories(layout.backup_records, 0o700)
        write_private(layout.backup_records / "sequence", str(sequence).encode())


def require_mounts(layout: Layout, access: RepositoryAccess) -> None:
    """Raises CommandError if the disk of a repository is not mounted, and records it otherwise. Raises OSError."""
    if (directory := Path(access.location)).is_absolute():
        state = load(layout, access)
        exists = (directory / "config").exists()  # then it may have moved to another disk
        state.mounts = file_destination.require_mounts(directory, frozenset() if exists else state.mounts)
        state.is_used |= exists
        save(layout, access, state)


def request_full_check(layout: Layout, access: RepositoryAccess, now: float) -> None:
    """Makes the next backup read all data first."""
    state = load(layout, access)
    state.begin_cycle(1, now)
    state.cycle_completed = 0.0
    save(layout, access, state)


def _path(layout: Layout, access: RepositoryAccess) -> Path:
    return layout.backup_records / f"check-{access.digest}.json"


def check_and_repair(restic: Restic, state: CheckState, now: float, report: Callable[[str], None]) -> str:
    """Reads the next share, and updates `state`. Returns the error that it has repaired, or "".

    Raises ResticError or OSError if the repository cannot be checked or stays damaged.
    """
    share = f"{state.parts_read + 1}/{state.parts}"
    report(f"checking {restic.access}, and reading {'all' if state.parts == 1 else f'part {share}'} of its data")
    # Without a lock, other nodes need not wait. But their writes can look like damage.
    damage = restic.check(share, lock=False)
    found = ""
    if damage.error:
        damage = restic.check(share)
    elif damage.has_missing_data:
        damage, found = _recover_unindexed_data(restic, damage, is_known=state.has_missing_data)
    if damage.error:
        found = damage.error
        report(f"the repository is damaged: {found}")
        state.cycle_completed = 0.0
        restic.repair(damage)
        state.begin_cycle(1, now)  # where there is one error, there may be more
        if (damage := restic.check("1/1")).error:
            restic.repair(damage)
            damage = restic.check("1/1")
        if damage.error:
            raise ResticError(f"it is still damaged after a repair: {damage.error}")
    state.has_missing_data = damage.has_missing_data
    state.parts_read += 1
    if state.parts_read == state.parts:
        state.cycle_completed = now
    return found


def _recover_unindexed_data(restic: Restic, damage: Damage, is_known: bool) -> tuple[Damage, str]:
    """Returns the remaining damage and the repaired error. An index file may be gone, or a pack file may be back."""
    try:
        if not is_known and not (damage := restic.check()).has_missing_data:
            return damage, ""
        if not damage.error:
            restic.rebuild_index()
            damage = restic.check()
    except ResticError:
        if not is_known:
            raise
    return damage, "" if is_known or damage.has_missing_data else "its index was incomplete"


def incomplete(restic: Restic, parts: Sequence[tuple[T, Sequence[str]]]) -> set[T]:
    """Returns the keys of those (key, snapshots) that lack data, by bisection. Raises ResticError, OSError."""
    if not parts or restic.is_complete([snapshot for _, snapshots in parts for snapshot in snapshots]):
        return set()
    if not (half := len(parts) // 2):
        return {parts[0][0]}
    return incomplete(restic, parts[:half]) | incomplete(restic, parts[half:])
