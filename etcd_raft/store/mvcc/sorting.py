"""Sorts beside an event loop. One call of `sorted` keeps the interpreter lock to its end, as would compiled code."""

import time
from bisect import bisect_right


def sorted_in_steps(keys: list[bytes], step: int = 4096) -> list[bytes]:
    """Sorts runs of `step` keys, then merges them range by range. A sample tells where the ranges end."""
    runs = [_sorted(keys[start : start + step]) for start in range(0, len(keys), step)]
    sample = sorted([key for run in runs for key in run[::-64]], reverse=True)
    result: list[bytes] = []
    for last in reversed(sample[:: step // 64]):
        part: list[bytes] = []
        for run in runs:
            end = bisect_right(run, last)
            part += run[:end]
            del run[:end]
        result += _sorted(part)
    return result


def _sorted(keys: list[bytes]) -> list[bytes]:
    time.sleep(1e-5)  # otherwise the event loop waits 5 ms for the lock, after each TLS record that it reads
    return sorted(keys)
