"""Measures work without a clock."""

import gc
import sys
from collections.abc import Callable
from typing import Any


def lines_run(work: Callable[[], object]) -> int:
    """How many lines of Python `work` runs; those in loops count each time."""
    count, before = 0, sys.gettrace()

    def trace(frame: Any, event: str, argument: Any) -> Any:
        nonlocal count
        count += event == "line"
        return trace

    was_collecting = gc.isenabled()
    gc.disable()  # the finalizers of other tests' garbage would count, too
    sys.settrace(trace)
    try:
        work()
    finally:
        sys.settrace(before)
        if was_collecting:
            gc.enable()
    return count


class Counted(str):
    """A text whose comparisons count as lines: otherwise a search in a long list is only one."""

    __slots__ = ()
    __hash__ = str.__hash__

    def __eq__(self, other: object) -> bool:
        return super().__eq__(other)
