"""What a node keeps between its checks. With it, a control-plane node can report that the API is unavailable."""

from collections.abc import Iterator
from contextlib import suppress
from functools import partial
from pathlib import Path

import msgspec

from component_base.durability import write_private
from contracts.problems import ProblemList
from skiff.alerts.receivers import AlertSettings
from skiff.health import isolation
from skiff.node.config.settings import Layout

DISK_SECONDS = 15.0


class LocalState(msgspec.Struct, kw_only=True):
    #: The settings as they were last read from the API, with the URLs.
    settings: AlertSettings = AlertSettings()
    #: Tracks the one problem that cannot be in the cluster's list.
    outage: ProblemList = ProblemList()


def _paths(layout: Layout) -> tuple[Path, Path]:
    """Returns a file that can be written while the disk is full, and one that survives a reboot."""
    return layout.run / layout.alerts.name, layout.alerts


def load(layout: Layout) -> LocalState:
    for path in _paths(layout):
        with suppress(OSError, msgspec.DecodeError):
            return msgspec.json.decode(path.read_bytes(), type=LocalState)
    return LocalState()


def save(layout: Layout, state: LocalState) -> None:
    """Writes the files that differ. Ignores a full or frozen disk, which is when notifications are needed."""

    def write(path: Path) -> Iterator[bool]:
        yield write_private(path, msgspec.json.encode(state))

    jobs = [(str(path), partial(write, path)) for path in _paths(layout)]
    isolation.run_jobs(jobs, DISK_SECONDS, serial_seconds=isolation.SERIAL_SECONDS)
