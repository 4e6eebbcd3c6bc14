"""On a slow host, the checks must not starve each other's requests, which would look like a lost quorum."""

import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from component_base.clock import SystemClock
from skiff.node.config.settings import Layout
from skiff.node.health import components, isolation, local, registry
from skiff.node.host.preflight import Finding


@pytest.mark.parametrize(("timeout", "processes"), [(30, 2), (60, 1)])
def test_checks_take_turns_if_the_timeout_allows_it(
    timeout: float, processes: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def check(*_: object) -> Iterator[Finding]:
        yield Finding("process", True, str(os.getpid()))

    monkeypatch.setattr(local, "inspect_node", check)
    monkeypatch.setattr(components, "check_components", check)
    monkeypatch.setattr(isolation, "SERIAL_SECONDS", 30)
    report = registry.run_checks(Layout.of(tmp_path), SystemClock(), timeout, print)
    assert len({finding.detail for finding in report.findings if finding.subject == "process"}) == processes
