"""Excludes passes over the manifests directory from each other, and from the restore of a namespace."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager

from component_base.file_locks import file_lock
from skiff.node.config.settings import Layout


@contextmanager
def lock_manifests(layout: Layout, report: Callable[[str], None]) -> Iterator[None]:
    """Waits until no other process holds this node's lock, and holds it. Raises OSError."""
    message = "waiting for a restore or a pass over the manifests; see `skiff manifests list`"
    with file_lock(layout.manifests_report.with_suffix(".lock"), on_wait=lambda: report(message)):
        yield
