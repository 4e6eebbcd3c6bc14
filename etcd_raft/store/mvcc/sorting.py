"""Sorts in short steps, so that the event loop's thread can run: one `sorted` call holds the GIL."""

from bisect import bisect_right
from collections.abc import Callable

#: Lets other threads run. Without it, an event loop waits 5 ms for the lock after each TLS record that it reads.
Pause = Callable[[], object]


def sorted_in_steps(keys: list[bytes], step: int = 4096, pause: Pause = tuple) -> list[bytes]:
    """Returns `keys` sorted, working in short steps so that the GIL is never held for long.

    Sorts runs of `step` keys and merges them range by range, calling `pause` between steps.
    """

    def sort_run(run_keys: list[bytes]) -> list[bytes]:
        pause()
        return sorted(run_keys)

    runs = [sort_run(keys[start : start + step]) for start in range(0, len(keys), step)]
    sample = sorted([key for run in runs for key in run[::-64]], reverse=True)
    result: list[bytes] = []
    for last in reversed(sample[:: step // 64]):
        part: list[bytes] = []
        for run in runs:
            end = bisect_right(run, last)
            part += run[:end]
            del run[:end]
        result += sort_run(part)
    return result
