"""The supervisor claims operations although the CRD of another kind is missing."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import nullcontext
from unittest.mock import AsyncMock, Mock

import pytest

from apimachinery.errors import StatusError
from component_base.clock import SystemClock
from component_base.tasks import wait_for_first
from contracts.storage_operations import TRANSFERS
from skiff.node.supervisor import operation_watch


async def test_a_missing_crd_stops_no_other_operations(monkeypatch: pytest.MonkeyPatch) -> None:
    async def watch(collection: str) -> AsyncIterator[Mock]:
        if collection != TRANSFERS:
            raise StatusError(404, "NotFound", collection)
        await asyncio.sleep(0.01)
        yield Mock(type="ADDED", object=b'{"metadata": {"name": "failover"}}')
        await asyncio.Event().wait()

    claimed = asyncio.Event()
    monkeypatch.setattr(operation_watch, "MIN_RETRY_SECONDS", 0.001)
    monkeypatch.setattr(operation_watch, "KubeConfig", Mock())
    monkeypatch.setattr(operation_watch, "RestClient", Mock(side_effect=[nullcontext(Mock(watch=watch))]))
    monkeypatch.setattr(operation_watch.OperationWatch, "_claim", AsyncMock(side_effect=lambda *_: claimed.set()))
    await wait_for_first(operation_watch.OperationWatch(Mock(), Mock(), SystemClock()).run(), claimed.wait())
    assert claimed.is_set()
