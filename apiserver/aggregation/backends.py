"""Maps group versions to extension API servers, orders groups for discovery, and registers local APIServices.

Recomputed when APIServices change. A request costs one dictionary lookup, and none while no APIService names a Service.
"""

import asyncio
import base64
import logging
from collections.abc import Iterable

from msgspec import Struct

from apimachinery import Obj
from apimachinery.conditions import is_condition_true
from apimachinery.errors import StatusError
from apimachinery.gvk import version_rank
from apiserver.catalog import DYNAMIC_PRIORITY, Catalog
from apiserver.interfaces import InternalObjectClient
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
    """The extension API server to which an APIService delegates its group version."""

    name: str
    group: str
    version: str
    namespace: str
    service: str
    port: int
    #: The CA bundle as PEM; empty to use the system trust store.
    ca_bundle: bytes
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

    def __init__(self, objects: InternalObjectClient) -> None:
        self._objects = objects
        self._remote: dict[tuple[str, str], AggregatedServer] = {}
        #: Set when an APIService changes; `backend_changed` also for its Service and endpoints. Each has one reader.
        self.changed = asyncio.Event()
        self.backend_changed = asyncio.Event()
        #: Incremented on each of these changes, to invalidate derived documents.
        self.generation = 0
        objects.on_change(APISERVICES, self._on_api_service_change)
        objects.on_change(SERVICES, self._on_service_change)
        objects.on_change(SLICES, self._on_service_change)

    def find(self, group: str, version: str) -> AggregatedServer | None:
        """Returns the extension API server of a group version, or None if it is served locally or not at all."""
        return self._remote.get((group, version)) if self._remote else None

    def for_path(self, path: str, group: str, version: str, resource: str) -> AggregatedServer | None:
        """Returns the extension API server that handles a request, or None if it is handled locally."""
        if not self._remote:
            return None
        if not version:
            parts = path.split("/", 4)
            if len(parts) < 4 or parts[1] != "apis":
                return None
            group = parts[2]
            version = parts[3]
        backend = self._remote.get((group, version))
        return None if backend is not None and (group, resource) in ALWAYS_LOCAL else backend

    def all(self) -> list[AggregatedServer]:
        return sorted(self._remote.values(), key=lambda backend: backend.name)

    def local_needing_status(self) -> list[str]:
        """Returns the names of local APIServices whose condition does not have the reason `Local` yet."""
        names = []
        for obj in self._objects.list(APISERVICES):
            conditions = (obj.get("status") or {}).get("conditions") or ()
            if not obj["spec"].get("service") and not any(
                condition.get("reason") == "Local" for condition in conditions
            ):
                names.append(obj["metadata"]["name"])
        return names

    def sort_groups(self, groups: Iterable[tuple[str, list[str]]]) -> list[tuple[str, list[str]]]:
        """Returns the local API `groups` plus those of extension API servers as (group, versions), sorted by APIService
        priority.
        """
        versions = {group: list(group_versions) for group, group_versions in groups}
        for backend in self._remote.values():
            known = versions.setdefault(backend.group, [])
            if backend.version not in known:
                known.append(backend.version)
        group_priority: dict[str, int] = {}
        version_priority: dict[tuple[str, str], int] = {}
        for obj in self._objects.list(APISERVICES):
            spec = obj["spec"]
            group = spec.get("group") or ""
            version = spec["version"]
            group_priority[group] = max(group_priority.get(group, 0), spec.get("groupPriorityMinimum") or 0)
            version_priority[group, version] = spec.get("versionPriority") or 0
        for group, group_versions in versions.items():
            group_versions.sort(
                key=lambda entry, group=group: (-version_priority.get((group, entry), 0), version_rank(entry))  # type: ignore[misc]
            )
        # No APIService has the group of the APIServices itself, which comes first.
        group_priority[GROUP] = max(group_priority.values(), default=0)
        return sorted(versions.items(), key=lambda entry: -group_priority.get(entry[0], 0))

    def _on_service_change(self, old: Obj | None, new: Obj | None) -> None:
        """Handles a Service or EndpointSlice change. New pods of a backend may serve new schemas."""
        metadata = (new or old or {})["metadata"]
        names = metadata["name"], (metadata.get("labels") or {}).get(SERVICE_LABEL)
        if any(
            backend.namespace == metadata.get("namespace") and backend.service in names
            for backend in self._remote.values()
        ):
            self.generation += 1
            self.backend_changed.set()

    def _on_api_service_change(self, old: Obj | None, new: Obj | None) -> None:
        if old is not None:
            spec = old["spec"]
            key = (spec.get("group") or "", spec["version"])
            if (existing := self._remote.get(key)) is not None and existing.name == old["metadata"]["name"]:
                del self._remote[key]
        if new is not None and new["spec"].get("service"):
            backend = server_for_api_service(new)
            self._remote[backend.group, backend.version] = backend
        self.generation += 1
        self.changed.set()
        self.backend_changed.set()


def server_for_api_service(obj: Obj) -> AggregatedServer:
    spec = obj["spec"]
    service = spec["service"]
    try:
        ca_bundle = base64.b64decode(spec.get("caBundle") or "", validate=True)
    except ValueError:
        ca_bundle = b"not base64"
    return AggregatedServer(
        obj["metadata"]["name"],
        spec.get("group") or "",
        spec["version"],
        service["namespace"],
        service["name"],
        int(service.get("port") or 443),
        ca_bundle,
        not spec.get("insecureSkipTLSVerify"),
        is_condition_true(obj, "Available"),
    )


log = logging.getLogger(__name__)

AUTOMANAGED_LABEL = "kube-aggregator.kubernetes.io/automanaged"
#: Values of the label that marks managed APIServices: built-in ones are repaired when a server starts, those of custom
#: resources always.
ON_START, ALWAYS = "onstart", "true"
UNSTABLE_VERSION_PRIORITY, CUSTOM_VERSION_PRIORITY = 1, 100
RETRY_SECONDS = 1.0


def desired_api_services(catalog: Catalog) -> dict[str, Obj]:
    """Returns the desired APIServices for all local group versions but apiregistration.k8s.io, keyed by name."""
    api_services = {}
    builtin = {(entry.group, entry.version): entry for entry in GROUP_VERSIONS}
    for group, versions in catalog.groups():
        for version in versions if group != GROUP else ():
            known = builtin.get((group, version))
            is_builtin = catalog.is_builtin_version(group, version)
            priorities = DYNAMIC_PRIORITY, UNSTABLE_VERSION_PRIORITY if is_builtin else CUSTOM_VERSION_PRIORITY
            if known is not None:
                priorities = known.group_priority, known.version_priority
            spec: Obj = {"version": version, "groupPriorityMinimum": priorities[0], "versionPriority": priorities[1]}
            if group:
                spec["group"] = group
            name = f"{version}.{group}"
            metadata = {"name": name, "labels": {AUTOMANAGED_LABEL: ON_START if is_builtin else ALWAYS}}
            api_services[name] = {"apiVersion": f"{GROUP}/v1", "kind": "APIService", "metadata": metadata, "spec": spec}
    return api_services


def automanaged_mode(obj: Obj) -> str:
    return str((obj["metadata"].get("labels") or {}).get(AUTOMANAGED_LABEL) or "")


def reconcile_api_service(existing: Obj, obj: Obj, starting: bool) -> Obj | None:
    """Returns the auto-registered APIService `existing` updated to the desired state `obj`.

    Returns None if it is up to date, is managed by a user, or is synced only at startup and `starting` is false.
    """
    managed = automanaged_mode(existing)
    if managed not in (ON_START, ALWAYS) or (managed == ON_START and not starting):
        return None
    if existing["spec"] == obj["spec"] and managed == automanaged_mode(obj):
        return None
    labels = {**(existing["metadata"].get("labels") or {}), AUTOMANAGED_LABEL: automanaged_mode(obj)}
    return {**existing, "metadata": {**existing["metadata"], "labels": labels}, "spec": obj["spec"]}


def is_obsolete_api_service(existing: Obj, names: set[str], starting: bool) -> bool:
    """Returns whether an auto-registered APIService should be deleted because it is not among the served `names`."""
    managed = automanaged_mode(existing)
    return existing["metadata"]["name"] not in names and (managed == ALWAYS or (managed == ON_START and starting))


class AutoRegisterController:
    """Maintains an APIService for every built-in and CRD group version."""

    def __init__(self, objects: InternalObjectClient, catalog: Catalog, clock: Clock) -> None:
        self._objects = objects
        self._catalog = catalog
        self._clock = clock
        self._changed = asyncio.Event()
        #: Set when all APIServices exist for the first time.
        self.complete = asyncio.Event()

    async def run(self) -> None:
        """Reconciles the APIServices whenever they or the served resources change. Runs forever after cache sync."""
        self._catalog.on_change(self._changed.set)
        await self._objects.wait_for_sync(APISERVICES)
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
        desired = desired_api_services(self._catalog)
        for name, obj in desired.items():
            existing = self._objects.get(APISERVICES, "", name)
            if existing is None:
                await self._objects.ensure(APISERVICES, obj)
            elif reconcile_api_service(existing, obj, starting) is not None:
                await self._objects.update(
                    APISERVICES,
                    "",
                    name,
                    lambda old, obj=obj: reconcile_api_service(old, obj, starting),  # type: ignore[misc]
                )
        for existing in list(self._objects.list(APISERVICES)):
            if is_obsolete_api_service(existing, set(desired), starting):
                await self._objects.delete(APISERVICES, "", existing["metadata"]["name"])
