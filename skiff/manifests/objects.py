"""Applies single objects with server-side apply."""

import base64
import re

from apimachinery import Obj
from apimachinery.errors import StatusError
from kubeclient.discovery import Resource, discover_resources
from kubeclient.rest import APPLY_PATCH, RestClient
from skiff.manifests.documents import digest
from skiff.manifests.files import ManifestError

FIELD_MANAGER = "skiff-manifests"
#: What the output of `kubectl get -o yaml` has, and an apply must not.
_SERVER_FIELDS = ("resourceVersion", "uid", "managedFields", "creationTimestamp", "generation")
#: The field managers of people, as opposed to controllers.
_MANUAL_CONFLICT = re.compile(r'conflict with "(kubectl|skiffctl|dashboard|k9s|helm)')


class ObjectApplier:
    """Applies objects for one pass. Its methods raise ManifestError, StatusError or a transport error."""

    def __init__(self, client: RestClient, earlier_versions: dict[str, str]) -> None:
        self._client = client
        self._earlier_versions = earlier_versions
        self._resources: dict[tuple[str, str], Resource] = {}
        #: The next `Report.versions`.
        self.versions: dict[str, str] = {}

    async def discover(self) -> None:
        resources = await discover_resources(self._client, all_versions=True)
        self._resources = {(resource.api_version, resource.kind): resource for resource in resources}

    def resource(self, obj: Obj) -> Resource:
        if (resource := self._resources.get((obj["apiVersion"], obj["kind"]))) is None:
            raise ManifestError(
                f'no matches for kind "{obj["kind"]}" in version "{obj["apiVersion"]}"; is a CRD missing?'
            )
        return resource

    def path(self, obj: Obj, default_namespace: str = "default") -> str:
        namespace = obj["metadata"].get("namespace") or default_namespace
        return self.resource(obj).path(namespace, obj["metadata"]["name"])

    async def apply(self, obj: Obj, default_namespace: str = "default", manager: str = FIELD_MANAGER) -> bool:
        """Applies an object unless neither it nor its manifest has changed. Returns whether the cluster changed.

        For another `manager`, it leaves an object alone if a controller has changed one of the manifest's fields.
        """
        path = self.path(obj, default_namespace)
        before = after = await self._client.find(path)
        if before is not None and before["metadata"].get("deletionTimestamp"):
            raise ManifestError(f"{obj['kind']} {obj['metadata']['name']} is being deleted, and will be created again")
        if self._earlier_versions.get(path) != _version(obj, before) or before is None:
            after = await self._patch(path, _apply_body(obj), manager) or before
        self.versions[path] = _version(obj, after)
        return _content(before) != _content(after)

    async def _patch(self, path: str, body: Obj, manager: str) -> Obj | None:
        query = {"fieldManager": manager, "fieldValidation": "Strict" if manager == FIELD_MANAGER else "Ignore"}
        if manager != FIELD_MANAGER:
            try:
                return await self._client.patch(path, body, APPLY_PATCH, query)
            except StatusError as error:
                if error.code != 409:
                    raise
                if not all(
                    _MANUAL_CONFLICT.match(cause["message"]) for cause in (error.details or {}).get("causes", ())
                ):
                    return None
        return await self._client.patch(path, body, APPLY_PATCH, query | {"force": "true"})


def _version(manifest: Obj, live: Obj | None) -> str:
    metadata = live["metadata"] if live else {}
    return digest([manifest, metadata.get("uid"), metadata.get("resourceVersion")])


def _content(obj: Obj | None) -> Obj | None:
    return obj and {**_apply_body(obj), "status": None}


def _apply_body(obj: Obj) -> Obj:
    body = {**obj, "metadata": {key: value for key, value in obj["metadata"].items() if key not in _SERVER_FIELDS}}
    strings = body.get("stringData") if obj["kind"] == "Secret" else None
    # Server-side apply does not track stringData, so a key that is removed from it would stay in the Secret.
    if isinstance(strings, dict) and all(isinstance(value, str) for value in strings.values()):
        encoded = {key: base64.b64encode(value.encode()).decode() for key, value in body.pop("stringData").items()}
        body["data"] = (body.get("data") or {}) | encoded
    return body
