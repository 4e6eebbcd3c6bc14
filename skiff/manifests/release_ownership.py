"""Limits a stored revision, which may be older than the release's admission policy, to the release's own objects."""

import json
import re
from collections.abc import Iterable

from apimachinery import Obj
from kubeclient.discovery import Resource
from kubeclient.rest import RestClient
from skiff.manifests import documents
from skiff.manifests.files import ManifestError
from skiff.manifests.helm_chart import Chart

#: Valid in JSON strings, but line breaks or errors in YAML.
_NEEDS_ESCAPE = re.compile(r"[\x7f-\x9f\u2028\u2029\ufeff\ufffe\uffff]")


def check_identity(chart: Chart, release: Obj) -> None:
    """Raises ManifestError unless a stored revision is of this release, since helm renders for the stored namespace."""
    if any(key != key.casefold() for key in release):  # Go matches field names in any case
        raise ManifestError("it has fields that helm does not write")
    if (release.get("name"), release.get("namespace")) != (chart.name, chart.namespace):
        raise ManifestError("it names another release or namespace")


class OwnershipFilter:
    """Compares manifests with helm's ownership annotations on the live objects, reading each object once."""

    def __init__(self, client: RestClient, chart: Chart, resources: Iterable[Resource]) -> None:
        self._client = client
        self._chart = chart
        self._resources = {(resource.api_version, resource.kind): resource for resource in resources}
        #: By API path; None if the object does not exist.
        self._is_owned: dict[str, bool | None] = {}

    async def filter(self, manifest: str, keep_missing: bool) -> str:
        """Returns a manifest without the objects of others. Raises ManifestError and API errors.

        It is always serialized again, so that helm's parser finds exactly the objects that were checked.
        """
        kept = []
        for obj in documents.parse(manifest, strict=False):
            is_owned = await self._owns(obj)
            if is_owned or (is_owned is None and keep_missing):
                kept.append(f"---\n{json.dumps(obj, ensure_ascii=False)}\n")
        return _NEEDS_ESCAPE.sub(lambda match: f"\\u{ord(match[0]):04x}", "".join(kept))

    async def _owns(self, obj: Obj) -> bool | None:
        """Returns None if the object does not exist, and False also if it cannot be identified."""
        resource = self._resources.get((obj["apiVersion"], obj["kind"]))
        header = {key for key in obj if key.casefold() in ("apiversion", "kind", "metadata", "items")}
        if resource is None or header != {"apiVersion", "kind", "metadata"}:
            return False
        namespace = obj["metadata"].get("namespace") or self._chart.namespace
        path = resource.path(namespace, obj["metadata"]["name"])
        if path not in self._is_owned:
            live = await self._client.find(path)
            annotations = (live or {}).get("metadata", {}).get("annotations") or {}
            is_owned = self._chart.owner_annotations.items() <= annotations.items()
            self._is_owned[path] = None if live is None else is_owned
        return self._is_owned[path]
