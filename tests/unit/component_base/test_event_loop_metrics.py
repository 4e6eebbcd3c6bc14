"""Metrics about a service's own event loop."""

from __future__ import annotations

import asyncio
import gc
import signal
import time

import pytest

from component_base import event_loop_metrics, metrics
from component_base.clock import SystemClock
from tests.support.manual_clock import ManualClock


def sample(name: str) -> float:
    found = [line for line in metrics.exposition().decode().splitlines() if line.startswith(f"{name} ")]
    return float(found[0].split()[1])


class RecordingClock(ManualClock):
    def __init__(self) -> None:
        super().__init__()
        self.pauses: list[float] = []

    async def sleep(self, seconds: float) -> None:
        self.pauses.append(seconds)
        await super().sleep(seconds)


async def test_a_late_timer_is_lag_and_a_process_at_rest_is_woken_rarely() -> None:
    clock, worked = RecordingClock(), 0.0
    watching = asyncio.ensure_future(event_loop_metrics.monitor_loop_lag(clock, lambda: worked))
    await asyncio.sleep(0)
    clock.advance(event_loop_metrics.SAMPLE_SECONDS + 2.0)  # the task wakes after the whole time has passed
    await asyncio.sleep(0)
    assert sample("skiff_event_loop_lag_seconds_count") == 1
    assert sample("skiff_event_loop_lag_seconds_sum") == 2.0
    for used in (0.0, 0.0, 0.0, 0.0, 1.0, 1.0, 0.0):
        worked += used
        clock.advance(clock.pauses[-1])
        await asyncio.sleep(0)
    watching.cancel()
    assert clock.pauses == [0.25, 0.5, 1.0, 2.0, 4.0, 4.0, 0.25, 0.25, 0.5]


def test_gc_pauses_are_recorded_only_while_observed() -> None:
    clock = ManualClock()
    end = event_loop_metrics.monitor_gc(clock)
    gc.collect()
    counted = sample("skiff_gc_pause_seconds_count")
    assert counted >= 1
    end()
    gc.collect()
    assert sample("skiff_gc_pause_seconds_count") == counted


@pytest.mark.parametrize(("seconds", "threshold"), [(0.01, 50_000), (0.125, 250_000), (60.0, 500_000)])
def test_slow_collections_come_more_rarely_until_one_is_quick(seconds: float, threshold: int) -> None:
    clock, before = ManualClock(), gc.get_threshold()
    gc.set_threshold(50_000)
    end = event_loop_metrics.monitor_gc(clock)
    try:
        for took, expected in ((seconds, threshold), (0.0, 50_000)):
            gc.callbacks[-1]("start", {"generation": 0})
            clock.advance(took)
            gc.callbacks[-1]("stop", {"generation": 0})
            assert gc.get_threshold() == (expected, *before[1:])
    finally:
        end()
        gc.set_threshold(*before)


async def test_long_steps_are_counted_by_their_function(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(event_loop_metrics, "LONG_STEP_SECONDS", 0.02)
    monkeypatch.setattr(event_loop_metrics, "SAMPLE_CPU_SECONDS", 0.01)
    end = event_loop_metrics.monitor_long_steps(SystemClock())
    own = (f"{__name__}.{test_long_steps_are_counted_by_their_function.__qualname__}",)
    for _ in range(10):  # the last look can come after a step
        until = time.process_time() + 0.2
        while time.process_time() < until:
            pass
        await asyncio.sleep(0.01)
        if own in event_loop_metrics.LONG_STEPS.distributions:
            break
    end()
    assert sample(f'skiff_event_loop_long_step_seconds_count{{function="{own[0]}"}}') == 1


async def test_a_signal_that_interrupts_another_makes_no_step_long() -> None:
    class Interrupted(ManualClock):
        seen = 0

        def monotonic(self) -> float:
            self.seen += 1
            if self.seen == 1:
                signal.raise_signal(signal.SIGPROF)
            return 1000.0

    before = sum(sum(histogram.counts) for histogram in event_loop_metrics.LONG_STEPS.distributions.values())
    end = event_loop_metrics.monitor_long_steps(Interrupted())
    signal.raise_signal(signal.SIGPROF)
    await asyncio.sleep(0.01)
    end()
    assert sum(sum(histogram.counts) for histogram in event_loop_metrics.LONG_STEPS.distributions.values()) == before
