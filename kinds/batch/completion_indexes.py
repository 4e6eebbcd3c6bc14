"""Parses the completion index lists of Indexed Jobs, such as `1,3-5,7`."""

from contextlib import suppress

from apimachinery.fields import quote


def count_indexes(text: str, completions: int) -> int:
    """Returns the number of Job completion indexes in a list such as `1,3-5`.

    Raises ValueError if an index is invalid, out of order, or not below `completions`.
    """
    total = 0
    last = -1
    for part in text.split(",") if text else ():
        first, end = _parse_interval(part, completions)
        if last >= first:
            raise ValueError(f"non-increasing order, previous: {last}, current: {first}")
        total += end - first + 1
        last = end
    return total


def expand_completion_indexes(text: str) -> set[int]:
    """Expands a valid index list such as `1,3-5` into a set."""
    indexes: set[int] = set()
    for part in text.split(",") if text else ():
        first, dash, end = part.partition("-")
        indexes.update(range(int(first), int(end if dash else first) + 1))
    return indexes


def first_common_index(left: str, right: str, completions: int) -> int | None:
    """Returns the first Job completion index that occurs in both lists (such as `1,3-5`), or None.

    Invalid intervals are skipped.
    """
    left_intervals, right_intervals = (_valid_intervals(text, completions) for text in (left, right))
    while left_intervals and right_intervals:
        (first, last), (start, end) = left_intervals[-1], right_intervals[-1]
        if first <= end and start <= last:
            return max(first, start)
        (left_intervals if first <= start else right_intervals).pop()
    return None


def _valid_intervals(text: str, completions: int) -> list[tuple[int, int]]:
    """Returns the valid intervals in reverse order."""
    intervals = []
    for part in reversed(text.split(",")) if text else ():
        with suppress(ValueError):
            intervals.append(_parse_interval(part, completions))
    return intervals


def _parse_interval(text: str, completions: int) -> tuple[int, int]:
    first, dash, last = text.partition("-")
    for index in (first, last) if dash else (first,):
        if not (index.isascii() and index.isdigit()):
            raise ValueError(f"cannot convert string to integer for index: {quote(index)}")
        if int(index) >= completions:
            raise ValueError(f"too large index: {quote(index)}")
    if dash and int(first) >= int(last):
        raise ValueError(f"non-increasing order, previous: {first}, current: {last}")
    return int(first), int(last if dash else first)
