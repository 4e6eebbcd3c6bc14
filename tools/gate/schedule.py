"""Decides which suites run at the same time, so that those that compute use the CPU while others wait."""

from collections.abc import Sequence

from tools.gate.suites import Suite

#: How many cores the running suites may reserve for each real one. Their use comes in bursts, so less leaves cores
#: idle; more only brings tests closer to their timeouts.
OVERCOMMIT = 1.75


def next_suite(waiting: Sequence[Suite], running: Sequence[Suite], cores: float) -> Suite | None:
    """Returns the suite to start now on a host with `cores`, or None if a running one has to end first.

    The suites that guard main end before any other starts. Among those that fit, the longest goes first.
    """
    guards_remain = any(suite.guards_main for suite in (*waiting, *running))
    ready = [suite for suite in waiting if suite.guards_main == guards_remain]
    if running:
        free = OVERCOMMIT * cores - sum(suite.cores for suite in running)
        ready = [suite for suite in ready if suite.cores <= free]
    return max(ready, key=lambda suite: suite.minutes, default=None)


def estimate_minutes(suites: Sequence[Suite], cores: float) -> float:
    """Returns how long `suites` take on a host with `cores`, if each needs its listed minutes."""
    waiting = list(suites)
    running: list[tuple[float, Suite]] = []
    now = 0.0
    while waiting or running:
        if suite := next_suite(waiting, [suite for _, suite in running], cores):
            waiting.remove(suite)
            running.append((now + suite.minutes, suite))
        else:
            running.sort(key=lambda entry: entry[0])
            now, _ = running.pop(0)
    return now
