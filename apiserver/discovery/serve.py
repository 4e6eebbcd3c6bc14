"""Serves `/api`, `/apis` and the group and version documents, in the format that the Accept header prefers."""

import hashlib
from typing import Protocol

import orjson

from apimachinery import Obj, errors
from apimachinery.content_cache import compact_bytes
from apimachinery.gvk import join_api_version
from apimachinery.resources import ResourceInfo, SubresourceInfo
from apiserver.catalog import Catalog
from apiserver.request.exchange import HttpExchange

_AGGREGATED = "apidiscovery.k8s.io"


class Discovery:
    """The discovery handler. Each encoded document is cached until the served resources change."""

    def __init__(self, catalog: Catalog, server_address: str, extensions: "ExtensionDiscovery | None" = None) -> None:
        self._catalog = catalog
        self._extensions = extensions
        self._address = server_address
        self._cache: dict[tuple[str, str], tuple[bytes, str]] = {}
        self._generation = (-1, -1)

    async def __call__(self, exchange: HttpExchange) -> bool:
        """Serves the request if its path is one of discovery's; returns whether it was."""
        path = exchange.path.rstrip("/")
        parts = path.strip("/").split("/")
        if parts[0] not in ("api", "apis") or len(parts) > (2 if parts[0] == "api" else 3):
            return False
        if len(parts) > 1 and parts[0] == "apis" and all(parts[1] != name for name, _ in self.groups()):
            await exchange.respond_not_found()
            return True
        if exchange.method != "GET" and (parts[0] == "api" or len(parts) == 3):
            if len(parts) == 3 and not self._catalog.has_group_version(parts[1], parts[2]):
                raise errors.path_not_found()
            raise errors.method_not_allowed()  # the lists of groups accept any method
        version = aggregated_version(exchange.headers.get("accept", "")) if len(parts) == 1 else ""
        body, etag = self._document(path, parts, version)
        if not version:
            exchange.negotiate()
            await exchange.respond_json(200, body)
            return True
        content = f"application/json;g={_AGGREGATED};v={version};as=APIGroupDiscoveryList"
        extra = [(b"etag", f'"{etag}"'.encode()), (b"vary", b"Accept"), (b"cache-control", b"public")]
        if exchange.headers.get("if-none-match", "").strip('"') == etag:
            await exchange.respond(304, b"", content, extra)
        else:
            await exchange.respond(200, body + b"\n", content, extra)
        return True

    def groups(self) -> "Groups":
        """Returns all API groups with their versions in discovery order, including aggregated APIs."""
        served = self._catalog.groups()
        return self._extensions.order(served) if self._extensions else served

    def _document(self, path: str, parts: list[str], version: str) -> tuple[bytes, str]:
        generation = (self._catalog.generation, self._extensions.generation if self._extensions else 0)
        if self._generation != generation:
            self._cache.clear()
            self._generation = generation
        cached = self._cache.get((path, version))
        if cached is None:
            body = compact_bytes(orjson.dumps(self._build(parts, version)))
            cached = self._cache[path, version] = (body, hashlib.sha512(body).hexdigest().upper())
        return cached

    def _build(self, parts: list[str], version: str) -> Obj:
        legacy = parts[0] == "api"
        served = self.groups()
        if version:
            return aggregated_document(self._catalog, served, self._extensions, legacy, version)
        if len(parts) == 1 and legacy:
            addresses = [{"clientCIDR": "0.0.0.0/0", "serverAddress": self._address}]
            return {"kind": "APIVersions", "versions": ["v1"], "serverAddressByClientCIDRs": addresses}
        if len(parts) == 1:
            groups = [_api_group(name, versions) for name, versions in served if name]
            return {"kind": "APIGroupList", "apiVersion": "v1", "groups": groups}
        if len(parts) == 2 and not legacy:  # the caller has found the group
            return {"kind": "APIGroup", "apiVersion": "v1", **_api_group(parts[1], dict(served)[parts[1]])}
        document = resource_list(self._catalog, "" if legacy else parts[1], parts[-1])
        if document is None:
            raise errors.path_not_found()
        return document


def aggregated_version(accept: str) -> str:
    """Returns the API version of aggregated discovery that an Accept header asks for, or "" for legacy discovery."""
    for clause in accept.split(","):
        media, *rest = (part.strip() for part in clause.split(";"))
        parameters = dict(item.partition("=")[::2] for item in rest)
        if media != "application/json":
            continue
        if (parameters.get("g"), parameters.get("as")) != (_AGGREGATED, "APIGroupDiscoveryList"):
            return ""
        if parameters.get("v") in ("v2", "v2beta1"):
            return parameters["v"]
    return ""


Groups = list[tuple[str, list[str]]]


class ExtensionDiscovery(Protocol):
    """The discovery data of extension API servers."""

    @property
    def generation(self) -> int:
        """A counter that increases whenever the discovery data changes."""

    def order(self, groups: Groups) -> Groups:
        """Returns the local API `groups` together with those of extension API servers, in discovery order."""

    def version(self, group: str, version: str) -> Obj | None:
        """Returns a group version's aggregated discovery entry, or None if it is served locally."""


def _api_group(name: str, versions: list[str]) -> Obj:
    entries = [{"groupVersion": join_api_version(name, version), "version": version} for version in versions]
    return {"name": name, "versions": entries, "preferredVersion": entries[0]}


def resource_list(catalog: Catalog, name: str, version: str) -> Obj | None:
    """Returns the APIResourceList of a group version, or None if it is not served."""
    if not catalog.has_group_version(name, version):
        return None
    resources: list[Obj] = []
    for info in sorted(catalog.resources_in(name, version), key=lambda item: item.plural):
        resources.append(_api_resource(info))
        # In upstream's order: custom resources have `status` before `scale`.
        subresources = sorted(info.subresources, key=lambda item: item.name, reverse=info.custom is not None)
        resources += [_api_subresource(info, item) for item in subresources]
    type_meta = {"kind": "APIResourceList", **({"apiVersion": "v1"} if name else {})}
    return {**type_meta, "groupVersion": join_api_version(name, version), "resources": resources}


def _api_resource(info: ResourceInfo) -> Obj:
    hidden = ("create", "update", "patch") if info.custom is not None and info.custom.terminating else ()
    entry: Obj = {
        "name": info.plural,
        "singularName": info.singular,
        "namespaced": info.namespaced,
        "kind": info.kind,
        "verbs": [verb for verb in info.verbs if verb not in hidden],
    }
    if info.short_names:
        entry["shortNames"] = list(info.short_names)
    if info.categories:
        entry["categories"] = list(info.categories)
    if info.storage_version_hash:
        entry["storageVersionHash"] = info.storage_version_hash
    return entry


def _api_subresource(info: ResourceInfo, subresource: SubresourceInfo) -> Obj:
    entry: Obj = {"name": f"{info.plural}/{subresource.name}", "singularName": "", "namespaced": info.namespaced}
    if (subresource.group, subresource.version) != (info.group, info.version):
        entry["group"] = subresource.group
        entry["version"] = subresource.version
    return entry | {"kind": subresource.kind, "verbs": list(subresource.verbs)}


def aggregated_document(
    catalog: Catalog, served: Groups, extensions: ExtensionDiscovery | None, legacy: bool, version: str
) -> Obj:
    """Builds the aggregated discovery document: all groups (with `legacy`, the core group) and their resources."""
    items = []
    for name, versions in served:
        if bool(name) is legacy:
            continue
        metadata: Obj = {"name": name} if name else {}
        entries = [
            (extensions.version(name, version_name) if extensions else None)
            or _version_discovery(catalog, name, version_name)
            for version_name in versions
        ]
        items.append({"metadata": metadata, "versions": entries})
    return {
        "kind": "APIGroupDiscoveryList",
        "apiVersion": f"apidiscovery.k8s.io/{version}",
        "metadata": {},
        "items": items,
    }


def _version_discovery(catalog: Catalog, name: str, version: str) -> Obj:
    """For built-in resources, group and version are empty if they equal those of the list."""
    entries = resource_list(catalog, name, version) or {}
    group_version = ("", "") if catalog.is_builtin_version(name, version) else (name, version)
    return {**resource_list_to_aggregated(*group_version, entries), "version": version}


def resource_list_to_aggregated(group: str, version: str, resource_list: Obj) -> Obj:
    """Converts an APIResourceList to an entry of aggregated discovery."""
    entries: dict[str, Obj] = {}
    for resource in resource_list.get("resources") or ():
        plural, _, sub = resource["name"].partition("/")
        kind = {
            "group": resource.get("group") or group,
            "version": resource.get("version") or version,
            "kind": resource.get("kind"),
        }
        scope = "Namespaced" if resource.get("namespaced") else "Cluster"
        if sub:
            parent = entries.setdefault(plural, {"resource": plural, "scope": scope})
            entry = {"subresource": sub, "responseKind": kind, "verbs": resource.get("verbs") or []}
            parent.setdefault("subresources", []).append(entry)
            continue
        entry = entries.setdefault(plural, {"resource": plural})
        entry |= {"responseKind": kind, "scope": scope, "singularResource": resource.get("singularName") or ""}
        entry["verbs"] = resource.get("verbs") or []
        entry |= {key: resource[key] for key in ("shortNames", "categories") if resource.get(key)}
    return {"version": version, "resources": list(entries.values()), "freshness": "Current"}
