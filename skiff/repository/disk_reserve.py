"""Ends a download before it has filled a disk. The sizes in a backup cannot limit it, since a worker may forge them."""

import os
from collections.abc import Iterable
from pathlib import Path

from kubelet.volumes.local_path_store import MIN_FREE_FRACTION
from skiff.errors import CommandError

#: The kubelet's default eviction threshold.
MIN_FREE_INODES_FRACTION = 0.05


class NoSpaceError(CommandError):
    """A volume does not fit on the disk that it is restored to."""


class DiskReserve:
    """The blocks and inodes that must stay free on each filesystem.

    These are the kubelet's default eviction thresholds; or half of what was free at the first check, if that was less.
    """

    def __init__(self) -> None:
        self._by_device: dict[int, tuple[float, float]] = {}

    def check(self, directories: Iterable[Path]) -> None:
        """Raises NoSpaceError if the filesystem of a directory has less than its reserve, or OSError."""
        for directory in directories:
            free = os.statvfs(directory)
            initial = (
                _reserve(free.f_bavail, MIN_FREE_FRACTION * free.f_blocks),
                _reserve(free.f_favail, MIN_FREE_INODES_FRACTION * free.f_files),
            )
            blocks, inodes = self._by_device.setdefault(directory.stat().st_dev, initial)
            if free.f_bavail < blocks or free.f_favail < inodes:
                raise NoSpaceError(f"the download was stopped, since the disk of {directory} is getting too full")


def _reserve(free: int, threshold: float) -> float:
    return threshold if free >= threshold else free / 2
