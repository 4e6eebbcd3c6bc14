"""The annotation in which client-side apply stores the last configuration, and how server-side apply uses it.

Switching to server-side apply with the manager `kubectl` causes no conflicts with earlier client-side applies. The
annotation is kept up to date, so that users can switch back.
"""

from typing import Any

import orjson

from apimachinery import fields
from apimachinery.patch import fieldset, merge_patch, structured_merge, type_check
from apimachinery.patch.fieldset import Node as Fields
from apimachinery.schema.nodes import Field

ANNOTATION = "kubectl.kubernetes.io/last-applied-configuration"
KUBECTL = "kubectl"
_MAX_BYTES = 256 * 1024


def _annotation(obj: dict[str, Any]) -> str:
    annotations = (obj.get("metadata") or {}).get("annotations") or {}
    return str(annotations.get(ANNOTATION) or "")


def owned_fields(live: dict[str, Any], api_version: str, root: Field) -> Fields:
    """The fields that client-side apply has set and nobody has changed since."""
    try:
        last = orjson.loads(_annotation(live))
    except orjson.JSONDecodeError:
        return {}
    if (
        not isinstance(last, dict)
        or last.get("apiVersion") != api_version
        or type_check.schema_errors(last, root, False)
    ):
        return {}
    last = merge_patch.apply({}, last)
    try:
        comparison = structured_merge.compare(live, last, root)
        applied = structured_merge.to_field_set(last, root)
    except structured_merge.MissingListKeyError:
        return {}
    for changed in (comparison.modified, comparison.added, comparison.removed):
        applied = fieldset.difference(applied, changed)
    return applied


def sync_annotation(result: dict[str, Any], config: dict[str, Any]) -> dict[str, Any]:
    """Returns the object with its last-applied annotation, if any, set to `config`, or dropped if too long."""
    if not _annotation(result):
        return result
    metadata = dict(config.get("metadata") or {})
    if (sent := metadata.pop("annotations", None)) is not None:
        metadata["annotations"] = {key: value for key, value in sent.items() if key != ANNOTATION}
    text = fields.to_json(config | {"metadata": metadata}, sort_keys=True) + "\n"
    annotations = result["metadata"]["annotations"] | {ANNOTATION: text}
    if sum(len(f"{key}{value}".encode()) for key, value in annotations.items()) > _MAX_BYTES:
        del annotations[ANNOTATION]
    return result | {"metadata": result["metadata"] | {"annotations": annotations}}
