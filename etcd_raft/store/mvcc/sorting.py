"""Sorts beside an event loop. One call of `sorted` keeps the interpreter lock to its end, as would compiled code."""

from bisect import bisect_right


def sorted_in_steps(keys: list[bytes], step: int = 4096) -> list[bytes]:
    """Sorts runs of `step` keys, then merges them range by range. A sample tells where the ranges end."""
    runs = [sorted(keys[start : start + step]) for start in range(0, len(keys), step)]
    sample = sorted([key for run in runs for key in run[::-64]], reverse=True)
    result: list[bytes] = []
    for last in reversed(sample[:: step // 64]):
        part: list[bytes] = []
        for run in runs:
            end = bisect_right(run, last)
            part += run[:end]
            del run[:end]
        result += sorted(part)
    return result
