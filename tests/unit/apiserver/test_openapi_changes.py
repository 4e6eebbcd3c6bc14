"""How OpenAPI documents change when resources appear and disappear."""

from __future__ import annotations

import asyncio
import gc
import gzip
import random
import weakref
import zlib
from collections.abc import MutableMapping
from typing import Any
from unittest.mock import Mock, call

import orjson
import pytest

from apimachinery import Obj
from apimachinery.resources import ResourceInfo
from apiserver.catalog import Catalog
from apiserver.openapi import documents
from apiserver.openapi.serve import ExtensionOpenApi, OpenApiHandler
from apiserver.openapi.v2_document import BINARY, TEXT, V2Document, deflate_chunk, join_as_gzip
from apiserver.request.exchange import HttpExchange
from component_base.free_memory import clear_caches
from tests.unit.apiserver.test_crd_openapi import definition

THING = "com.example.a.v1.Thing"


def thing(generation: int = 1, **properties: Obj) -> ResourceInfo:
    return definition({"type": "object", "properties": properties}, generation).resources["v1"]


class Client:
    def __init__(self, catalog: Catalog, others: ExtensionOpenApi | None = None) -> None:
        self._openapi = OpenApiHandler(catalog, "v1.37.0", others)

    async def get(self, path: str, **headers: str) -> tuple[int, dict[str, str], bytes]:
        sent: list[MutableMapping[str, Any]] = []

        async def send(message: MutableMapping[str, Any]) -> None:
            sent.append(message)

        async def receive() -> Obj:
            raise AssertionError("nobody reads a body")

        path, _, query = path.partition("?")
        listed = [(name.replace("_", "-").encode(), value.encode()) for name, value in headers.items()]
        scope = {"method": "GET", "path": path, "query_string": query.encode(), "headers": listed}
        assert await self._openapi(HttpExchange(scope, receive, send))
        response_headers = {name.decode(): value.decode() for name, value in sent[0]["headers"]}
        return sent[0]["status"], response_headers, b"".join(message.get("body", b"") for message in sent[1:])

    async def schemas(self) -> Obj:
        _, _, body = await self.get("/openapi/v2")
        schema_definitions: Obj = orjson.loads(body)["definitions"]
        return schema_definitions


@pytest.mark.slow
async def test_documents_of_groups_that_are_gone_are_dropped() -> None:
    catalog, info = Catalog(), thing()
    client = Client(catalog)
    catalog.add(info)
    path = f"apis/{info.group}/{info.version}"
    assert (await client.get(f"/openapi/v3/{path}"))[0] == 200
    await client.get("/openapi/v3/apis/apps/v1")
    catalog.remove(info)
    await client.get("/openapi/v3/version")
    assert client._openapi._cache.keys() == {"apis/apps/v1", "version"}


@pytest.mark.slow
async def test_at_rest_nothing_remains_of_kinds_that_are_gone() -> None:
    catalog, info = Catalog(), thing()
    client, gone = Client(catalog), weakref.ref(info.custom)
    catalog.add(info)
    await client.schemas()
    catalog.remove(info)
    del info
    clear_caches()
    gc.collect()
    assert gone() is None


@pytest.mark.slow
async def test_a_document_follows_the_kinds_that_are_served() -> None:
    catalog = Catalog()
    client = Client(catalog)
    before = await client.schemas()
    assert THING not in before
    catalog.add(thing(size={"type": "integer"}))
    assert (await client.schemas())[THING]["properties"]["size"] == {"type": "integer"}
    info = thing(2, size={"type": "string"})
    catalog.add(info)
    assert (await client.schemas())[THING]["properties"]["size"] == {"type": "string"}
    catalog.remove(info)
    assert await client.schemas() == before


def test_kinds_that_have_not_changed_are_not_described_again(monkeypatch: pytest.MonkeyPatch) -> None:
    described = Mock(side_effect=documents.custom_resource_fragment)
    monkeypatch.setattr(documents, "custom_resource_fragment", described)
    one, other, whole = thing(), thing(), V2Document(TEXT, "v1")
    for resources in ((one,), (one,), (other,), ()):
        whole.update(resources)
        orjson.loads(gzip.decompress(whole.document()))
    assert described.call_args_list == [call(one), call(other)]


async def test_the_binary_form_has_every_custom_kind_once() -> None:
    whole = V2Document(BINARY, "v1")
    whole.update((thing(size={"type": "integer", "description": "how much of it"}),))
    assert gzip.decompress(whole.document()).count(b"how much of it") == 1


@pytest.mark.slow
async def test_a_tag_changes_with_its_document_and_only_then() -> None:
    catalog = Catalog()
    client = Client(catalog)
    apps, whole = "/openapi/v3/apis/apps/v1", "/openapi/v2"
    tags = {path: (await client.get(path))[1]["etag"] for path in (apps, whole)}
    assert (await client.get(whole, if_none_match=tags[whole]))[0] == 304
    catalog.add(thing())
    assert (await client.get(apps, if_none_match=tags[apps]))[0] == 304
    assert (await client.get(whole, if_none_match=tags[whole]))[0] == 200


@pytest.mark.slow
async def test_concurrent_requests_share_document_build(monkeypatch: pytest.MonkeyPatch) -> None:
    created = Mock(return_value=gzip.compress(b'{"definitions":{}}'))
    monkeypatch.setattr(V2Document, "document", created)
    client = Client(Catalog())
    responses = await asyncio.gather(*(client.schemas() for _ in range(5)))
    assert (created.call_count, len(responses)) == (1, 5)


async def test_hashed_urls_are_cacheable() -> None:
    catalog = Catalog()
    catalog.add(thing())
    client = Client(catalog)
    _, _, body = await client.get("/openapi/v3")
    assert body.endswith(b"}"), "the other documents have no line feed at their end either"
    address = orjson.loads(body)["paths"]["apis/a.example.com/v1"]["serverRelativeURL"]
    status, headers, _ = await client.get(address)
    assert (status, headers["cache-control"]) == (200, "public, max-age=31536000, immutable")
    status, headers, _ = await client.get(address.partition("=")[0] + "=OLD")
    assert (status, headers["location"]) == (301, address)
    assert (await client.get(address.partition("?")[0]))[1]["cache-control"] == "no-cache, private"


def test_pieces_that_were_compressed_alone_make_one_file() -> None:
    rng = random.Random(1)
    pieces = [b"", b"{", rng.randbytes(70_000), b"a" * 5_000, b",", b"a" * 5_000, b"}"]
    data = join_as_gzip(map(deflate_chunk, pieces))
    assert gzip.decompress(data) == b"".join(pieces)
    reader = zlib.decompressobj(31)  # reads only one member, as some clients do
    assert reader.decompress(data) == b"".join(pieces)
    assert reader.eof
