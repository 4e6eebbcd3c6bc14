"""Divides a size limit of a backup among its namespaces, so that only the largest ones are affected by it. Pure."""

from collections import Counter
from collections.abc import Iterable, Mapping

MAX_NAMED = 10


def overflow(entries: Iterable[tuple[str, str, int]], limit: int) -> dict[str, str]:
    """Returns the owner of each (name, owner, size) that does not fit, by name. An owner's first entries are preferred.

    This is max-min fairness: an owner loses nothing while another keeps more.
    """
    used, ranked = Counter[str](), []
    for name, owner, size in entries:
        used[owner] += size
        ranked.append((used[owner], name, owner, size))
    left_out = {}
    for _, name, owner, size in sorted(ranked):
        limit -= size
        if limit < 0:
            left_out[name] = owner
    return left_out


def describe(left_out: Mapping[str, str]) -> str:
    """Names the owners in a result of `overflow`."""
    counts = Counter(left_out.values())
    named = [f"{count} volumes of {owner}" for owner, count in counts.most_common(MAX_NAMED)]
    return ", ".join(named) + (" and others" if len(counts) > MAX_NAMED else "")
