"""Adds the commands that have no API object to this node's history, also while its apiserver is down."""

import os
from collections.abc import Iterator
from contextlib import contextmanager, suppress

import msgspec

from component_base.clock import SystemClock
from component_base.durability import atomic_write
from component_base.responsive_directories import make_responsive_directory
from contracts.history import SPOOL_SUFFIX, Entry
from skiff.errors import CommandError
from skiff.node.config import settings
from skiff.node.config.component_processes import history_directory
from skiff.node.config.settings import Layout

MAX_FILES = 200


@contextmanager
def recording(layout: Layout, action: str, message: str) -> Iterator[list[str]]:
    """Records the block as ACTIONSucceeded, as ACTIONFailed, or as ACTIONIncomplete if it adds problems to the list.

    A block that exits, as at a declined prompt, is not recorded. Errors are left out, since they can quote anything.
    """
    start = SystemClock().now()
    problems: list[str] = []
    try:
        yield problems
    except (Exception, KeyboardInterrupt):
        _write(layout, action, "Failed", message, start)
        raise
    _write(layout, action, "Incomplete" if problems else "Succeeded", message, start)


def _write(layout: Layout, action: str, result: str, message: str, start: float) -> None:
    with suppress(OSError, CommandError):  # the history never fails a command
        node = settings.require(layout)
        directory = history_directory(node, layout)
        if directory is None:
            return
        make_responsive_directory(directory)
        if len(list(directory.glob(f"*{SPOOL_SUFFIX}"))) >= MAX_FILES:
            return
        entry = Entry(
            category="operation",
            reason=action + result,
            message=message.encode(errors="replace").decode(),
            start=start,
            end=SystemClock().now(),
            warning=result != "Succeeded",
            object=f"Node/{node.node_name}",
        )
        with atomic_write(directory / f"{os.urandom(8).hex()}{SPOOL_SUFFIX}", 0o644) as file:
            file.write(msgspec.json.encode(entry))
