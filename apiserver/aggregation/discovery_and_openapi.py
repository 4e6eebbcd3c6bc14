"""Fetches the discovery and OpenAPI documents of extension API servers, to merge them into this apiserver's.

Discovery is cached; OpenAPI is fetched on demand. An unresponsive server keeps its last known resources, marked
`Stale`.
"""

import asyncio
import logging
from collections.abc import Iterable, Mapping
from typing import Any

import orjson

from apimachinery import Obj
from apimachinery.errors import StatusError
from apiserver.aggregation.availability import AGGREGATOR_USER
from apiserver.aggregation.backends import AggregatedServer, APIServiceIndex
from apiserver.aggregation.forwarding import BackendTransport, BackendUnreachableError
from apiserver.discovery.serve import resource_list_to_aggregated
from apiserver.openapi.documents import V2Fragment
from apiserver.openapi.schemas import reachable_schemas, referenced_names
from apiserver.openapi.v2_document import hash_definition
from component_base.backoff import Backoff
from component_base.clock import Clock

log = logging.getLogger(__name__)

DISCOVERY_TIMEOUT_SECONDS = 5.0
#: Initial backoff after a failure; it doubles up to the refresh interval.
RETRY_SECONDS, REFRESH_SECONDS = 0.5, 60.0
CURRENT, STALE = "Current", "Stale"
_NO_KIND = {"group": "", "version": "", "kind": ""}
_MEDIA_TYPE = "application/json;g=apidiscovery.k8s.io;v={};as=APIGroupDiscoveryList"
_ACCEPT = {"accept": f"{_MEDIA_TYPE.format('v2')},{_MEDIA_TYPE.format('v2beta1')},application/json"}


class RemoteDiscovery:
    """A periodically refreshed cache of the discovery documents of extension API servers."""

    def __init__(self, backends: APIServiceIndex, transport: BackendTransport, clock: Clock) -> None:
        self._backends = backends
        self._transport = transport
        self._clock = clock
        self._documents: dict[tuple[str, str], Obj] = {}
        self._update_count = 0

    @property
    def generation(self) -> int:
        return self._backends.generation + self._update_count

    def order(self, groups: list[tuple[str, list[str]]]) -> list[tuple[str, list[str]]]:
        return self._backends.sort_groups(groups)

    def version(self, group: str, version: str) -> Obj | None:
        """Returns a group version's aggregated discovery entry, or None if it is served locally."""
        if self._backends.find(group, version) is None:
            return None
        return self._documents.get((group, version)) or {"version": version, "freshness": STALE}

    async def run(self) -> None:
        """Refreshes the cached discovery documents forever, with one task per extension API server, since one may
        hang.
        """
        tasks: dict[AggregatedServer, asyncio.Task[None]] = {}
        async with asyncio.TaskGroup() as group:
            while True:
                self._backends.changed.clear()
                backends = self._backends.all()
                for backend in tasks.keys() - backends:
                    tasks.pop(backend).cancel()
                tasks |= {
                    backend: group.create_task(self._refresh_loop(backend))
                    for backend in backends
                    if backend not in tasks
                }
                await self._backends.changed.wait()

    async def _refresh_loop(self, backend: AggregatedServer) -> None:
        backoff = Backoff(RETRY_SECONDS, REFRESH_SECONDS)
        while True:
            if await self._refresh(backend):
                backoff.reset()
                await self._clock.sleep(REFRESH_SECONDS)
            else:
                await self._clock.sleep(backoff.step())

    async def _refresh(self, backend: AggregatedServer) -> bool:
        key = (backend.group, backend.version)
        previous = self._documents.get(key)
        document: Obj = {**(previous or {"version": backend.version}), "freshness": STALE}
        if backend.available:
            try:
                document = await self._fetch(backend)
            except (BackendUnreachableError, StatusError, ValueError) as error:
                log.info("discovery of the APIService %s: %s", backend.name, error)
            except (KeyError, TypeError, AttributeError) as error:
                log.warning("APIService %s returned an invalid discovery document: %r", backend.name, error)
        if document != previous:
            self._documents[key] = document
            self._update_count += 1
        return bool(document["freshness"] == CURRENT)

    async def _fetch(self, backend: AggregatedServer) -> Obj:
        """Raises BackendUnreachableError, StatusError, or ValueError if the response is not a discovery document."""
        response = await self._transport.get(backend, "/apis", AGGREGATOR_USER, DISCOVERY_TIMEOUT_SECONDS, _ACCEPT)
        if response.status_code == 200:
            body = _parse_json_object(response.content)
            for group in body.get("items") or ():
                if (group.get("metadata") or {}).get("name") == backend.group:
                    for version in group.get("versions") or ():
                        if version.get("version") == backend.version:
                            for resource in version.get("resources") or ():
                                # clients reject entries without it
                                resource.setdefault("responseKind", _NO_KIND)
                            return {**version, "freshness": CURRENT}
        response = await self._transport.get(backend, backend.path, AGGREGATOR_USER, DISCOVERY_TIMEOUT_SECONDS)
        if response.status_code != 200:
            raise ValueError(f"{backend.path} returned HTTP {response.status_code}")
        return resource_list_to_aggregated(backend.group, backend.version, _parse_json_object(response.content))


def _parse_json_object(data: bytes) -> Obj:
    document = orjson.loads(data)
    if not isinstance(document, dict):
        raise ValueError("the document is not a JSON object")
    return document


OPENAPI_TIMEOUT_SECONDS = 10.0
REFERENCE, PARAMETER = "#/definitions/", "#/parameters/"


class RemoteOpenApi:
    """Caches extension API servers' OpenAPI documents until APIServices or endpoints change. Failures are
    not cached.
    """

    def __init__(self, backends: APIServiceIndex, transport: BackendTransport) -> None:
        self._backends = backends
        self._transport = transport
        self._cache: dict[tuple[str, int, str], bytes] = {}
        self._generation = -1

    def serves(self, group: str, version: str) -> bool:
        return self._backends.find(group, version) is not None

    async def index(self) -> Obj:
        """Returns the entries that extension API servers contribute to the `/openapi/v3` index, keyed by path."""
        entries: Obj = {}
        for path, document in (await self._fetch_all("/openapi/v3")).items():
            name = path.strip("/")
            entry = (orjson.loads(document).get("paths") or {}).get(name)
            if isinstance(entry, dict):
                entries[name] = entry
        return entries

    async def v3(self, group: str, version: str) -> bytes:
        """Returns the OpenAPI v3 document of a group version, or b"" if its server has none."""
        backend = self._backends.find(group, version)
        return b"" if backend is None else await self._fetch(backend, f"/openapi/v3{backend.path}")

    async def v2(self) -> dict[str, bytes]:
        """Returns the OpenAPI v2 documents of all responding servers, keyed by group version path."""
        return await self._fetch_all("/openapi/v2")

    def v2_fragment(self, known: Mapping[str, int], documents: Mapping[str, bytes]) -> V2Fragment:
        """Returns the paths and definitions to merge from the `v2` documents. `known` maps local
        definitions to hashes.
        """
        return merge_v2_documents(known, ((path, orjson.loads(document)) for path, document in documents.items()))

    async def _fetch_all(self, path: str) -> dict[str, bytes]:
        backends = [backend for backend in self._backends.all() if backend.available]
        documents = await asyncio.gather(*(self._fetch(backend, path) for backend in backends))
        return {backend.path: document for backend, document in zip(backends, documents, strict=True) if document}

    async def _fetch(self, backend: AggregatedServer, path: str) -> bytes:
        if self._generation != self._backends.generation:
            self._cache.clear()
            self._generation = self._backends.generation
        key = (backend.server_name, backend.port, path)
        if key in self._cache:
            return self._cache[key]
        try:
            accept = {"accept": "application/json"}
            response = await self._transport.get(backend, path, AGGREGATOR_USER, OPENAPI_TIMEOUT_SECONDS, accept)
            if response.status_code != 200:
                raise ValueError(f"{path} returned HTTP {response.status_code}")
            _parse_json_object(response.content)
        except (BackendUnreachableError, StatusError, ValueError) as error:
            log.info("OpenAPI of the APIService %s: %s", backend.name, error)
            return b""
        self._cache[key] = response.content
        return response.content


def merge_v2_documents(known: Mapping[str, int], others: Iterable[tuple[str, Obj]]) -> V2Fragment:
    """Returns the paths and referenced definitions of extension API servers' OpenAPI v2 documents, merged.

    `others` holds (path prefix, document) pairs; `known` maps local definition names to hashes. A definition is renamed
    if a different one already has its name. Shared parameters are named after their contents.
    """
    fragment = V2Fragment({}, {}, {})
    hashes = dict(known)
    for prefix, document in others:
        paths = {
            path: item for path, item in (document.get("paths") or {}).items() if f"{path}/".startswith(f"{prefix}/")
        }
        shared = document.get("parameters") or {}
        used = {name: shared[name] for name in referenced_names(paths, PARAMETER) if name in shared}
        needed = reachable_schemas(document.get("definitions") or {}, referenced_names([paths, used], REFERENCE))
        names = {name: _unique_name(name, hash_definition(definition), hashes) for name, definition in needed.items()}
        renamed = {name: new for name, new in names.items() if name != new}
        for name, definition in needed.items():
            if names[name] not in hashes:
                hashes[names[name]] = hash_definition(definition)
                fragment.definitions[names[name]] = _rename_references(definition, renamed)
        for path, item in paths.items():
            fragment.paths.setdefault(path, _rename_references(item, renamed))
        for name, parameter in used.items():
            fragment.parameters.setdefault(name, _rename_references(parameter, renamed))
    return fragment


def _unique_name(name: str, definition_hash: int, hashes: Mapping[str, int]) -> str:
    number = 1
    candidate = name
    while hashes.get(candidate, definition_hash) != definition_hash:
        number += 1
        candidate = f"{name}_v{number}"
    return candidate


def _rename_references(value: Any, names: dict[str, str]) -> Any:
    if names and isinstance(value, list):
        return [_rename_references(child, names) for child in value]
    if not names or not isinstance(value, dict):
        return value
    result = {key: _rename_references(child, names) for key, child in value.items()}
    prefix, _, name = str(value.get("$ref", "")).partition(REFERENCE)
    return result | {"$ref": REFERENCE + names[name]} if name in names and not prefix else result
