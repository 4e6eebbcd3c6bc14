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
from apiserver.aggregation.availability import AGGREGATOR
from apiserver.aggregation.backends import AggregatedServer, APIServiceIndex
from apiserver.aggregation.forwarding import BackendTransport, BackendUnreachableError
from apiserver.discovery.serve import from_legacy
from apiserver.openapi.documents import V2Fragment
from apiserver.openapi.schemas import reachable, references
from apiserver.openapi.v2_document import mark
from component_base.clock import Clock

log = logging.getLogger(__name__)

DISCOVERY_TIMEOUT_SECONDS = 5.0
#: Initial backoff after a failure; it doubles up to the refresh interval.
RETRY_SECONDS, REFRESH_SECONDS = 0.5, 60.0
CURRENT, STALE = "Current", "Stale"
_NO_KIND = {"group": "", "version": "", "kind": ""}
_FORM = "application/json;g=apidiscovery.k8s.io;v={};as=APIGroupDiscoveryList"
_ACCEPT = {"accept": f"{_FORM.format('v2')},{_FORM.format('v2beta1')},application/json"}


class RemoteDiscovery:
    """A periodically refreshed cache of the discovery documents of extension API servers."""

    def __init__(self, backends: APIServiceIndex, transport: BackendTransport, clock: Clock) -> None:
        self._backends = backends
        self._transport = transport
        self._clock = clock
        self._documents: dict[tuple[str, str], Obj] = {}
        self._fetched = 0

    @property
    def generation(self) -> int:
        return self._backends.generation + self._fetched

    def order(self, groups: list[tuple[str, list[str]]]) -> list[tuple[str, list[str]]]:
        return self._backends.order(groups)

    def version(self, group: str, version: str) -> Obj | None:
        """Returns a group version's aggregated discovery entry, or None if it is served locally."""
        if self._backends.find(group, version) is None:
            return None
        return self._documents.get((group, version)) or {"version": version, "freshness": STALE}

    async def run(self) -> None:
        """Refreshes the cache forever, with one task per server, since a server may hang."""
        reading: dict[AggregatedServer, asyncio.Task[None]] = {}
        async with asyncio.TaskGroup() as group:
            while True:
                self._backends.changed.clear()
                backends = self._backends.all()
                for one in reading.keys() - backends:
                    reading.pop(one).cancel()
                reading |= {one: group.create_task(self._follow(one)) for one in backends if one not in reading}
                await self._backends.changed.wait()

    async def _follow(self, backend: AggregatedServer) -> None:
        pause = RETRY_SECONDS
        while True:
            is_read = await self._refresh(backend)
            await self._clock.sleep(REFRESH_SECONDS if is_read else pause)
            pause = RETRY_SECONDS if is_read else min(2 * pause, REFRESH_SECONDS)

    async def _refresh(self, backend: AggregatedServer) -> bool:
        key = (backend.group, backend.version)
        before = self._documents.get(key)
        found: Obj = {**(before or {"version": backend.version}), "freshness": STALE}
        if backend.available:
            try:
                found = await self._fetch(backend)
            except (BackendUnreachableError, StatusError, ValueError) as error:
                log.info("discovery of the APIService %s: %s", backend.name, error)
            except (KeyError, TypeError, AttributeError) as error:
                log.warning("APIService %s returned an invalid discovery document: %r", backend.name, error)
        if found != before:
            self._documents[key] = found
            self._fetched += 1
        return bool(found["freshness"] == CURRENT)

    async def _fetch(self, backend: AggregatedServer) -> Obj:
        """Raises BackendUnreachableError, StatusError, or ValueError if the response is not a discovery document."""
        response = await self._transport.get(backend, "/apis", AGGREGATOR, DISCOVERY_TIMEOUT_SECONDS, _ACCEPT)
        if response.status_code == 200:
            body = _object(response.content)
            for group in body.get("items") or ():
                if (group.get("metadata") or {}).get("name") == backend.group:
                    for one in group.get("versions") or ():
                        if one.get("version") == backend.version:
                            for resource in one.get("resources") or ():
                                # clients reject entries without it
                                resource.setdefault("responseKind", _NO_KIND)
                            return {**one, "freshness": CURRENT}
        response = await self._transport.get(backend, backend.path, AGGREGATOR, DISCOVERY_TIMEOUT_SECONDS)
        if response.status_code != 200:
            raise ValueError(f"{backend.path} returned HTTP {response.status_code}")
        return from_legacy(backend.group, backend.version, _object(response.content))


def _object(data: bytes) -> Obj:
    found = orjson.loads(data)
    if not isinstance(found, dict):
        raise ValueError("the document is not a JSON object")
    return found


OPENAPI_SECONDS = 10.0
REFERENCE, PARAMETER = "#/definitions/", "#/parameters/"


class RemoteOpenApi:
    """Caches extension API servers' OpenAPI documents until APIServices or endpoints change. Failures are
    not cached.
    """

    def __init__(self, backends: APIServiceIndex, transport: BackendTransport) -> None:
        self._backends = backends
        self._transport = transport
        self._kept: dict[tuple[str, int, str], bytes] = {}
        self._generation = -1

    def answers(self, group: str, version: str) -> bool:
        return self._backends.find(group, version) is not None

    async def index(self) -> Obj:
        """Entries for the paths of `/openapi/v3`."""
        found: Obj = {}
        for path, document in (await self._all("/openapi/v3")).items():
            name = path.strip("/")
            entry = (orjson.loads(document).get("paths") or {}).get(name)
            if isinstance(entry, dict):
                found[name] = entry
        return found

    async def v3(self, group: str, version: str) -> bytes:
        """Returns the OpenAPI v3 document of a group version, or b"" if its server has none."""
        backend = self._backends.find(group, version)
        return b"" if backend is None else await self._fetch(backend, f"/openapi/v3{backend.path}")

    async def v2(self) -> dict[str, bytes]:
        """Returns the OpenAPI v2 documents of all responding servers, keyed by group version path."""
        return await self._all("/openapi/v2")

    def part(self, known: Mapping[str, int], documents: Mapping[str, bytes]) -> V2Fragment:
        """Returns the paths and definitions to merge from the `v2` documents. `known` maps local
        definitions to hashes.
        """
        return added(known, ((path, orjson.loads(document)) for path, document in documents.items()))

    async def _all(self, path: str) -> dict[str, bytes]:
        backends = [one for one in self._backends.all() if one.available]
        found = await asyncio.gather(*(self._fetch(one, path) for one in backends))
        return {one.path: document for one, document in zip(backends, found, strict=True) if document}

    async def _fetch(self, backend: AggregatedServer, path: str) -> bytes:
        if self._generation != self._backends.generation:
            self._kept.clear()
            self._generation = self._backends.generation
        key = (backend.server_name, backend.port, path)
        if key in self._kept:
            return self._kept[key]
        try:
            accept = {"accept": "application/json"}
            response = await self._transport.get(backend, path, AGGREGATOR, OPENAPI_SECONDS, accept)
            if response.status_code != 200:
                raise ValueError(f"{path} returned HTTP {response.status_code}")
            _object(response.content)
        except (BackendUnreachableError, StatusError, ValueError) as error:
            log.info("OpenAPI of the APIService %s: %s", backend.name, error)
            return b""
        self._kept[key] = response.content
        return response.content


def added(known: Mapping[str, int], others: Iterable[tuple[str, Obj]]) -> V2Fragment:
    """Collects paths, and the definitions they refer to, from each of `others`: (path prefix, document).

    A definition is renamed if a different one has its name already. The names of shared parameters are made from their
    contents.
    """
    found = V2Fragment({}, {}, {})
    marks = dict(known)
    for prefix, document in others:
        taken = {
            path: item for path, item in (document.get("paths") or {}).items() if f"{path}/".startswith(f"{prefix}/")
        }
        shared = document.get("parameters") or {}
        used = {name: shared[name] for name in references(taken, PARAMETER) if name in shared}
        needed = reachable(document.get("definitions") or {}, references([taken, used], REFERENCE))
        names = {name: _free_name(name, mark(definition), marks) for name, definition in needed.items()}
        renamed = {name: new for name, new in names.items() if name != new}
        for name, definition in needed.items():
            if names[name] not in marks:
                marks[names[name]] = mark(definition)
                found.definitions[names[name]] = _renamed(definition, renamed)
        for path, item in taken.items():
            found.paths.setdefault(path, _renamed(item, renamed))
        for name, described in used.items():
            found.parameters.setdefault(name, _renamed(described, renamed))
    return found


def _free_name(name: str, own: int, marks: Mapping[str, int]) -> str:
    number, candidate = 1, name
    while marks.get(candidate, own) != own:
        number += 1
        candidate = f"{name}_v{number}"
    return candidate


def _renamed(value: Any, names: dict[str, str]) -> Any:
    if names and isinstance(value, list):
        return [_renamed(one, names) for one in value]
    if not names or not isinstance(value, dict):
        return value
    found = {key: _renamed(one, names) for key, one in value.items()}
    before, _, name = str(value.get("$ref", "")).partition(REFERENCE)
    return found | {"$ref": REFERENCE + names[name]} if name in names and not before else found
