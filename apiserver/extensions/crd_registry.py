"""Registers and unregisters custom resources, and their watch caches, as CRDs are established and deleted."""

from __future__ import annotations

import functools
import hashlib
import logging
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

import orjson

from apimachinery import Obj
from apimachinery.conditions import is_true
from apimachinery.gvk import version_rank
from apimachinery.resources import STORAGE_ROOT, ResourceInfo, SubresourceInfo
from apiserver.catalog import Catalog
from apiserver.encryption.store import UNREADABLE
from apiserver.extensions.conversion import Converter
from apiserver.registry import versions
from apiserver.storage import encoding
from apiserver.storage.conversion_cache import ConvertedCache, DiscardCache
from apiserver.storage.encoding import Indexer
from apiserver.storage.reflector import Reflector
from apiserver.storage.watch_cache import DELETED, Change, ResourceCache
from kinds.resources import RESOURCES, require

if TYPE_CHECKING:
    from kinds.custom.version import CustomVersion

log = logging.getLogger(__name__)


class CRDRegistry:
    """Keeps the served custom resources in sync with the CRDs.

    A change takes effect before the reflector advances to the next revision, so a request that waited for a revision
    finds every CRD established by then.
    """

    def __init__(self, feed: Reflector, catalog: Catalog, converter: Converter) -> None:
        self._feed = feed
        self._catalog = catalog
        self._converter = converter
        self._installed: dict[str, ServedCRD] = {}
        feed.cache(CRDS).listen(self._hear)

    def get(self, name: str) -> ServedCRD | None:
        """Returns the CRD with this name, or None if it is not served."""
        return self._installed.get(name)

    def _hear(self, change: Change) -> None:
        obj = change.entry.peek()
        name = obj["metadata"]["name"]
        if change.type == DELETED or not is_true(obj, "Established"):
            self._remove(name)
            return
        try:
            self._install(obj, change.entry.data)
        except Exception as error:  # noqa: BLE001 - one bad CRD must not stop the reflector
            log.error("the CustomResourceDefinition %s cannot be served: %r", name, error)

    def _install(self, obj: Obj, data: bytes) -> None:
        name = obj["metadata"]["name"]
        known = self._installed.get(name)
        crd = ServedCRD(obj, data)
        if crd.resources[crd.storage].etcd_prefix in _OWN_PREFIXES:
            return  # it shares storage with a built-in resource, whose objects would be deleted with the CRD
        # As in upstream, a CRD cannot add kinds to a built-in group version.
        crd.served = [one for one in crd.served if not self._catalog.is_builtin_version(crd.group, one)]
        if known is not None and known.signature == crd.signature:
            known.data = data
            crd = known
        else:
            self._remove(name)
            self._add(crd)
        terminating = bool(obj["metadata"].get("deletionTimestamp")) or is_true(obj, "Terminating")
        for version in crd.versions.values():
            if version.terminating != terminating:
                version.terminating = terminating
                self._catalog.changed()  # the verbs in discovery change

    def _add(self, made: ServedCRD) -> None:
        self._installed[made.name] = made
        if made.by_webhook:
            for version in made.versions.values():
                version.convert = functools.partial(self._converter.convert, made.conversion, version)
            for name, info in made.resources.items():
                self._feed.serve(info, name, functools.partial(self._cache, made, name))
        else:
            self._feed.serve(made.resources[made.storage], "", functools.partial(self._cache, made, ""))
        for name in made.served:
            self._catalog.add(made.resources[name])
        if self._feed.ready.is_set():
            # Makes the cache now, so that every apiserver has the history from here on, whichever one a client watches.
            self._feed.cache(made.resources[made.storage])

    def _remove(self, name: str) -> None:
        known = self._installed.pop(name, None)
        if known is None:
            return
        for version in known.served:
            self._catalog.remove(known.resources[version])
        self._feed.forget(next(iter(known.resources.values())))

    def _cache(self, made: ServedCRD, view: str, drop: DiscardCache) -> ResourceCache:
        """`view` is the version to which a webhook converts; "": one cache has all objects as they are stored."""
        prefix = f"{made.resources[made.storage].etcd_prefix}/"
        if view:
            values = functools.partial(self._values, made, view)
            cache: ResourceCache = ConvertedCache(prefix, Indexer(extra=made.versions[view].selectable), values, drop)
        else:
            prepare = functools.partial(versions.prepare, made.versions[made.storage])
            cache = ResourceCache(prefix, Indexer(extra=made.selectable), prepare)
        # New defaults and pruning change objects without an event, so clients must relist.
        cache.floor = self._feed.cache(CRDS).entries[made.name].revision
        return cache

    async def _values(self, made: ServedCRD, name: str, values: Sequence[bytes]) -> list[bytes]:
        """Converts stored values to the cache's version; values of other versions go through the webhook."""
        version = made.versions[name]
        gone = {index: value for index, value in enumerate(values) if value.startswith(UNREADABLE)}
        stored = [] if gone else [orjson.loads(value) for value in values]
        gone |= {
            index: text for index, one in enumerate(stored) if (text := versions.removed_version_marker(version, one))
        }
        if gone:
            rest = iter(await self._values(made, name, [v for index, v in enumerate(values) if index not in gone]))
            return [gone.get(index) or next(rest) for index in range(len(values))]
        objs = await self._converter.convert(made.conversion, version, [version.read(one) for one in stored])
        return [
            value if obj == was else encoding.for_storage(obj)
            for value, obj, was in zip(values, objs, stored, strict=True)
        ]


#: The verbs of custom resources, in the order in which upstream's discovery lists them.
_VERBS = ("delete", "deletecollection", "get", "list", "patch", "create", "update", "watch")

CRDS = require("apiextensions.k8s.io/v1", "customresourcedefinitions")
_STATUS_VERBS = ("get", "patch", "update")
_OWN_PREFIXES = frozenset(info.etcd_prefix for info in RESOURCES)


class ServedCRD:
    """The serving information of a CRD. `data` is its JSON; it is not kept decoded, since schemas may be large."""

    def __init__(self, obj: Obj, data: bytes) -> None:
        self.data = data
        spec, metadata = obj["spec"], obj["metadata"]
        self.name: str = metadata["name"]
        self.group: str = spec["group"]
        self.names: Obj = (obj.get("status") or {}).get("acceptedNames") or {}
        self.namespaced = spec["scope"] == "Namespaced"
        self.conversion: Obj = spec.get("conversion") or {}
        # The signature changes whenever a part of the CRD that affects serving does.
        names = orjson.dumps(self.names, option=orjson.OPT_SORT_KEYS).decode()
        self.signature = f"{metadata.get('uid')} {metadata.get('generation')} {names}"
        self.by_webhook = self.conversion.get("strategy") == "Webhook" and len(spec["versions"]) > 1
        self.storage = next(one["name"] for one in spec["versions"] if one.get("storage"))
        self.served = [one["name"] for one in spec["versions"] if one.get("served")]
        self.versions: Mapping[str, CustomVersion] = {one["name"]: self._version(spec, one) for one in spec["versions"]}
        every = tuple(map(self._resource, self.versions.values()))
        for one in self.versions.values():
            one.versions, one.resources = self.versions, every
        self.selectable = tuple(dict.fromkeys(path for one in self.versions.values() for path in one.selectable))
        self.resources = {one.version: one for one in every if one.version in (*self.served, self.storage)}

    def _version(self, spec: Obj, version: Obj) -> CustomVersion:
        from kinds.custom.version import CustomVersion

        name: str = version["name"]
        slim = {key: value for key, value in version.items() if key != "schema"}
        found = CustomVersion(
            self.group,
            self.names["kind"],
            slim,
            lambda: schema_of(self.data, name),
            hashlib.sha256(f"{self.signature} {name}".encode()).hexdigest()[:32],
            bool(spec.get("preserveUnknownFields")),
        )
        if version.get("deprecated"):
            found.deprecation = version.get("deprecationWarning") or self._deprecation(spec, name)
        return found

    def _deprecation(self, spec: Obj, name: str) -> str:
        kind = spec["names"]["kind"]
        text = f"{self.group}/{name} {kind} is deprecated"
        better = [
            one["name"]
            for one in spec["versions"]
            if one.get("served") and not one.get("deprecated") and version_rank(one["name"]) < version_rank(name)
        ]
        return f"{text}; use {self.group}/{min(better, key=version_rank)} {kind}" if better else text

    def _resource(self, version: CustomVersion) -> ResourceInfo:
        names = self.names
        subresources = []
        if version.has_status:
            subresources.append(SubresourceInfo("status", names["kind"], self.group, version.name, _STATUS_VERBS))
        if version.scale is not None:
            subresources.append(SubresourceInfo("scale", "Scale", "autoscaling", "v1", _STATUS_VERBS))
        return ResourceInfo(
            group=self.group,
            version=version.name,
            kind=names["kind"],
            plural=names["plural"],
            singular=names.get("singular") or "",
            short_names=tuple(names.get("shortNames") or ()),
            namespaced=self.namespaced,
            verbs=_VERBS,
            categories=tuple(names.get("categories") or ()),
            subresources=tuple(subresources),
            list_kind=names.get("listKind") or "",
            storage_group=self.group,
            storage_version=self.storage,
            etcd_prefix=f"{STORAGE_ROOT}/{self.group}/{names['plural']}",
            custom=version,
            strategy=version.strategy,
        )


def schema_of(data: bytes, version: str) -> Obj | None:
    for one in orjson.loads(data)["spec"]["versions"]:
        if one["name"] == version:
            return (one.get("schema") or {}).get("openAPIV3Schema")
    return None
