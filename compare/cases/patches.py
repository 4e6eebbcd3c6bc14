"""Patches of every type to objects of every kind: new values for a part of the object, conflicts, mistakes."""

import copy
import random
from typing import Any

from apimachinery.resources import ResourceInfo
from apimachinery.schema import ListNode, ObjectNode, SchemaNode
from compare import bodies
from compare.bodies import KINDS, NAMESPACE
from compare.cases import Case
from compare.cases.objects import options, removal
from compare.exchange import ComparedRequest
from kubeclient.rest import APPLY, JSON_PATCH, MERGE, STRATEGIC
from tests.integration.apiserver import random_objects

APPLY_CBOR = "application/apply-patch+cbor"
TYPES = (JSON_PATCH, MERGE, STRATEGIC, APPLY, APPLY_CBOR)
_DIRECTIVES: tuple[dict[str, Any], ...] = (
    {"$patch": "replace"}, {"$patch": "delete"}, {"$patch": "merge"}, {"$patch": "x"}, {"$retainKeys": ["name"]},
)  # fmt: skip


def make(rng: random.Random, number: int) -> Case:
    info = KINDS[number % len(KINDS)]
    name = bodies.named(info, number)
    path, obj = info.path(NAMESPACE, name), bodies.good(rng, info, name)
    steps = [ComparedRequest("POST", info.path(NAMESPACE), obj, keep="made")]
    steps += [patch(rng, info, obj, path, kind) for kind in (*TYPES, *TYPES[:-1], APPLY, rng.choice(TYPES))]
    steps.append(ComparedRequest("GET", path))
    return Case(info.kind, [*steps, *removal(path)])


def patch(rng: random.Random, info: ResourceInfo, obj: dict[str, Any], path: str, media: str) -> ComparedRequest:
    status = info.subresource("status") is not None and rng.random() < 0.15
    path += "/status" if status else ""
    query = options(rng, info, 0.1, status)
    if media == JSON_PATCH:
        changed = bodies.changed(rng, info, obj)
        operations = [_operation(rng, changed) for _ in range(rng.randint(1, 3))]
        return ComparedRequest("PATCH", path + query, operations, media)
    if media in (APPLY, APPLY_CBOR):
        applied = _without(rng, bodies.changed(rng, info, obj) if rng.random() < 0.6 else obj)
        query += ("&" if query else "?") + f"fieldManager={rng.choice('abc')}"
        query += f"&force={rng.choice(('true', 'false'))}" if rng.random() < 0.4 else ""
        # Upstream rejects CBOR by default, so the body's content does not matter.
        return ComparedRequest("PATCH", path + query, b"\xa0" if media == APPLY_CBOR else applied, media)
    change = _part(rng, obj, bodies.schema(info), media == STRATEGIC)
    return ComparedRequest("PATCH", path + query, change, media)


def _part(rng: random.Random, here: Any, node: SchemaNode, strategic: bool) -> Any:
    """Returns a patch that changes one nested field; list items are identified by their merge key."""
    if not isinstance(node, ObjectNode) or not isinstance(here, dict) or not node.fields:
        return bodies.value(rng, node)
    if strategic and rng.random() < 0.05:
        return copy.deepcopy(rng.choice(_DIRECTIVES))
    inside = [name for name, item in here.items() if name in node.fields and isinstance(item, dict | list) and item]
    if not inside or rng.random() < 0.25:
        name = rng.choice(sorted(node.fields))
        new = None if rng.random() < 0.25 else bodies.value(rng, node.fields[name].node, node.name, name)
        return {name: new}
    name = rng.choice(inside)
    field, item = node.fields[name], here[name]
    if not isinstance(field.node, ListNode):
        return {name: _part(rng, item, field.node, strategic)}
    chosen = rng.choice(item)
    element = _part(rng, chosen, field.node.element, strategic)
    extra: dict[str, Any] = {}
    if strategic and field.merge_key and isinstance(element, dict):
        element.setdefault(field.merge_key, chosen.get(field.merge_key))
        if rng.random() < 0.2:
            order = [one.get(field.merge_key) for one in item]
            rng.shuffle(order)
            extra[f"$setElementOrder/{name}"] = [{field.merge_key: one} for one in order]
    elif strategic and isinstance(chosen, str) and rng.random() < 0.5:
        return {f"$deleteFromPrimitiveList/{name}": [chosen]}
    return {name: [element], **extra}


def _without(rng: random.Random, obj: dict[str, Any]) -> dict[str, Any]:
    """Some of the object's fields, as one of several appliers would send them."""
    obj = copy.deepcopy(obj)
    for holder in [part for part in (obj, obj.get("spec")) if isinstance(part, dict)]:
        for name in list(holder):
            if name not in ("apiVersion", "kind", "metadata", "spec") and rng.random() < 0.3:
                del holder[name]
    return obj


def _operation(rng: random.Random, obj: Any) -> Any:
    """Returns a JSON patch operation whose path exists in the object, or nearly does."""
    place, here = "", obj
    for _ in range(rng.randint(1, 6)):
        if isinstance(here, dict) and here:
            step: Any = rng.choice(sorted(here))
            place, here = f"{place}/{step.replace('~', '~0').replace('/', '~1')}", here[step]
        elif isinstance(here, list) and here:
            step = rng.randrange(len(here))
            place, here = f"{place}/{step}", here[step]
    if rng.random() < 0.2:
        place += rng.choice(("/-", "/x", "/0", "/-1", "/99999", "/~2"))
    operation = rng.choice(("add", "add", "remove", "replace", "replace", "move", "copy", "test", "nope"))
    made = {"op": operation, "path": place, "value": here if rng.random() < 0.7 else random_objects.junk(rng)}
    if operation in ("move", "copy"):
        made["from"] = rng.choice(("/metadata/labels", "/metadata/name", "/nope", place))
    return made
