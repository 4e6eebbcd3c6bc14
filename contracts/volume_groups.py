"""Finds the volumes that must be captured and moved together, because pods connect them."""

from collections.abc import Collection, Iterable


def partition(volumes: Iterable[str], links: Iterable[Collection[str]]) -> list[list[str]]:
    """Returns the connected components of `volumes`, sorted. Each link joins its members; unknown ones are ignored."""
    group_of = {name: frozenset({name}) for name in volumes}
    for link in links:
        joined = frozenset[str]().union(*{group_of[name] for name in link if name in group_of})
        group_of.update(dict.fromkeys(joined, joined))
    return sorted(map(sorted, set(group_of.values())))
