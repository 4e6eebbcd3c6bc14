"""Objects and statuses with most of the fields that they may have, in dry runs.

The other cases change a place or two, and rarely reach fields that lie deep in others. Here one part of a valid object
is recreated with half of its possible fields, at every depth.
"""

import copy
import json
import random
from typing import Any

from apimachinery.resources import ResourceInfo
from apimachinery.schema import ListNode, MapNode, ObjectNode, SchemaNode
from tests.integration.apiserver import random_objects
from tools.compare import bodies
from tools.compare.bodies import KINDS, NAMESPACE
from tools.compare.cases import Case
from tools.compare.cases.objects import cleanup_requests
from tools.compare.exchange import ComparedRequest

_CHANGES, _MAX_DEPTH = 14, 9
#: The most fields that an object gets, however many its type has.
_MAX_FIELDS = 12
_IDENTITY = ("apiVersion", "kind", "metadata")
_KEYS = (*random_objects.WORDS, "x/y", "A", "cpu", "memory", "storage", "example.org/a")


def make(rng: random.Random, number: int) -> Case:
    info = KINDS[number % len(KINDS)]
    name = bodies.object_name(info, 300_000 + number)
    list_path = info.path(NAMESPACE)
    item_path = info.path(NAMESPACE, name)
    obj = bodies.valid_object(rng, info, name)
    steps = [ComparedRequest("POST", list_path, obj)]
    for _ in range(_CHANGES):
        if info.subresource("status") and rng.random() < 0.5:
            status = _random_value(rng, bodies.schema(info).fields["status"].node)
            steps.append(ComparedRequest("PUT", f"{item_path}/status?dryRun=All", obj | {"status": status}))
        elif rng.random() < 0.5:
            steps.append(
                ComparedRequest("PUT", f"{item_path}?dryRun=All", _regenerate_field(rng, info, copy.deepcopy(obj)))
            )
        else:
            other = _regenerate_field(
                rng, info, bodies.valid_object(rng, info, bodies.object_name(info, 400_000 + number))
            )
            steps.append(ComparedRequest("POST", f"{list_path}?dryRun=All", other))
    return Case(info.kind, [*steps, *cleanup_requests(item_path)])


def _regenerate_field(rng: random.Random, info: ResourceInfo, obj: dict[str, Any]) -> dict[str, Any]:
    """The object with another value in one place."""
    candidates = bodies.typed_values(obj, bodies.schema(info))
    structs = [(container, struct) for container, struct in candidates if isinstance(struct, ObjectNode)]
    container, struct = rng.choice(structs)
    field_names = [name for name in sorted(struct.fields) if container is not obj or name not in _IDENTITY]
    if field_names:
        name = rng.choice(field_names)
        container[name] = _random_value(rng, struct.fields[name].node, struct.name, name)
    return obj


def _random_value(rng: random.Random, node: SchemaNode, owner: str = "", name: str = "", depth: int = 0) -> Any:
    samples = bodies.sample_values()[owner, name]
    if samples and rng.random() < (0.3 if isinstance(node, ObjectNode | ListNode) else 0.75):
        return json.loads(rng.choice(samples))
    limit = None if depth < _MAX_DEPTH else 0  # types may contain themselves, so there must be an end
    if isinstance(node, ObjectNode):
        chance = 0.6 * min(1.0, _MAX_FIELDS / max(len(node.fields), 1)) / (1 + depth / 3)
        chosen = [field for field in node.fields.values() if field.required or rng.random() < chance]
        return {
            field.name: _random_value(rng, field.node, node.name, field.name, depth + 1) for field in chosen[:limit]
        }
    if isinstance(node, ListNode):
        return [_random_value(rng, node.element, depth=depth + 1) for _ in range(rng.choice((0, 1, 1, 1, 2)))[:limit]]
    if isinstance(node, MapNode):
        return {key: _random_value(rng, node.element, depth=depth + 1) for key in rng.sample(_KEYS, rng.randint(0, 2))}
    return random_objects.scalar(rng, node)
