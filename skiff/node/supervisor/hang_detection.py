"""Decides whether a process that does not respond is hung, or only slow. See docs/decisions/0049-health-checks.md."""

import os
import re
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from component_base.processes import read_text_or_empty

#: A sleeping or stopped process is hung after this many failed probes in a row.
FAILURE_THRESHOLD = 6
#: A busy process is hung after it has used this much CPU time without responding.
BUSY_CPU_SECONDS = 300.0
#: A process that used less CPU time between two probes counts as sleeping.
IDLE_CPU_SECONDS = 0.2
#: Unless its main thread woke up more often than this, as that of a listener does which throttles a connection flood.
IDLE_WAKEUPS = 1000
#: Each hang doubles both limits, up to this factor, until the process has passed this many probes in a row.
MAX_FACTOR, RECOVERY_PROBES = 16, 180


@dataclass(frozen=True, slots=True)
class ProcessSample:
    """The scheduler's view of a process. `states` has one letter per thread, as in proc_pid_stat(5)."""

    states: str
    cpu_seconds: float = 0.0
    major_faults: int = 0
    wakeups: int = 0

    def describe(self) -> str:
        """Returns the likely reason why the process does not respond."""
        reasons = {
            "T": "it was stopped by a signal",
            "t": "a debugger has stopped it",
            "D": "it is blocked in the kernel, probably on a disk",
            "R": "it is busy, or the host is overloaded",
        }
        return next((reason for state, reason in reasons.items() if state in self.states), "it is idle")


def _stat(path: str) -> list[str]:
    return read_text_or_empty(Path(path, "stat")).rpartition(")")[2].split()


def is_stopped(pid: int) -> bool:
    return _stat(f"/proc/{pid}")[:1] == ["T"]


def sample(pids: Iterable[int]) -> ProcessSample:
    """Reads the combined state of some processes, leaving out those that have exited."""
    states = ""
    ticks = faults = wakeups = 0
    for pid in pids:
        with suppress(OSError, IndexError):
            fields = _stat(f"/proc/{pid}")
            faults += int(fields[9])
            ticks += int(fields[11]) + int(fields[12])
            for thread in os.listdir(f"/proc/{pid}/task"):
                states += "".join(_stat(f"/proc/{pid}/task/{thread}")[:1])
            status = read_text_or_empty(Path(f"/proc/{pid}/status"))
            wakeups += int(re.findall(r"\nvoluntary_ctxt_switches:\s*(\d+)", status)[0])
    return ProcessSample(states, ticks / os.sysconf("SC_CLK_TCK"), faults, wakeups)


class HangDetector:
    """Evaluates the liveness probes of one component, across its restarts.

    It counts probes and CPU time, never elapsed time, so a suspended host costs one failure at most.
    """

    def __init__(self) -> None:
        self._factor = 1
        self._successes = 0
        self._failures = 0.0
        self._previous: ProcessSample | None = None

    def reset(self) -> None:
        """Forgets the failed probes, as for a new process."""
        self._failures = 0.0
        self._previous = None

    def record_success(self) -> None:
        self.reset()
        self._successes += 1
        if self._successes >= RECOVERY_PROBES:
            self._factor = 1

    def record_failure(self, current: ProcessSample, has_started: bool) -> bool:
        """Returns whether the process should be killed. `has_started` says whether it has ever responded."""
        previous = self._previous or current
        self._previous = current
        self._successes = 0
        used = max(0.0, current.cpu_seconds - previous.cpu_seconds)
        waits_for_disk = "D" in current.states or current.major_faults > previous.major_faults
        if "T" in current.states:
            self._failures += self._factor  # slowness cannot explain this, so the limit does not grow
        elif not has_started or waits_for_disk or "t" in current.states:
            self._failures = 0.0
        elif "R" in current.states or used > IDLE_CPU_SECONDS or current.wakeups - previous.wakeups > IDLE_WAKEUPS:
            self._failures += min(1.0, FAILURE_THRESHOLD * used / BUSY_CPU_SECONDS)
        else:
            self._failures += 1
        if self._failures < FAILURE_THRESHOLD * self._factor:
            return False
        self._factor = min(MAX_FACTOR, 2 * self._factor)
        return True
