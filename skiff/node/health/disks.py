"""Checks that the filesystems with this node's data have room and accept writes."""

import math
import os
import shutil
import tempfile
from collections.abc import Iterator
from dataclasses import replace
from functools import partial
from pathlib import Path

from component_base.clock import Clock
from kubelet.volumes.local_path_store import LocalPathVolumeStore
from skiff.node.config.settings import ClusterSettings, Layout
from skiff.node.health import isolation, volume_usage
from skiff.node.host import storage_checks
from skiff.node.host.preflight import Finding

#: Below this fraction of free disk space, the kubelet rejects new pods and deletes images.
MIN_FREE_FRACTION = 0.15
WRITE_SECONDS = 15.0
USAGE_SECONDS = 10.0
USAGE_MAX_AGE_SECONDS = 100.0


def check_disks(node: ClusterSettings, layout: Layout, clock: Clock) -> Iterator[Finding]:
    """Yields one finding per filesystem, or two if only some of its directories accept writes."""
    directories = [*storage_checks.data_directories(layout), layout.logs]
    jobs = [(f"disk of {directory}", partial(_inspect, directory)) for directory in directories]
    seen = set()
    outcomes = isolation.run_jobs(jobs, WRITE_SECONDS)
    volumes_device = outcomes[directories.index(storage_checks.volumes_directory(layout))].items[:1]
    for (subject, _), outcome in zip(jobs, outcomes, strict=True):
        device = outcome.items[0] if outcome.items else subject
        key = (device, outcome.error is None)  # one mount of a filesystem can be read-only
        if key in seen:
            continue
        seen.add(key)
        for finding in outcome.items[1:]:
            yield (
                _with_largest_volumes(finding, layout, clock)
                if not finding.ok and device in volumes_device
                else finding
            )
        if outcome.error is not None:
            hint = "the filesystem is frozen, overloaded, read-only or failing; see `dmesg`"
            yield Finding(subject, False, f"a test write failed: {outcome.error}", hint)


def _with_largest_volumes(finding: Finding, layout: Layout, clock: Clock) -> Finding:
    store = LocalPathVolumeStore(storage_checks.volumes_directory(layout))
    usages = volume_usage.measure(layout, clock, USAGE_MAX_AGE_SECONDS, USAGE_SECONDS)
    # One that could not be measured in time has very many files.
    sizes = {name: math.inf if usage.usedBytes is None else usage.usedBytes for name, usage in usages.items()}
    sizes = {name: size for name, size in sizes.items() if not store.image_of(store.directory / name)}
    largest = []
    for name in sorted(sizes, key=sizes.__getitem__, reverse=True)[:3]:
        claim = store.claim(name)
        size = "not measured" if math.isinf(sizes[name]) else f"{sizes[name] / 1024**2:,.0f} MiB"
        largest.append(f"{claim} ({size}, requested {claim.size})" if claim.name else f"{name} ({size})")
    if not largest:
        return finding
    detail = f"{finding.detail}; its largest PVCs: {', '.join(largest)}"
    return replace(finding, detail=detail, hint=f"{finding.hint}; `skiff volumes list` shows all volumes")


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
