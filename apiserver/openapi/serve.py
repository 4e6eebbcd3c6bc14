"""Serves `/openapi/v2` and `/openapi/v3`.

Documents are large and rarely read. Each is built in a thread on first request, and cached in compressed form until the
resources that it describes change.
"""

import asyncio
import gzip
import hashlib
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from typing import NamedTuple, Protocol

import orjson

from apimachinery import Obj, errors
from apimachinery.gvk import join_api_version
from apimachinery.resources import ResourceInfo
from apimachinery.schema import definitions
from apiserver.catalog import Catalog
from apiserver.openapi import documents
from apiserver.openapi.documents import V2Fragment
from apiserver.openapi.v2_document import BINARY, TEXT, V2Document
from apiserver.request.exchange import Header, HttpExchange
from component_base.free_memory import empty_at_rest

#: Makes a compressed document of the resources that it describes; runs on another thread.
Build = Callable[[Sequence[ResourceInfo]], bytes]
JSON_TYPE = "application/json"
#: The URL contains the document's hash, so its contents never change: kubectl caches the response on disk.
_IMMUTABLE = ((b"cache-control", b"public, max-age=31536000, immutable"),)
#: Clients write an `@` instead of the first dot of `v2.v1`, which would not be a valid media type in a response.
_PROTOBUF = "application/com.github.proto-openapi.spec.v2.v1.0+protobuf"


class ExtensionOpenApi(Protocol):
    """The OpenAPI documents of other API servers."""

    def answers(self, group: str, version: str) -> bool: ...

    async def index(self) -> Obj:
        """Returns the extension API servers' entries for the `/openapi/v3` index."""

    async def v3(self, group: str, version: str) -> bytes: ...

    async def v2(self) -> Mapping[str, bytes]: ...

    def part(self, known: Mapping[str, int], documents: Mapping[str, bytes]) -> V2Fragment:
        """Returns the extension API servers' OpenAPI v2 fragment. `known` maps local definition names to hashes."""


class Document(NamedTuple):
    #: Compressed with gzip.
    data: bytes
    etag: str
    #: The generation of the catalog, and a hash of what other servers have added.
    made: int
    theirs: str


class OpenApi:
    def __init__(self, catalog: Catalog, server_version: str, others: ExtensionOpenApi | None = None) -> None:
        self._catalog = catalog
        self._others = others
        self._version = server_version
        self._whole = {"v2": V2Document(TEXT, server_version), "v2.pb": V2Document(BINARY, server_version)}
        self._kept: dict[str, Document] = {}
        self._building = asyncio.Lock()
        empty_at_rest(self._evict_when_idle)
        #: Why the last document could not be built.
        self.problem = ""

    async def __call__(self, exchange: HttpExchange) -> bool:
        """Serves the request if its path is one of OpenAPI's; returns whether it was."""
        path = exchange.path.rstrip("/")
        if not path.startswith("/openapi/v"):
            return False
        if exchange.method not in ("GET", "HEAD"):
            raise errors.method_not_allowed()
        if path == "/openapi/v2":
            binary = "protobuf" in exchange.headers.get("accept", "").split(",")[0]
            name = "v2.pb" if binary else "v2"
            theirs = await self._others.v2() if self._others is not None else {}
            found = await self._get(name, partial(self._joined, self._whole[name], theirs), theirs)
            await self._send(exchange, found, _PROTOBUF if binary else JSON_TYPE)
        elif path == "/openapi/v3":
            names = self._roots()
            for group, versions in self._catalog.groups():
                names += [f"apis/{join_api_version(group, one)}" if group else f"api/{one}" for one in versions]
            paths = {name: {"serverRelativeURL": _address(name, self._etag(name))} for name in sorted(names)}
            if self._others is not None:
                paths |= await self._others.index()
            index = orjson.dumps({"paths": paths})
            await exchange.answer(200, index)  # upstream's has no line feed at its end
        elif path.startswith("/openapi/v3/"):
            await self._v3(exchange, path.removeprefix("/openapi/v3/"))
        else:
            return False
        return True

    async def check(self) -> str:
        return self.problem

    def _joined(self, whole: V2Document, theirs: Mapping[str, bytes], resources: Sequence[ResourceInfo]) -> bytes:
        whole.update(resources)
        return whole.document(self._others.part(whole.marks(), theirs) if self._others and theirs else None)

    async def _v3(self, exchange: HttpExchange, name: str) -> None:
        if name in self._roots():
            found = await self._get(name, lambda _: _encoded(documents.root_v3(name, self._version)))
        else:
            found = await self._of_version(name, *self._group_version(name))
        requested_hash = exchange.query.get("hash", "")
        if requested_hash and requested_hash != found.etag:
            await exchange.answer(301, b"", JSON_TYPE, [(b"location", _address(name, found.etag).encode())])
            return
        await self._send(exchange, found, JSON_TYPE, _IMMUTABLE if requested_hash else ())

    async def _of_version(self, name: str, group: str, version: str) -> Document:
        if self._others is not None and self._others.answers(group, version):
            if not (found := await self._others.v3(group, version)):
                raise errors.path_not_found()
            return await self._get(name, lambda _: gzip.compress(found, 1), {name: found})
        return await self._get(name, lambda served: _encoded(documents.v3(served, group, version, self._version)))

    def _roots(self) -> list[str]:
        """The documents of paths that belong to no group version."""
        groups = self._catalog.groups()
        builtin = (group for group, (first, *_) in groups if group and self._catalog.is_builtin_version(group, first))
        return [*documents.ROOTS, *(f"apis/{group}" for group in builtin)]

    def _group_version(self, name: str) -> tuple[str, str]:
        parts = name.split("/")
        if parts[0] == "api" and len(parts) == 2:
            group, version = "", parts[1]
        elif parts[0] == "apis" and len(parts) == 3:
            group, version = parts[1], parts[2]
        else:
            raise errors.path_not_found()
        elsewhere = self._others is not None and self._others.answers(group, version)
        if not elsewhere and not self._catalog.has_group_version(group, version):
            raise errors.path_not_found()
        return group, version

    def _described(self, name: str) -> Sequence[ResourceInfo]:
        parts = name.split("/")
        return tuple(self._catalog) if name in self._whole else self._catalog.of("/".join(parts[1:-1]), parts[-1])

    def _etag(self, name: str, theirs: str = "") -> str:
        """Computed from the inputs of the document, so that the index can be made without building documents."""
        served = ",".join(
            f"{info.plural}:{info.custom.digest if info.custom else ','.join(one.name for one in info.subresources)}"
            for info in self._described(name)
        )
        text = f"{definitions.VERSION} {self._version} {name} {served} {theirs}"
        return hashlib.sha512(text.encode()).hexdigest().upper()

    async def _get(self, name: str, build: Build, added: Mapping[str, bytes] | None = None) -> Document:
        """The up-to-date document. Requests that arrive while it is built wait for the same result.

        The caller fetches `remote_documents` outside the lock, since extension API servers may hang.
        """
        generation = self._catalog.generation
        theirs = ",".join(f"{path}:{hashlib.sha256(data).hexdigest()}" for path, data in (added or {}).items())
        async with self._building:
            self._forget_gone()
            kept = self._kept.get(name)
            if kept is not None and kept.made >= generation and kept.theirs == theirs:
                return kept
            built_generation, etag = self._catalog.generation, self._etag(name, theirs)
            data = kept.data if kept is not None and kept.etag == etag else await self._built(name, build)
            self._kept[name] = Document(data, etag, built_generation, theirs)
            return self._kept[name]

    def _forget_gone(self) -> None:
        """Drops the documents of custom groups that are no longer served."""
        for name in [one for one in self._kept if one.startswith("apis/") and one.count("/") == 2]:
            try:
                self._group_version(name)
            except errors.StatusError:
                del self._kept[name]

    def _evict_when_idle(self) -> None:
        """Evicts obsolete documents when idle, since the next request may be far off."""
        if not self._building.locked():  # otherwise a thread may be using them
            self._forget_gone()
            for whole in self._whole.values():
                whole.forget_gone(self._catalog)

    async def _built(self, name: str, build: Build) -> bytes:
        try:
            data = await asyncio.to_thread(build, self._described(name))
        except Exception as error:
            self.problem = f"{name}: {type(error).__name__}"
            raise
        self.problem = ""
        return data

    @staticmethod
    async def _send(exchange: HttpExchange, found: Document, content_type: str, extra: Iterable[Header] = ()) -> None:
        headers = [(b"etag", f'"{found.etag}"'.encode()), (b"vary", b"Accept-Encoding, Accept"), *extra]
        if found.etag in exchange.headers.get("if-none-match", ""):
            await exchange.answer(304, b"", content_type, headers)
        elif exchange.takes_gzip:
            headers.append((b"content-encoding", b"gzip"))
            await exchange.answer(200, found.data, content_type, headers, compress=False)
        else:
            await exchange.answer(200, await asyncio.to_thread(gzip.decompress, found.data), content_type, headers)


def _encoded(document: Obj) -> bytes:
    """Compressed with gzip."""
    return gzip.compress(orjson.dumps(document), 1)


def _address(name: str, etag: str) -> str:
    return f"/openapi/v3/{name}?hash={etag}"
