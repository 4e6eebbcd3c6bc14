"""Decides which tests a mutant gets next. Pure.

Most mutants fail the first test that reaches them, while a survivor costs all such tests. So all mutants get their
most promising tests before any gets more, and the score is a lower bound that rises with each round.
"""

import math
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from itertools import accumulate
from typing import TypeVar

#: For each round, how long the tests of one mutant may take. It always gets one test, however slow.
ROUND_SECONDS = (0.25, 0.5, 1.0, 2.0, 4.0, 8.0, math.inf)
Test = TypeVar("Test")


def run_rounds(
    count: int,
    required_kills: int,
    candidates: Callable[[int], Iterable[Test]],
    seconds: Mapping[Test, float],
    find_killer: Callable[[int, Sequence[Test]], Test | None],
) -> Iterator[tuple[int, Test | None]]:
    """Yields the number of each decided mutant with the test that killed it, or None if it passed all its candidates.

    `candidates` returns the tests that could notice a mutant, the most promising first.
    Ends after the round in which `required_kills` mutants have been killed.
    """
    passed: dict[int, set[Test]] = {number: set() for number in range(count)}
    killed = 0
    for limit in ROUND_SECONDS:
        for number in list(passed):
            left = [test for test in candidates(number) if test not in passed[number]]
            fitting = sum(total <= limit for total in accumulate(seconds[test] for test in left))
            tests = left[: max(fitting, 1)]
            killer = find_killer(number, tests)
            passed[number].update(tests)
            if killer is not None or tests == left:
                del passed[number]
                killed += killer is not None
                yield number, killer
        if killed >= required_kills:
            return
