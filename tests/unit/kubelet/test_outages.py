"""A node goes on while the apiserver or a driver is away or refuses, and catches up afterwards."""

from __future__ import annotations

import asyncio
from unittest.mock import AsyncMock

import pytest

from apimachinery.errors import StatusError
from kubelet.pod import from_object
from kubelet.sync.publish import MAX_DELAY, StatusPublisher
from tests.manual_clock import ManualClock
from tests.unit.kubelet.fake_api import FakeApi
from tests.unit.kubelet.turns import settled


@pytest.mark.parametrize("code", [400, 422])
async def test_a_refused_status_is_sent_again_and_holds_up_no_deletion(
    code: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Webhooks and admission policies refuse with these codes, and somebody may correct them."""
    api, clock = FakeApi(), ManualClock()
    path = api.pod("web", {"containers": []})
    publisher = StatusPublisher(api, clock, from_object(api.objects[path]))
    monkeypatch.setattr(api, "patch", AsyncMock(side_effect=StatusError(code, "Invalid", "a policy denies it")))
    for phase in ("Pending", "Running"):
        publisher.publish({"phase": phase, "podIP": "10.0.0.1"})
        flushing = asyncio.create_task(publisher.flush())
        clock.advance(MAX_DELAY)
        await settled()
        assert flushing.done()
    monkeypatch.undo()
    clock.advance(MAX_DELAY)
    await settled()
    assert api.status(path) == {"phase": "Running", "podIP": "10.0.0.1"}
