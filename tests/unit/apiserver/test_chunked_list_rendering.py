"""Lists that are rendered in pieces equal the same lists rendered as a whole, in every representation."""

from __future__ import annotations

import base64
import gzip
from collections.abc import MutableMapping
from typing import Any
from unittest.mock import Mock

import orjson
import pytest

from apimachinery import protobuf
from apimachinery.resources import ResourceInfo
from apiserver.catalog import Catalog
from apiserver.request.exchange import HttpExchange, as_yaml
from apiserver.request.request_info import JSON, PLAIN, PROTOBUF, YAML, ResponseFormat
from apiserver.storage import encoding
from apiserver.storage.encoding import Indexer
from apiserver.storage.listing import ListPage
from apiserver.storage.watch_cache import CacheEntry
from apiserver.verbs.list import send_page
from apiserver.verbs.protobuf_cache import ProtobufCache
from apiserver.verbs.render import STORED_BATCH_BYTES, Renderer
from tests.support.manual_clock import ManualClock

MANY = 4 * STORED_BATCH_BYTES // 1000


def info_of(group: str, version: str, kind: str) -> ResourceInfo:
    found = Catalog().find_kind(group, version, kind)
    assert found is not None
    return found


def page_of(count: int) -> ListPage:
    indexer, entries = Indexer(), []
    for number in range(count):
        metadata = {"name": f"m-{number:05}", "namespace": "a"}
        value = {"kind": "ConfigMap", "apiVersion": "v1", "metadata": metadata, "data": {"text": "line\n" * 200}}
        data = encoding.with_revision(encoding.for_storage(value), number + 1)
        entries.append(CacheEntry(f"a/m-{number:05}", data, number + 1, indexer.summary(data)))
    return ListPage(entries, count + 1)


def untyped(entry: CacheEntry) -> dict[str, Any]:
    """As in upstream's lists of built-in kinds."""
    decoded: dict[str, Any] = orjson.loads(entry.data)
    del decoded["kind"], decoded["apiVersion"]
    return decoded


def plain_list(page: ListPage) -> dict[str, Any]:
    items = [{"metadata": found.pop("metadata"), **found} for found in map(untyped, page.entries)]
    head = {"kind": "ConfigMapList", "apiVersion": "v1", "metadata": {"resourceVersion": str(page.revision)}}
    return {**head, "items": items}


class RecordedExchange:
    """A request by a client that accepts `accept`, and its response."""

    def __init__(self, method: str = "GET", **headers: str) -> None:
        lines = [(name.replace("_", "-").encode(), value.encode()) for name, value in headers.items()]
        scope = {"method": method, "path": "/api/v1/namespaces/a/configmaps", "headers": lines, "query_string": b""}
        self.head: dict[bytes, bytes] = {}
        self.pieces: list[bytes] = []
        self.exchange = HttpExchange(scope, self._receive, self._send)

    async def _receive(self) -> dict[str, Any]:
        raise AssertionError("a list has no body to read")

    async def _send(self, message: MutableMapping[str, Any]) -> None:
        if message["type"] == "http.response.start":
            self.head = dict(message["headers"])
        elif message["body"]:
            self.pieces.append(bytes(message["body"]))

    async def list(self, page: ListPage, kind: str = "ConfigMap") -> bytes:
        self.exchange.negotiate()
        info = info_of("", "v1", kind)
        await send_page(_Core(), self.exchange, info, page)  # type: ignore[arg-type]
        return b"".join(self.pieces)


class _Core:
    protobuf_cache = ProtobufCache()

    def renderer(self, exchange: HttpExchange, info: ResourceInfo) -> Renderer:
        return Renderer(info, exchange.representation, "", ManualClock())


@pytest.mark.parametrize("count", [0, 1, MANY])
async def test_plain_and_pretty(count: int) -> None:
    page, requested = page_of(count), RecordedExchange()
    body = await requested.list(page)
    assert orjson.loads(body) == plain_list(page)
    pretty = await RecordedExchange(user_agent="curl/8").list(page)
    assert pretty == orjson.dumps(plain_list(page), option=orjson.OPT_INDENT_2)
    if count == MANY:
        assert len(requested.pieces) > 3
        assert max(map(len, requested.pieces)) < 2 * STORED_BATCH_BYTES
        assert requested.head[b"content-length"] == b"%d" % len(body)


async def test_packed_pieces_are_one_stream() -> None:
    page, requested = page_of(MANY), RecordedExchange(accept_encoding="gzip")
    assert orjson.loads(gzip.decompress(await requested.list(page))) == plain_list(page)
    assert requested.head[b"content-encoding"] == b"gzip"
    assert b"content-length" not in requested.head


@pytest.mark.parametrize("transform", ["Table", "PartialObjectMetadataList"])
def test_rows_and_bare_metadata(transform: str) -> None:
    page, info = page_of(MANY), info_of("", "v1", "ConfigMap")
    pieces, size = Renderer(info, ResponseFormat(JSON, transform), "", ManualClock()).list_parts(page)
    created = list(pieces)
    assert size is None
    assert len(created) > 3
    body = orjson.loads(b"".join(created))
    items = body["rows"] if transform == "Table" else body["items"]
    names = [(item["object"] if transform == "Table" else item)["metadata"]["name"] for item in items]
    assert names == [entry.name for entry in page.entries]
    assert body["kind"] == transform


def test_texts_in_yaml_stay_texts_for_go() -> None:
    assert as_yaml(b'{"answer": "n", "code": "089", "size": "1e3"}') == b"answer: 'n'\ncode: '089'\nsize: '1e3'\n"


async def test_yaml_and_protobuf() -> None:
    page = page_of(7)
    body = await RecordedExchange(accept=YAML).list(page)
    assert body == as_yaml(orjson.dumps(plain_list(page)))
    page = page_of(MANY)
    decoded = protobuf.decode(await RecordedExchange(accept=PROTOBUF).list(page))
    assert [item["metadata"]["name"] for item in decoded["items"]] == [entry.name for entry in page.entries]
    assert decoded["metadata"]["resourceVersion"] == str(page.revision)


async def test_head_returns_length_without_body() -> None:
    page, requested = page_of(MANY), RecordedExchange("HEAD")
    assert await requested.list(page) == b""
    assert int(requested.head[b"content-length"]) > STORED_BATCH_BYTES


async def test_a_repeated_list_is_protobuf_and_only_changes_are_encoded(monkeypatch: pytest.MonkeyPatch) -> None:
    accept = f"{protobuf.MEDIA_TYPE},application/json"
    page = page_of(100)
    monkeypatch.setattr(protobuf, "encode_message", encode := Mock(wraps=protobuf.encode_message))
    assert orjson.loads(await RecordedExchange(accept=accept).list(page)) == plain_list(page)
    assert encode.call_count == 0
    before = await RecordedExchange(accept=accept).list(page)
    page.entries[5] = page.entries[5].with_revision(777)
    after = await RecordedExchange(accept=accept).list(page)
    assert encode.call_count == 101
    renderer = Renderer(info_of("", "v1", "ConfigMap"), PLAIN, "", ManualClock())
    assert before != after == b"".join(await renderer.protobuf_list(page))
    assert (await RecordedExchange(accept=f"application/json,{protobuf.MEDIA_TYPE}").list(page)).startswith(b"{")


def test_the_protobuf_cache_is_bounded() -> None:
    cache = ProtobufCache(max_bytes=400_000)
    first, second, too_large = (page_of(count).entries for count in (100, 100, 200))
    lists = first, too_large, too_large, first, second, first
    assert [cache.admit("v1", entries) for entries in lists] == [False, False, False, True, False, False]


@pytest.mark.parametrize(("size", "is_protobuf"), [(100, False), (100_000, True)])
async def test_large_secrets_are_sent_as_protobuf_in_pieces_without_gzip(size: int, is_protobuf: bool) -> None:
    entries, data = [], {"release": base64.b64encode(b"x" * size).decode()}
    for number in range(1, 21):
        secret = {"kind": "Secret", "apiVersion": "v1", "metadata": {"name": f"v{number}"}, "data": data}
        stored = encoding.with_revision(encoding.for_storage(secret), number)
        entries.append(CacheEntry(f"a/v{number}", stored, number, Indexer().summary(stored)))
    requested = RecordedExchange(accept=f"{PROTOBUF},application/json", accept_encoding="gzip")
    body = await requested.list(ListPage(entries, 21), "Secret")
    decoded = protobuf.decode(body) if is_protobuf else orjson.loads(body)
    assert [item["data"] for item in decoded["items"]] == [data] * 20
    assert requested.head[b"content-type"].decode() == (PROTOBUF if is_protobuf else JSON)
    assert int(requested.head[b"content-length"]) == len(body)
    assert max(map(len, requested.pieces)) < 2 * STORED_BATCH_BYTES
