"""The renewal of certificates in a running cluster. `tests/e2e/test_cli.py` shows that services load the new ones."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from component_base.clock import SystemClock
from skiff.node.config import settings
from skiff.node.config.settings import ClusterSettings, Layout
from skiff.node.supervisor.periodic_tasks import DAY_SECONDS, renew_daily
from skiff.pki import certificates
from tests.support.manual_clock import ManualClock
from tests.support.waiting import until

pytestmark = pytest.mark.slow
WANTED = ClusterSettings(node_name="n1", node_ip="10.0.0.1", server="https://10.0.0.1:6443")


@pytest.fixture
def layout(tmp_path: Path) -> Layout:
    """The directory of a cluster that was created 320 days ago."""
    state_layout = Layout.of(tmp_path)
    state_layout.run.mkdir()
    settings.save(state_layout.settings, WANTED)
    certificates.ensure(WANTED, state_layout, ManualClock(SystemClock().now() - 320 * 86_400))
    return state_layout


@pytest.mark.parametrize("sleeps", [False, True])
async def test_due_certificates_are_renewed_within_a_day(layout: Layout, sleeps: bool) -> None:
    clock = ManualClock()
    renewing = asyncio.ensure_future(renew_daily(layout, clock))
    for _ in range(5):
        await asyncio.sleep(0)
    assert certificates.expiries(layout, SystemClock())[0].days < 60
    if sleeps:  # as a laptop for a year: then there is no hour to lose
        clock.set(DAY_SECONDS)
    clock.advance(60 if sleeps else DAY_SECONDS)
    await until(lambda: certificates.expiries(layout, SystemClock())[0].days > 60)
    renewing.cancel()
    assert certificates.ensure(WANTED, layout, SystemClock()) == []
