"""Decides which suites run at the same time, so that those that compute use the CPU while others wait."""

from collections.abc import Sequence

from tools.gate.suites import Suite

#: How many cores the running suites may reserve for each real one. Their use comes in bursts, so less leaves cores
#: idle; more only brings tests closer to their timeouts.
OVERCOMMIT = 1.75


def next_suite(waiting: Sequence[Suite], running: Sequence[Suite], cores: float) -> Suite | None:
    """Returns the suite to start now on a host with `cores`, or None if a running one has to end first.

    The default suites end before any other starts. Among those that fit, the longest goes first.
    """
    defaults_remain = any(suite.default for suite in (*waiting, *running))
    ready = [suite for suite in waiting if suite.default == defaults_remain]
    if running:
        free = OVERCOMMIT * cores - sum(suite.cores for suite in running)
        ready = [suite for suite in ready if suite.cores <= free]
    return max(ready, key=lambda suite: suite.minutes, default=None)
