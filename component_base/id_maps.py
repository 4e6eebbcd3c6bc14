"""The user and group IDs that exist in this process's user namespace; see user_namespaces(7)."""

import functools
from pathlib import Path
from typing import Literal

from component_base.processes import read_text_or_empty

#: The number of IDs in the initial user namespace.
ALL_IDS = 2**32 - 1


@functools.cache
def mapped_ids(kind: Literal["uid", "gid"]) -> tuple[range, ...]:
    """Returns the lines of /proc/self/uid_map or gid_map, as ranges of IDs inside the namespace."""
    lines = [list(map(int, line.split())) for line in read_text_or_empty(Path(f"/proc/self/{kind}_map")).splitlines()]
    return tuple(range(first, first + count) for first, _, count in lines) or (range(ALL_IDS),)


def in_user_namespace() -> bool:
    """Returns whether this process lacks the host's IDs, and so has no capabilities on the host."""
    return mapped_ids("uid") != (range(ALL_IDS),)


class UnmappedIdError(OSError):
    """A user or group does not exist in this user namespace. The kernel would only report "Invalid argument"."""


def require_mapped(kind: Literal["uid", "gid"], *numbers: int | None) -> None:
    """Raises UnmappedIdError unless each of these IDs is None or exists in this user namespace."""
    ranges = mapped_ids(kind)
    for number in numbers:
        if number is not None and in_user_namespace() and not any(number in ids for ids in ranges):
            raise UnmappedIdError(
                f"{kind.upper()} {number} is not mapped on this rootless node, whose highest is "
                f"{max(ids[-1] for ids in ranges)}; set a lower one in the securityContext, or extend /etc/sub{kind}"
            )
