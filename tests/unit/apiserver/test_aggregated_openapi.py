"""What other servers add to our OpenAPI documents, when they change, fail or hang."""

from __future__ import annotations

import asyncio
from typing import Any

import httpx
import pytest

from apiserver.aggregation.backends import APIServiceIndex
from apiserver.aggregation.discovery_and_openapi import RemoteOpenApi
from apiserver.catalog import Catalog
from tests.unit.apiserver.memory_objects import MemoryObjects
from tests.unit.apiserver.test_aggregation import api_service, stored
from tests.unit.apiserver.test_openapi_changes import Client

V2, V3 = "/openapi/v2", "/openapi/v3/apis/g.example/v1"


class Other:
    """Stands for the transport and the server behind it; `client` queries an apiserver that has just started."""

    def __init__(self, plural: str = "things") -> None:
        self.status = 200
        self.document: Any = {"paths": {f"/apis/g.example/v1/{plural}": {}}}
        self.asked, self.answers = asyncio.Event(), asyncio.Event()
        self.answers.set()
        objects = MemoryObjects()
        stored(objects, {**api_service(), "status": {"conditions": [{"type": "Available", "status": "True"}]}})
        transport: Any = self
        self.client = Client(Catalog([]), RemoteOpenApi(APIServiceIndex(objects), transport))

    async def get(self, *_: Any) -> httpx.Response:
        self.asked.set()
        await self.answers.wait()
        return httpx.Response(self.status, json=self.document)


@pytest.mark.parametrize("path", [V2, V3])
async def test_a_tag_stands_for_one_document_also_after_a_restart(path: str) -> None:
    """Clients keep a document for a year under its tag."""
    first, same, changed = [(await Other(plural).client.get(path))[1]["etag"] for plural in ("a", "a", "b")]
    assert first == same != changed


async def test_failed_server_is_retried() -> None:
    other = Other()
    other.status = 503
    assert b"/things" not in (await other.client.get(V2))[2]
    other.status = 200
    assert b"/things" in (await other.client.get(V2))[2]


@pytest.mark.parametrize("path", [V2, V3])
async def test_a_server_that_hangs_holds_up_no_document_of_others(path: str) -> None:
    other = Other()
    other.answers.clear()
    waiting = asyncio.ensure_future(other.client.get(path))
    await other.asked.wait()
    is_held_up = other.client._openapi._build_lock.locked()
    other.answers.set()
    assert ((await waiting)[0], is_held_up) == (200, False)
