"""Parses the completion index lists of Indexed Jobs, such as `1,3-5,7`."""

from contextlib import suppress

from apimachinery.fields import quote


def count_indexes(text: str, completions: int) -> int:
    """How many indexes the list contains. Raises ValueError for an invalid index, a wrong order, or one beyond
    `completions`.
    """
    total = 0
    last = -1
    for part in text.split(",") if text else ():
        first, end = _interval(part, completions)
        if last >= first:
            raise ValueError(f"non-increasing order, previous: {last}, current: {first}")
        total += end - first + 1
        last = end
    return total


def members(text: str) -> set[int]:
    """Expands a valid index list such as `1,3-5` into a set."""
    found: set[int] = set()
    for part in text.split(",") if text else ():
        first, dash, end = part.partition("-")
        found.update(range(int(first), int(end if dash else first) + 1))
    return found


def first_shared(one: str, other: str, completions: int) -> int | None:
    """Returns the first index that two lists have in common. Invalid intervals are skipped."""
    mine, theirs = (_readable(text, completions) for text in (one, other))
    while mine and theirs:
        (first, last), (start, end) = mine[-1], theirs[-1]
        if first <= end and start <= last:
            return max(first, start)
        (mine if first <= start else theirs).pop()
    return None


def _readable(text: str, completions: int) -> list[tuple[int, int]]:
    """Returns the valid intervals in reverse order."""
    found = []
    for part in reversed(text.split(",")) if text else ():
        with suppress(ValueError):
            found.append(_interval(part, completions))
    return found


def _interval(text: str, completions: int) -> tuple[int, int]:
    first, dash, last = text.partition("-")
    for index in (first, last) if dash else (first,):
        if not (index.isascii() and index.isdigit()):
            raise ValueError(f"cannot convert string to integer for index: {quote(index)}")
        if int(index) >= completions:
            raise ValueError(f"too large index: {quote(index)}")
    if dash and int(first) >= int(last):
        raise ValueError(f"non-increasing order, previous: {first}, current: {last}")
    return int(first), int(last if dash else first)
