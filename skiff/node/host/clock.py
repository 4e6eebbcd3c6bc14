"""Tells whether this node's clock has stepped recently; see `component_base/clock_steps.py`."""

import asyncio
from pathlib import Path

from component_base.clock import Clock
from component_base.clock_steps import DEFAULT_DELAY, UNSETTLED_SAVE_INTERVAL, ClockHistory, ClockMonitor
from component_base.durations import parse_duration
from skiff.node.config import settings
from skiff.node.config.settings import Layout


def expiry_wait(state_dir: Path) -> float:
    """Returns the seconds of running time for which expiry still has to wait, or 0.

    Call it after reading the time by which things expire. Raises CommandError if there is no node.
    """
    history, delay = _observe(state_dir)
    return history.expiry_wait(delay)


def skipped_seconds(state_dir: Path) -> float:
    """Returns this node's `ClockHistory.skipped_seconds`. Raises CommandError if there is no node."""
    history, _ = _observe(state_dir)
    return history.skipped_seconds


def _observe(state_dir: Path) -> tuple[ClockHistory, float]:
    """Returns the history up to now, and the node's delay."""
    layout = Layout.of(state_dir)
    configured = settings.require(layout).clock_step_delay
    delay = parse_duration(configured) if configured else DEFAULT_DELAY
    return ClockMonitor(layout.clock_history, delay).observe(), delay


async def record_running_time(layout: Layout, clock: Clock) -> None:
    """Keeps the node's clock history current, until cancelled."""
    while True:
        await asyncio.to_thread(expiry_wait, layout.state)
        await clock.sleep(UNSETTLED_SAVE_INTERVAL)
