"""Patches of every type to objects of every kind: new values for a part of the object, conflicts, mistakes."""

import copy
import random
from typing import Any

from apimachinery.resources import ResourceInfo
from apimachinery.schema import ListNode, ObjectNode, SchemaNode
from kubeclient.rest import APPLY_PATCH, JSON_PATCH, MERGE_PATCH, STRATEGIC_MERGE_PATCH
from tests.integration.apiserver import random_objects
from tools.compare import bodies
from tools.compare.bodies import KINDS, NAMESPACE
from tools.compare.cases import Case
from tools.compare.cases.objects import cleanup_requests, random_write_query
from tools.compare.exchange import ComparedRequest

APPLY_CBOR = "application/apply-patch+cbor"
TYPES = (JSON_PATCH, MERGE_PATCH, STRATEGIC_MERGE_PATCH, APPLY_PATCH, APPLY_CBOR)
_DIRECTIVES: tuple[dict[str, Any], ...] = (
    {"$patch": "replace"}, {"$patch": "delete"}, {"$patch": "merge"}, {"$patch": "x"}, {"$retainKeys": ["name"]},
)  # fmt: skip


def make(rng: random.Random, number: int) -> Case:
    info = KINDS[number % len(KINDS)]
    name = bodies.object_name(info, number)
    path = info.path(NAMESPACE, name)
    obj = bodies.valid_object(rng, info, name)
    steps = [ComparedRequest("POST", info.path(NAMESPACE), obj, save_as="made")]
    steps += [
        random_patch(rng, info, obj, path, kind) for kind in (*TYPES, *TYPES[:-1], APPLY_PATCH, rng.choice(TYPES))
    ]
    steps.append(ComparedRequest("GET", path))
    return Case(info.kind, [*steps, *cleanup_requests(path)])


def random_patch(rng: random.Random, info: ResourceInfo, obj: dict[str, Any], path: str, media: str) -> ComparedRequest:
    status = info.subresource("status") is not None and rng.random() < 0.15
    path += "/status" if status else ""
    query = random_write_query(rng, info, 0.1, status)
    if media == JSON_PATCH:
        changed = bodies.mutate_object(rng, info, obj)
        operations = [_random_operation(rng, changed) for _ in range(rng.randint(1, 3))]
        return ComparedRequest("PATCH", path + query, operations, media)
    if media in (APPLY_PATCH, APPLY_CBOR):
        applied = _random_subset(rng, bodies.mutate_object(rng, info, obj) if rng.random() < 0.6 else obj)
        query += ("&" if query else "?") + f"fieldManager={rng.choice('abc')}"
        query += f"&force={rng.choice(('true', 'false'))}" if rng.random() < 0.4 else ""
        # Upstream rejects CBOR by default, so the body's content does not matter.
        return ComparedRequest("PATCH", path + query, b"\xa0" if media == APPLY_CBOR else applied, media)
    change = _random_merge_patch(rng, obj, bodies.schema(info), media == STRATEGIC_MERGE_PATCH)
    return ComparedRequest("PATCH", path + query, change, media)


def _random_merge_patch(rng: random.Random, current: Any, node: SchemaNode, strategic: bool) -> Any:
    """Returns a patch that changes one nested field; list items are identified by their merge key."""
    if not isinstance(node, ObjectNode) or not isinstance(current, dict) or not node.fields:
        return bodies.random_value(rng, node)
    if strategic and rng.random() < 0.05:
        return copy.deepcopy(rng.choice(_DIRECTIVES))
    nested = [name for name, item in current.items() if name in node.fields and isinstance(item, dict | list) and item]
    if not nested or rng.random() < 0.25:
        name = rng.choice(sorted(node.fields))
        new = None if rng.random() < 0.25 else bodies.random_value(rng, node.fields[name].node, node.name, name)
        return {name: new}
    name = rng.choice(nested)
    field = node.fields[name]
    item = current[name]
    if not isinstance(field.node, ListNode):
        return {name: _random_merge_patch(rng, item, field.node, strategic)}
    chosen = rng.choice(item)
    element = _random_merge_patch(rng, chosen, field.node.element, strategic)
    extra: dict[str, Any] = {}
    if strategic and field.merge_key and isinstance(element, dict):
        element.setdefault(field.merge_key, chosen.get(field.merge_key))
        if rng.random() < 0.2:
            order = [entry.get(field.merge_key) for entry in item]
            rng.shuffle(order)
            extra[f"$setElementOrder/{name}"] = [{field.merge_key: entry} for entry in order]
    elif strategic and isinstance(chosen, str) and rng.random() < 0.5:
        return {f"$deleteFromPrimitiveList/{name}": [chosen]}
    return {name: [element], **extra}


def _random_subset(rng: random.Random, obj: dict[str, Any]) -> dict[str, Any]:
    """Some of the object's fields, as one of several appliers would send them."""
    obj = copy.deepcopy(obj)
    for container in [part for part in (obj, obj.get("spec")) if isinstance(part, dict)]:
        for name in list(container):
            if name not in ("apiVersion", "kind", "metadata", "spec") and rng.random() < 0.3:
                del container[name]
    return obj


def _random_operation(rng: random.Random, obj: Any) -> Any:
    """Returns a JSON patch operation whose path exists in the object, or nearly does."""
    pointer = ""
    current = obj
    for _ in range(rng.randint(1, 6)):
        if isinstance(current, dict) and current:
            step: Any = rng.choice(sorted(current))
            pointer = f"{pointer}/{step.replace('~', '~0').replace('/', '~1')}"
            current = current[step]
        elif isinstance(current, list) and current:
            step = rng.randrange(len(current))
            pointer = f"{pointer}/{step}"
            current = current[step]
    if rng.random() < 0.2:
        pointer += rng.choice(("/-", "/x", "/0", "/-1", "/99999", "/~2"))
    operation = rng.choice(("add", "add", "remove", "replace", "replace", "move", "copy", "test", "nope"))
    result = {"op": operation, "path": pointer, "value": current if rng.random() < 0.7 else random_objects.junk(rng)}
    if operation in ("move", "copy"):
        result["from"] = rng.choice(("/metadata/labels", "/metadata/name", "/nope", pointer))
    return result
