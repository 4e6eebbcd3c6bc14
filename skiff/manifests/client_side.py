"""Computes the patches of `kubectl apply` from the names of the fields that a manifest once had.

Server-side apply keeps a removed field while another manager also owns it, as the creator of an adopted object does.
"""

import json
from collections import Counter
from collections.abc import Callable
from copy import deepcopy
from typing import Any

from apimachinery import Obj
from apimachinery.gvk import GroupVersionKind, split_api_version
from apimachinery.patch import fieldset, strategic, three_way_merge
from apimachinery.patch.fieldset import Node as Fields
from apimachinery.patch.managed_fields import APPLY, IDENTITY_FIELDS
from apimachinery.patch.strategic import field_patch_metadata
from apimachinery.schema import type_of
from apimachinery.schema.build import object_meta
from apimachinery.schema.nodes import Field, ListNode, ObjectNode, SchemaNode
from kubeclient.rest import MERGE_PATCH, STRATEGIC_MERGE_PATCH

#: All kinds have the same metadata.
_ANY_BUILT_IN = GroupVersionKind("", "v1", "ConfigMap")
#: An additional key that tells list items with the same merge key apart.
_OCCURRENCE = "#"
#: Others add entries to these, which stay when a manifest drops its last one.
_SHARED_METADATA: Obj = {"labels": {}, "annotations": {}, "finalizers": [], "ownerReferences": []}
_SHARED_DATA: Obj = {"data": {}, "binaryData": {}}


def _schema(obj: Obj) -> SchemaNode | None:
    return type_of(*split_api_version(obj["apiVersion"]), obj["kind"])


def _custom_schema() -> SchemaNode:
    node = ObjectNode("custom resource")
    node.fields = {"metadata": Field("metadata", object_meta())}
    return node


def fields_of(obj: Obj) -> Fields:
    """Returns the fields that a manifest sets, in the format of `fieldsV1`."""
    return _fields(_writable(obj), Field("", _schema(obj) or _custom_schema()))


def owned_fields(live: Obj, manager: str) -> Fields:
    """Returns the fields of a manager's last server-side apply, with the list keys of `fields_of`."""
    for entry in live["metadata"].get("managedFields") or ():
        if (entry.get("manager"), entry["operation"]) == (manager, APPLY):
            return fields_of(_outline(entry["fieldsV1"]) | {"apiVersion": live["apiVersion"], "kind": live["kind"]})
    return {}


def patch(earlier: Fields, manifest: Obj, live: Obj) -> Obj:
    """Returns the patch that sets the manifest's fields and removes the other `earlier` ones; empty if none differ."""
    schema = _schema(manifest)
    original = _outline(earlier)
    modified = _writable(manifest)
    modified["metadata"] |= _emptied(_SHARED_METADATA, modified["metadata"], live["metadata"])
    if schema:
        modified |= _emptied(_SHARED_DATA, modified, live)
    result = three_way_merge.strategic_patch(original, modified, live, schema or _custom_schema())
    if schema is None and (changes := result.get("metadata")):  # a merge patch has no directives, and replaces lists
        merged = strategic.apply(live, {"metadata": changes}, _ANY_BUILT_IN)["metadata"]
        result["metadata"] = three_way_merge.strategic_patch(live["metadata"], merged, live["metadata"], SchemaNode())
    return result


def removes_fields(earlier: Fields, manifest: Obj, live: Obj) -> bool:
    """Returns whether the object has `earlier` fields that the manifest lacks."""
    return patch(earlier, manifest, live) != patch(fields_of(manifest), manifest, live)


def without_retain_keys(value: Any) -> Any:
    """Returns a patch without `$retainKeys`, which also removes fields that no manifest had."""
    if isinstance(value, dict):
        return {key: without_retain_keys(item) for key, item in value.items() if key != "$retainKeys"}
    return [without_retain_keys(item) for item in value] if isinstance(value, list) else value


def encode(changes: Obj, live: Obj) -> tuple[Obj, str]:
    """Returns the body and content type with which to send a result of `patch`."""
    if _schema(live) is None:
        return changes, MERGE_PATCH
    if (clearing := _map_replaced_lists(changes, lambda _: None)) == changes:
        return changes, STRATEGIC_MERGE_PATCH
    # A strategic merge moves items with the same key together, but `$(NAME)` in `env` depends on the order.
    kind = GroupVersionKind(*split_api_version(live["apiVersion"]), live["kind"])
    merged = strategic.apply(strategic.apply(live, clearing, kind), _map_replaced_lists(changes, deepcopy), kind)
    return three_way_merge.strategic_patch(live, merged, live, SchemaNode()), MERGE_PATCH


def _map_replaced_lists(value: Any, convert: Callable[[list[Any]], Any]) -> Any:
    if isinstance(value, dict):
        return {key: _map_replaced_lists(item, convert) for key, item in value.items()}
    if isinstance(value, list):
        is_replaced = value[:1] == [{"$patch": "replace"}]
        return convert(value[1:]) if is_replaced else [_map_replaced_lists(item, convert) for item in value]
    return value


def _emptied(empty_values: Obj, manifest: Obj, live: Obj) -> Obj:
    return {key: empty for key, empty in empty_values.items() if key in live and manifest.get(key) is None}


def _writable(obj: Obj) -> Obj:
    metadata = {key: value for key, value in obj.get("metadata", {}).items() if key not in IDENTITY_FIELDS}
    return {key: value for key, value in obj.items() if key != "status"} | {"metadata": metadata}


def _fields(value: Any, field: Field) -> Fields:
    if isinstance(value, dict):
        return {
            fieldset.field_element(key): _fields(item, field_patch_metadata(field.node, key))
            for key, item in value.items()
            if item is not None
        }
    if not (isinstance(value, list) and isinstance(field.node, ListNode) and "merge" in field.strategies):
        return {}
    if not field.merge_key:
        return {fieldset.value_element(item): {} for item in value}
    result = {}
    counts: Counter[str] = Counter()
    for item in value:
        if isinstance(item, dict) and isinstance(key := item.get(field.merge_key), str | int):
            step = fieldset.key_element({field.merge_key: key, _OCCURRENCE: counts[str(key)]})
            result[step] = _fields(item, Field("", field.node.element))
            counts[str(key)] += 1
    return result


def _outline(fields: Fields) -> Any:
    """Returns an object with these fields. All values except the keys of list items are `{}`."""
    items = []
    members = {}
    for step, children in fields.items():
        match step.partition(":"):
            case "f", _, name:
                members[name] = _outline(children)
            case "k", _, keys:
                items.append(_outline(children) | json.loads(keys))
            case "v", _, value:
                items.append(json.loads(value))
    return items or members
