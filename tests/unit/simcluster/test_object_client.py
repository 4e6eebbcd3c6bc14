"""Waiting for an object by its name."""

from __future__ import annotations

from collections.abc import AsyncIterator
from typing import Any, cast

from apimachinery import Obj
from kubeclient.rest import WatchEvent
from simcluster.object_client import ObjectClient


async def test_watch_error_is_not_treated_as_object() -> None:
    class Forgetful:
        version = "1"

        async def get(self, *request: Any) -> Obj:
            return {"metadata": {"resourceVersion": self.version}}

        find = get

        async def watch(self, *request: Any) -> AsyncIterator[WatchEvent]:
            self.version = "2"
            yield WatchEvent("ERROR", b'{"kind":"Status","metadata":{},"status":"Failure","code":410}')

    class Pods(ObjectClient):
        async def _path(self, reference: str, namespace: str) -> str:
            return f"/api/v1/namespaces/{namespace}/{reference}"

    result = await Pods(cast(Any, Forgetful()), "test").wait_for_change("pods/a", "x", "1", 1)
    assert result == {"metadata": {"resourceVersion": "2"}}
