"""On a slow host, the checks must not starve each other's requests, which would look like a lost quorum."""

import multiprocessing
import os
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from component_base.clock import SystemClock
from skiff.health import components, local, registry
from skiff.node.config import settings
from skiff.node.host.preflight import Finding

CHECK_COUNT = 12
Run = Callable[[Callable[[], object], float], list[Finding]]


@pytest.fixture
def run(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Run:
    """Returns a function that runs checks which all do the same work. Each finding has its process ID."""
    layout = settings.Layout.of(tmp_path)
    settings.save(layout.settings, settings.ClusterSettings(node_name="a"))
    monkeypatch.setattr(components, "inactive_reason", lambda _: None)
    monkeypatch.setattr(components, "check_components", lambda *_: ())
    monkeypatch.setattr(local, "inspect_node", lambda _: ())

    def run_checks(work: Callable[[], object], timeout: float) -> list[Finding]:
        def check(*_: object) -> Iterator[Finding]:
            work()
            yield Finding("process", True, str(os.getpid()))

        checks = [registry.Check("test", check)] * CHECK_COUNT
        return registry.run_checks(layout, SystemClock(), timeout, print, checks=checks).findings

    return run_checks


def test_checks_that_compute_take_turns(run: Run) -> None:
    def compute() -> None:
        end = time.process_time() + 0.03
        while time.process_time() < end:
            pass

    findings = run(compute, 59)
    assert [finding.ok for finding in findings] == [True] * CHECK_COUNT
    # A process can also block on a page fault, so a few more than the limit can start.
    assert len({finding.detail for finding in findings}) <= CHECK_COUNT / 2


@pytest.mark.slow
def test_checks_that_wait_delay_no_others(run: Run) -> None:
    all_started = multiprocessing.Barrier(CHECK_COUNT)
    findings = run(lambda: all_started.wait(60), 240)
    assert [finding.ok for finding in findings] == [True] * CHECK_COUNT
