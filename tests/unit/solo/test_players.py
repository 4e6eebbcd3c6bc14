"""Played nodes catch up after a request has failed."""

import asyncio
from unittest.mock import AsyncMock

import pytest

from apimachinery.errors import internal
from solo import toolbox
from solo.clock import ClusterClock
from solo.players import RETRY_SECONDS, Players
from tests.unit.kubelet.fake_api import FakeApi
from tests.unit.kubelet.turns import settled


async def test_a_pod_starts_though_its_settings_could_not_be_read_at_first(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(toolbox, "behaviour", AsyncMock(side_effect=[internal("the store does not answer"), {}]))
    api, clock = FakeApi(), ClusterClock(asyncio.get_running_loop())
    before = asyncio.all_tasks()
    players = Players(api, clock)  # type: ignore[arg-type]
    await players.start()
    await players.add(["node-1"], {}, {})
    path = api.pod("web", {"containers": [{"name": "main", "image": "skiff.local/toolbox"}]})
    await settled()
    clock.shift(RETRY_SECONDS)
    clock.ring()
    await settled()
    for task in asyncio.all_tasks() - before:
        task.cancel()
    assert api.status(path).get("phase") == "Running"
