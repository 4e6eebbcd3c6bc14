"""Notices steps of the wall clock, so that a wrong clock does not make data expire.

A step is wall time that has passed without running time, or the reverse. The time for which a host was off looks the
same as a wrong hardware clock, so it is a step too. A step is accepted once the host has run for `delay` seconds more.
`ClockHistory` is pure, and `ClockMonitor` keeps it in a file. All times are in seconds.
"""

import logging
from collections.abc import Callable
from pathlib import Path

import msgspec

from component_base.clock import SystemClock, boot_seconds
from component_base.durability import atomic_write
from component_base.processes import boot_id

log = logging.getLogger(__name__)
DEFAULT_DELAY = 86_400.0
#: Smaller steps are ignored.
TOLERANCE = 300.0
#: How often the file is written: normally, and while there are steps. A reboot loses the running time since then.
SAVE_INTERVAL, UNSETTLED_SAVE_INTERVAL = 3600.0, 600.0
#: Steps are routine if they have recurred for this many delays, as on a host that is off every night.
ROUTINE_DELAYS = 3
MAX_ROUTINE_STEP = 14 * 86_400.0
MAX_STEPS = 100
#: The running time for which `ClockHistory.skipped_seconds` includes a step.
MEMORY = 14 * 86_400.0


class Reading(msgspec.Struct, frozen=True):
    """A host's clocks at one moment."""

    boot_id: str
    #: CLOCK_BOOTTIME, which cannot be set.
    uptime: float
    #: Since the epoch.
    wall: float


class Step(msgspec.Struct, frozen=True):
    #: Positive if the clock went forward.
    size: float
    #: The running time since it was noticed.
    age: float = 0.0


class ClockHistory(msgspec.Struct, frozen=True):
    """The last reading, and the steps before it that are not accepted yet, oldest first."""

    last: Reading
    steps: tuple[Step, ...] = ()
    #: The running time for which there have been such steps without a break.
    unsettled: float = 0.0
    #: The accepted steps that are younger than MEMORY, oldest first.
    accepted: tuple[Step, ...] = ()

    def observe(self, reading: Reading, delay: float) -> "ClockHistory":
        """Returns the history after a new reading."""
        is_same_boot = reading.boot_id == self.last.boot_id and reading.uptime >= self.last.uptime
        running = reading.uptime - self.last.uptime if is_same_boot else reading.uptime
        aged = [Step(step.size, step.age + running) for step in (*self.accepted, *self.steps)]
        steps = [step for step in aged if step.age < delay]
        accepted = [step for step in aged if 0 < delay <= step.age < MEMORY]
        unsettled = self.unsettled + running if steps else 0.0
        size = reading.wall - self.last.wall - running
        unsaved = 0.0 if is_same_boot else SAVE_INTERVAL + UNSETTLED_SAVE_INTERVAL
        if delay and not -TOLERANCE <= size <= TOLERANCE + unsaved:
            steps.append(Step(size))
        return ClockHistory(reading, _bounded(steps), unsettled, _bounded(accepted))

    @property
    def accepted_time(self) -> float:
        """The wall time without the forward steps that are not accepted yet. For data that expire at a certain age."""
        return self.last.wall - sum(max(0.0, step.size) for step in self.steps)

    @property
    def skipped_seconds(self) -> float:
        """The sum of the recent forward steps, accepted or not. For periods in which somebody has to notice a loss."""
        return sum(max(0.0, step.size) for step in (*self.accepted, *self.steps))

    def expiry_wait(self, delay: float) -> float:
        """Returns the running time for which expiry by calendar still has to wait, or 0. Routine steps do not count."""
        ignored = MAX_ROUTINE_STEP if self.unsettled >= ROUTINE_DELAYS * delay else 0.0
        return max([0.0, *(delay - step.age for step in self.steps if abs(step.size) > ignored)])


def _bounded(steps: list[Step]) -> tuple[Step, ...]:
    """Merges the closest steps, so that the oldest still gets accepted."""
    while len(steps) > MAX_STEPS:
        index = min(range(MAX_STEPS), key=lambda i: steps[i].age - steps[i + 1].age)
        older, newer = steps[index : index + 2]
        steps[index : index + 2] = [Step(abs(older.size) + abs(newer.size), newer.age)]
    return tuple(steps)


def read_clocks() -> Reading:
    return Reading(boot_id(), boot_seconds(), SystemClock().now())


class ClockMonitor:
    """Keeps a `ClockHistory` in a file. Processes can share that without a lock, since each notices every lasting step.

    One of them should call `observe` every UNSETTLED_SAVE_INTERVAL, so that the running time before a reboot counts.
    """

    def __init__(self, path: Path, delay: float, read: Callable[[], Reading] = read_clocks) -> None:
        self._path = path
        self._delay = delay
        self._read = read
        #: The history while the file cannot be written.
        self._unsaved: ClockHistory | None = None

    def observe(self) -> ClockHistory:
        """Reads the clocks, and returns the history up to now. Blocks, and never raises OSError."""
        stored = self._unsaved or self._load()
        reading = self._read()
        history = stored.observe(reading, self._delay) if stored else ClockHistory(reading)
        has_stepped = bool(history.steps) and history.steps[-1].age == 0
        if has_stepped:
            log.info("the clock has stepped by %+.0f s, or the host was off; expiry waits", history.steps[-1].size)
        interval = UNSETTLED_SAVE_INTERVAL if history.steps else SAVE_INTERVAL
        is_recent = stored and stored.last.boot_id == reading.boot_id and reading.uptime < stored.last.uptime + interval
        if has_stepped or self._unsaved or not is_recent:
            self._save(history)
        return history

    def _load(self) -> ClockHistory | None:
        try:
            return msgspec.json.decode(self._path.read_bytes(), type=ClockHistory)
        except FileNotFoundError:
            return None
        except (OSError, msgspec.MsgspecError):
            return ClockHistory(Reading("", 0.0, 0.0))  # it may have had a step of any size

    def _save(self, history: ClockHistory) -> None:
        try:
            with atomic_write(self._path, 0o600) as file:
                file.write(msgspec.json.encode(history))
            self._unsaved = None
        except OSError as error:
            if self._unsaved is None:
                log.warning("cannot write %s: %s", self._path, error)
            self._unsaved = history
