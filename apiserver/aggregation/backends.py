"""Maps group versions to extension API servers, orders groups for discovery, and registers local APIServices.

Recomputed when APIServices change. A request costs one dictionary lookup, and none while no APIService names a Service.
"""

import asyncio
import base64
import logging
from collections.abc import Iterable

from msgspec import Struct

from apimachinery import Obj
from apimachinery.conditions import is_true
from apimachinery.errors import StatusError
from apimachinery.gvk import version_rank
from apiserver.catalog import DYNAMIC_PRIORITY, Catalog
from apiserver.interfaces import Objects
from apiserver.webhooks.service_resolver import SERVICE_LABEL, SERVICES, SLICES
from component_base.clock import Clock
from kinds.resources import GROUP_VERSIONS, require

GROUP = "apiregistration.k8s.io"
APISERVICES = require(f"{GROUP}/v1", "apiservices")
#: These resources are always served locally: the apiserver relies on the objects in its own datastore.
ALWAYS_LOCAL = frozenset(
    {
        ("", "namespaces"),
        ("apiregistration.k8s.io", "apiservices"),
        ("apiextensions.k8s.io", "customresourcedefinitions"),
    }
)


class AggregatedServer(Struct, frozen=True):
    """The server behind one APIService."""

    name: str
    group: str
    version: str
    namespace: str
    service: str
    port: int
    #: The CA bundle as PEM; empty to use the system trust store.
    authority: bytes
    verify: bool
    available: bool

    @property
    def server_name(self) -> str:
        return f"{self.service}.{self.namespace}.svc"

    @property
    def path(self) -> str:
        """The path of the group version's discovery document, which the server must serve."""
        return f"/apis/{self.group}/{self.version}" if self.group else f"/api/{self.version}"


class APIServiceIndex:
    """An index of the APIServices that are backed by a Service."""

    def __init__(self, objects: Objects) -> None:
        self._objects = objects
        self._delegated: dict[tuple[str, str], AggregatedServer] = {}
        #: Set when an APIService changes; `backend_changed` also for its Service and endpoints. Each has one reader.
        self.changed, self.touched = asyncio.Event(), asyncio.Event()
        #: Incremented on each of these changes, to invalidate derived documents.
        self.generation = 0
        objects.on_change(APISERVICES, self._changed)
        objects.on_change(SERVICES, self._place_changed)
        objects.on_change(SLICES, self._place_changed)

    def find(self, group: str, version: str) -> AggregatedServer | None:
        """Returns the extension API server of a group version, or None if it is served locally or not at all."""
        return self._delegated.get((group, version)) if self._delegated else None

    def for_path(self, path: str, group: str, version: str, resource: str) -> AggregatedServer | None:
        """Returns the extension API server that handles a request, or None if it is handled locally."""
        if not self._delegated:
            return None
        if not version:
            parts = path.split("/", 4)
            if len(parts) < 4 or parts[1] != "apis":
                return None
            group, version = parts[2], parts[3]
        found = self._delegated.get((group, version))
        return None if found is not None and (group, resource) in ALWAYS_LOCAL else found

    def all(self) -> list[AggregatedServer]:
        return sorted(self._delegated.values(), key=lambda one: one.name)

    def turned_local(self) -> list[str]:
        """Returns the names of local APIServices whose condition does not have the reason `Local` yet."""
        found = []
        for obj in self._objects.list(APISERVICES):
            conditions = (obj.get("status") or {}).get("conditions") or ()
            if not obj["spec"].get("service") and not any(one.get("reason") == "Local" for one in conditions):
                found.append(obj["metadata"]["name"])
        return found

    def order(self, groups: Iterable[tuple[str, list[str]]]) -> list[tuple[str, list[str]]]:
        """All groups and versions, including those of other servers, sorted by the priorities of their APIServices."""
        versions = {group: list(found) for group, found in groups}
        for backend in self._delegated.values():
            known = versions.setdefault(backend.group, [])
            if backend.version not in known:
                known.append(backend.version)
        rank: dict[str, int] = {}
        version_priority: dict[tuple[str, str], int] = {}
        for obj in self._objects.list(APISERVICES):
            spec = obj["spec"]
            group, version = spec.get("group") or "", spec["version"]
            rank[group] = max(rank.get(group, 0), spec.get("groupPriorityMinimum") or 0)
            version_priority[group, version] = spec.get("versionPriority") or 0
        for group, found in versions.items():
            found.sort(key=lambda one, group=group: (-version_priority.get((group, one), 0), version_rank(one)))  # type: ignore[misc]
        # No APIService has the group of the APIServices itself, which comes first.
        rank[GROUP] = max(rank.values(), default=0)
        return sorted(versions.items(), key=lambda one: -rank.get(one[0], 0))

    def _place_changed(self, old: Obj | None, new: Obj | None) -> None:
        """Handles a Service or EndpointSlice change. New pods of a backend may serve new schemas."""
        metadata = (new or old or {})["metadata"]
        names = metadata["name"], (metadata.get("labels") or {}).get(SERVICE_LABEL)
        if any(one.namespace == metadata.get("namespace") and one.service in names for one in self._delegated.values()):
            self.generation += 1
            self.touched.set()

    def _changed(self, old: Obj | None, new: Obj | None) -> None:
        if old is not None:
            spec = old["spec"]
            key = (spec.get("group") or "", spec["version"])
            if (present := self._delegated.get(key)) is not None and present.name == old["metadata"]["name"]:
                del self._delegated[key]
        if new is not None and new["spec"].get("service"):
            backend = backend_of(new)
            self._delegated[backend.group, backend.version] = backend
        self.generation += 1
        self.changed.set()
        self.touched.set()


def backend_of(obj: Obj) -> AggregatedServer:
    spec = obj["spec"]
    service = spec["service"]
    try:
        authority = base64.b64decode(spec.get("caBundle") or "", validate=True)
    except ValueError:
        authority = b"not base64"
    return AggregatedServer(
        obj["metadata"]["name"],
        spec.get("group") or "",
        spec["version"],
        service["namespace"],
        service["name"],
        int(service.get("port") or 443),
        authority,
        not spec.get("insecureSkipTLSVerify"),
        is_true(obj, "Available"),
    )


log = logging.getLogger(__name__)

LABEL = "kube-aggregator.kubernetes.io/automanaged"
#: Values of the label that marks managed APIServices: built-in ones are repaired when a server starts, those of custom
#: resources always.
ON_START, ALWAYS = "onstart", "true"
UNSTABLE_VERSION_PRIORITY, CUSTOM_VERSION_PRIORITY = 1, 100
RETRY_SECONDS = 1.0


def desired_api_services(catalog: Catalog) -> dict[str, Obj]:
    """Returns the desired APIServices for all local group versions but apiregistration.k8s.io, keyed by name."""
    found = {}
    builtin = {(one.group, one.version): one for one in GROUP_VERSIONS}
    for group, versions in catalog.groups():
        for version in versions if group != GROUP else ():
            known, is_own = builtin.get((group, version)), catalog.is_builtin_version(group, version)
            priorities = DYNAMIC_PRIORITY, UNSTABLE_VERSION_PRIORITY if is_own else CUSTOM_VERSION_PRIORITY
            if known is not None:
                priorities = known.group_priority, known.version_priority
            spec: Obj = {"version": version, "groupPriorityMinimum": priorities[0], "versionPriority": priorities[1]}
            if group:
                spec["group"] = group
            name = f"{version}.{group}"
            metadata = {"name": name, "labels": {LABEL: ON_START if is_own else ALWAYS}}
            found[name] = {"apiVersion": f"{GROUP}/v1", "kind": "APIService", "metadata": metadata, "spec": spec}
    return found


def managed_as(obj: Obj) -> str:
    return str((obj["metadata"].get("labels") or {}).get(LABEL) or "")


def repaired(present: Obj, obj: Obj, starting: bool) -> Obj | None:
    """The stored APIService after repair; None if it is right, or if a user manages it."""
    managed = managed_as(present)
    if managed not in (ON_START, ALWAYS) or (managed == ON_START and not starting):
        return None
    if present["spec"] == obj["spec"] and managed == managed_as(obj):
        return None
    labels = {**(present["metadata"].get("labels") or {}), LABEL: managed_as(obj)}
    return {**present, "metadata": {**present["metadata"], "labels": labels}, "spec": obj["spec"]}


def superfluous(present: Obj, names: set[str], starting: bool) -> bool:
    """Whether a server made this APIService for a group version that is no longer served."""
    managed = managed_as(present)
    return present["metadata"]["name"] not in names and (managed == ALWAYS or (managed == ON_START and starting))


class AutoRegisterController:
    """Maintains an APIService for every built-in and CRD group version."""

    def __init__(self, objects: Objects, catalog: Catalog, clock: Clock) -> None:
        self._objects = objects
        self._catalog = catalog
        self._clock = clock
        self._changed = asyncio.Event()
        #: Set when all APIServices exist for the first time.
        self.complete = asyncio.Event()

    async def run(self) -> None:
        """Reconciles the APIServices whenever they or the served resources change. Runs forever after cache sync."""
        self._catalog.on_change(self._changed.set)
        await self._objects.synced(APISERVICES)
        self._objects.on_change(APISERVICES, lambda old, new: self._changed.set())
        while True:
            self._changed.clear()
            try:
                await self._sync(starting=not self.complete.is_set())
                self.complete.set()
            except StatusError as error:
                log.warning("failed to sync local APIServices: %s; retrying", error)
                await self._clock.sleep(RETRY_SECONDS)
                continue
            await self._changed.wait()

    async def _sync(self, starting: bool) -> None:
        needed = desired_api_services(self._catalog)
        for name, obj in needed.items():
            present = self._objects.get(APISERVICES, "", name)
            if present is None:
                await self._objects.ensure(APISERVICES, obj)
            elif repaired(present, obj, starting) is not None:
                await self._objects.update(APISERVICES, "", name, lambda old, obj=obj: repaired(old, obj, starting))  # type: ignore[misc]
        for present in list(self._objects.list(APISERVICES)):
            if superfluous(present, set(needed), starting):
                await self._objects.delete(APISERVICES, "", present["metadata"]["name"])
