"""Checks that the filesystems with this node's data have room and accept writes."""

import os
import shutil
import tempfile
from collections.abc import Iterator
from functools import partial
from pathlib import Path

from component_base.clock import Clock
from skiff.node.config.settings import ClusterSettings, Layout
from skiff.node.health import isolation
from skiff.node.host import storage_checks
from skiff.node.host.preflight import Finding

#: Below this fraction of free disk space, the kubelet rejects new pods and deletes images.
MIN_FREE_FRACTION = 0.15
WRITE_SECONDS = 15.0


def check_disks(node: ClusterSettings, layout: Layout, clock: Clock) -> Iterator[Finding]:
    """Yields one finding per filesystem, or two if only some of its directories accept writes."""
    directories = [*storage_checks.data_directories(layout), layout.logs]
    jobs = [(f"disk of {directory}", partial(_inspect, directory)) for directory in directories]
    seen = set()
    for (subject, _), outcome in zip(jobs, isolation.run_jobs(jobs, WRITE_SECONDS), strict=True):
        device = outcome.items[0] if outcome.items else subject
        key = (device, outcome.error is None)  # one mount of a filesystem can be read-only
        if key in seen:
            continue
        seen.add(key)
        yield from outcome.items[1:]
        if outcome.error is not None:
            hint = "the filesystem is frozen, overloaded, read-only or failing; see `dmesg`"
            yield Finding(subject, False, f"a test write failed: {outcome.error}", hint)


def _inspect(directory: Path) -> Iterator[int | Finding]:
    """Yields the directory's device number, then a finding. Any step may block forever."""
    if not directory.exists():
        return
    yield directory.stat().st_dev
    usage = shutil.disk_usage(directory)
    free = usage.free / usage.total if usage.total else 1.0
    detail = f"{free:.0%} free, {usage.free / 1024**3:.1f} GiB"
    inodes = os.statvfs(directory)
    if inodes.f_files and inodes.f_favail / inodes.f_files < min(free, MIN_FREE_FRACTION):
        free = inodes.f_favail / inodes.f_files
        detail = f"{free:.0%} of the inodes are free"
    is_full = free < MIN_FREE_FRACTION / 10
    if not is_full:
        with tempfile.TemporaryFile(dir=directory, buffering=0) as file:
            file.write(b"\0")
            os.fdatasync(file.fileno())
    hint = "free some space: disk pressure evicts pods, and a full disk blocks datastore writes"
    yield Finding(f"disk of {directory}", free > MIN_FREE_FRACTION, detail, hint, fatal=is_full)
