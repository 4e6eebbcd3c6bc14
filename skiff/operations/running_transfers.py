"""Lets `skiff down` wait for the transfers that this node sends, receives or coordinates. It needs no API."""

from contextlib import AbstractContextManager, suppress

from component_base.clock import Clock
from component_base.file_locks import file_lock
from component_base.polling import poll
from skiff.node.config.settings import Layout
from skiff.node.workflow import Reporter

WAIT_SECONDS = 120
POLL_SECONDS = 0.5
_LOCK = "transfers"


def taking_part(layout: Layout) -> AbstractContextManager[bool]:
    """Marks this process as part of a transfer. Raises OSError."""
    return file_lock(layout.locks / _LOCK, shared=True)


def _is_any_running(layout: Layout) -> bool:
    with suppress(OSError):  # a node with a broken disk must stop, too
        if (layout.locks / _LOCK).exists():
            with file_lock(layout.locks / _LOCK, wait=False) as is_free:
                return not is_free
    return False


async def wait(layout: Layout, max_seconds: int | None, clock: Clock, report: Reporter) -> None:
    """Waits until no transfer runs, at most for WAIT_SECONDS or `max_seconds`."""
    seconds = WAIT_SECONDS if max_seconds is None else min(WAIT_SECONDS, max_seconds)
    attempts = poll(clock, POLL_SECONDS, seconds)
    if seconds and _is_any_running(layout):
        report(f"waiting up to {seconds} s for volume transfers")
    async for _ in attempts:
        if not _is_any_running(layout):
            return
    report("warning: a volume transfer is interrupted, which loses no data; see `kubectl get volumetransfers`")
