"""Applies single objects with server-side apply, and their edits with the three-way patch of `kubectl apply`."""

import base64
import json
import zlib
from contextlib import suppress

from apimachinery import Obj
from apimachinery.errors import StatusError, tolerate
from apimachinery.patch import fieldset, last_applied, three_way_merge
from contracts.third_party_ingress_annotations import missing_crd_hint
from kubeclient.discovery import Resource, discover_resources
from kubeclient.rest import APPLY_PATCH, RestClient
from skiff.manifests import client_side
from skiff.manifests.documents import MAX_FILE_BYTES, digest
from skiff.manifests.files import ManifestError
from skiff.manifests.inventory import Applied

FIELD_MANAGER = "skiff-manifests"
#: k3s' counterpart of last-applied-configuration: JSON, in gzip and base64.
K3S_APPLIED, _K3S_OWNER = "objectset.rio.cattle.io/applied", "objectset.rio.cattle.io/owner-gvk"
#: What the output of `kubectl get -o yaml` has, and an apply must not.
_SERVER_FIELDS = ("resourceVersion", "uid", "managedFields", "creationTimestamp", "generation")
#: The field managers of people, as opposed to controllers.
_MANUAL_MANAGERS = ("kubectl", "skiffctl", "dashboard", "k9s", "helm")
_FILE_QUERY = {"fieldManager": FIELD_MANAGER, "fieldValidation": "Strict"}
_HELM_QUERY = {"fieldManager": "helm", "fieldValidation": "Ignore"}


class ObjectApplier:
    """Applies objects for one pass. Its methods raise ManifestError, StatusError or a transport error."""

    def __init__(self, client: RestClient, earlier_versions: dict[str, str]) -> None:
        self._client = client
        self._earlier_versions = earlier_versions
        self._resources: dict[tuple[str, str], Resource] = {}
        #: The next `Report.versions`.
        self.versions: dict[str, str] = {}
        #: The new versions of manifests that the apiserver has accepted, by API path.
        self.applied: dict[str, Applied] = {}

    async def discover(self) -> None:
        resources = await discover_resources(self._client, all_versions=True)
        self._resources = {(resource.api_version, resource.kind): resource for resource in resources}

    def resource(self, obj: Obj) -> Resource:
        if (resource := self._resources.get((obj["apiVersion"], obj["kind"]))) is None:
            hint = missing_crd_hint(obj["apiVersion"]) or "is a CRD missing?"
            raise ManifestError(f'no matches for kind "{obj["kind"]}" in version "{obj["apiVersion"]}"; {hint}')
        return resource

    def path(self, obj: Obj, default_namespace: str = "default") -> str:
        namespace = obj["metadata"].get("namespace") or default_namespace
        return self.resource(obj).path(namespace, obj["metadata"]["name"])

    async def apply(self, obj: Obj, earlier: Applied | None) -> bool:
        """Applies a manifest, and removes the fields that it has lost. Returns whether the cluster changed."""
        path = self.path(obj)
        body = _apply_body(obj)
        is_new_version = earlier is None or earlier.digest != digest(body)
        before = after = await self._find(path)
        if is_new_version or self._is_due(path, obj, before):
            if before is not None and (patch := _edit_patch(body, before, earlier)):
                after = await self._patch(path, before, patch, _FILE_QUERY)
            after = await self._write(path, body, after, _FILE_QUERY) or after
        if is_new_version:
            self.applied[path] = Applied(digest(body), client_side.fields_of(body))
        self.versions[path] = _version(obj, after)
        return _content(before) != _content(after)

    async def revert_drift(self, obj: Obj, default_namespace: str) -> bool:
        """Applies a release's object, unless a controller has changed one of its fields. Returns whether it changed."""
        path = self.path(obj, default_namespace)
        before = after = await self._find(path)
        if self._is_due(path, obj, before):
            after = await self._write(path, _apply_body(obj), before, _HELM_QUERY) or before
        self.versions[path] = _version(obj, after)
        return _content(before) != _content(after)

    async def repair(self, objects: list[Obj], earlier: list[Obj], default_namespace: str, has_failed: bool) -> None:
        """Patches a release's objects that still have fields of `earlier` versions, or all if helm `has_failed`."""
        fields: dict[str, fieldset.Node] = {}
        for obj in earlier:
            with suppress(ManifestError):  # its API version is no longer served
                path = self.path(obj, default_namespace)
                fields[path] = fieldset.union(fields.get(path, {}), client_side.fields_of(obj))
        for obj in objects:
            path = self.path(obj, default_namespace)
            if path not in fields or (live := await self._client.find(path)) is None:
                continue
            body = _apply_body(obj)
            if has_failed or client_side.removes_fields(fields[path], body, live):
                await self._client_side_apply(path, body, live, fields[path], _HELM_QUERY)

    def _is_due(self, path: str, obj: Obj, live: Obj | None) -> bool:
        return live is None or self._earlier_versions.get(path) != _version(obj, live)

    async def _find(self, path: str) -> Obj | None:
        live = await self._client.find(path)
        if live is not None and live["metadata"].get("deletionTimestamp"):
            raise ManifestError(
                f"{live['kind']} {live['metadata']['name']} is being deleted, and will be created again"
            )
        return live

    async def _write(self, path: str, body: Obj, live: Obj | None, query: dict[str, str]) -> Obj | None:
        """Applies an object server-side if possible, otherwise client-side. May return None if it is unchanged."""
        # Server-side apply rejects duplicate list keys and unknown fields (400), and keeps obsolete defaults (422).
        with tolerate(400, 422):
            return await self._server_side_apply(path, body, query)
        if live is None:
            return await self._client.create(path.rpartition("/")[0], body, query)
        return await self._client_side_apply(path, body, live, {}, query)

    async def _client_side_apply(
        self, path: str, body: Obj, live: Obj, earlier: fieldset.Node, query: dict[str, str]
    ) -> Obj | None:
        """Returns None if nothing differs, or if it leaves a release's object to a controller."""
        if not (patch := client_side.patch(earlier, body, live)):
            return None
        if query == _HELM_QUERY:
            preview = await self._patch(path, live, patch, query | {"dryRun": "All"})
            if fieldset.difference(_controller_fields(live), _controller_fields(preview)):
                return None
        return await self._patch(path, live, patch, query)

    async def _patch(self, path: str, live: Obj, patch: Obj, query: dict[str, str]) -> Obj:
        """Sends a three-way patch. Other members of a union, such as `rollingUpdate`, go only if they are invalid."""
        if (minimal := client_side.without_retain_keys(patch)) != patch:
            with tolerate(422):
                return await self._client.patch(path, *client_side.encode(minimal, live), query)
        return await self._client.patch(path, *client_side.encode(patch, live), query)

    async def _server_side_apply(self, path: str, body: Obj, query: dict[str, str]) -> Obj | None:
        """Returns None if it leaves a release's object to a controller."""
        if query == _HELM_QUERY:
            try:
                return await self._client.patch(path, body, APPLY_PATCH, query)
            except StatusError as error:
                if error.code != 409:
                    raise
                conflicts = (cause["message"] for cause in (error.details or {}).get("causes", ()))
                if not all(text.removeprefix('conflict with "').startswith(_MANUAL_MANAGERS) for text in conflicts):
                    return None
        return await self._client.patch(path, body, APPLY_PATCH, query | {"force": "true"})


def _edit_patch(body: Obj, live: Obj, earlier: Applied | None) -> Obj:
    """Returns the three-way patch if skiff, k3s or kubectl has applied another version of a manifest, or `{}`."""
    # This covers versions that the inventory lacks.
    fields = client_side.owned_fields(live, FIELD_MANAGER)
    is_edited = earlier.digest != digest(body) if earlier else client_side.removes_fields(fields, body, live)
    if earlier:
        fields = fieldset.union(fields, earlier.fields)
    if (last := _last_applied(live)) and last != body:
        is_edited = True
        fields = fieldset.union(fields, client_side.fields_of(last))
        # The old annotation would remove its fields again whenever somebody sets them.
        text = last_applied.sync_annotation(live, body)["metadata"]["annotations"].get(last_applied.ANNOTATION)
        annotations = (body["metadata"].get("annotations") or {}) | {last_applied.ANNOTATION: text}
        body = body | {"metadata": body["metadata"] | {"annotations": annotations}}
    if last := _applied_by_k3s(live):
        is_edited = True
        fields = fieldset.union(fields, client_side.fields_of(last))
        annotations = (body["metadata"].get("annotations") or {}) | {K3S_APPLIED: None}
        body = body | {"metadata": body["metadata"] | {"annotations": annotations}}
    # A manifest drops `replicas` to leave it to an autoscaler.
    for entry in _controller_entries(live):
        if entry.get("subresource") == "scale":
            fields = fieldset.difference(fields, entry["fieldsV1"])
    return client_side.patch(fields, body, live) if is_edited else {}


def _controller_entries(live: Obj) -> list[Obj]:
    entries = live["metadata"].get("managedFields") or ()
    return [entry for entry in entries if not entry.get("manager", "").startswith(_MANUAL_MANAGERS)]


def _controller_fields(live: Obj) -> fieldset.Node:
    """Returns the fields that controllers own, without the status, which may change at any time."""
    entries = _controller_entries(live)
    return fieldset.union_all(entry["fieldsV1"] for entry in entries if entry.get("subresource") != "status")


def _last_applied(live: Obj) -> Obj | None:
    """Returns kubectl's last configuration, unless it is damaged or a controller has copied it from another kind."""
    with suppress(ValueError):
        last = three_way_merge.last_applied(live)
        if last and last.get("kind") == live["kind"] and isinstance(last.get("metadata"), dict):
            return _apply_body(last | {"apiVersion": live["apiVersion"]})
    return None


def _applied_by_k3s(live: Obj) -> Obj | None:
    """Returns the last version from k3s' manifests directory, unless it is damaged. Its long strings are truncated."""
    annotations = live["metadata"].get("annotations") or {}
    if K3S_APPLIED not in annotations or not annotations.get(_K3S_OWNER, "").endswith("Kind=Addon"):
        return None
    with suppress(ValueError, zlib.error, RecursionError):
        compressed = base64.b64decode(annotations[K3S_APPLIED] + "==")  # it has no padding
        last = json.loads(zlib.decompressobj(wbits=16 + zlib.MAX_WBITS).decompress(compressed, MAX_FILE_BYTES))
        is_object = isinstance(last, dict) and isinstance(last.get("metadata"), dict)
        if is_object and last.get("kind", live["kind"]) == live["kind"]:
            return _apply_body(last | {"apiVersion": live["apiVersion"], "kind": live["kind"]})
    return None


def _version(manifest: Obj, live: Obj | None) -> str:
    metadata = live["metadata"] if live else {}
    return digest([manifest, metadata.get("uid"), metadata.get("resourceVersion")])


def _content(obj: Obj | None) -> Obj | None:
    return obj and {**_apply_body(obj), "status": None}


def _apply_body(obj: Obj) -> Obj:
    body = {**obj, "metadata": {key: value for key, value in obj["metadata"].items() if key not in _SERVER_FIELDS}}
    if isinstance(annotations := body["metadata"].get("annotations"), dict):
        body["metadata"]["annotations"] = {
            key: text for key, text in annotations.items() if key not in (last_applied.ANNOTATION, K3S_APPLIED)
        }
    strings = body.get("stringData") if obj["kind"] == "Secret" else None
    # Server-side apply does not track stringData, so a key that is removed from it would stay in the Secret.
    if isinstance(strings, dict) and all(isinstance(value, str) for value in strings.values()):
        encoded = {key: base64.b64encode(value.encode()).decode() for key, value in body.pop("stringData").items()}
        body["data"] = (body.get("data") or {}) | encoded
    return body
