"""Every object that the apiserver can store has a shape that all services read: if one is left out, a service
does not know of it. Tries each field of each kind empty, null, and with empty parts.
"""

from __future__ import annotations

import random
from collections.abc import Iterator
from typing import Any

import msgspec
import pytest

from apimachinery.resources import ResourceInfo
from apimachinery.schema import ListNode, MapNode, ObjectNode, SchemaNode, type_of
from apimachinery.schema.nodes import TimeNode
from component_base.clock import SystemClock
from kubelet import config_object_cache as kubelet_objects
from kubelet.containers.env import Service
from kubelet.pod import Pod
from tests.odd import memory, objects
from tests.odd.objects import ABSENT, Odd
from tools.compare import bodies

NOW = 1.8e9
_CONTAINERS = {"containers": [{"name": "c", "image": "i"}]}
_SMALL = {"metadata": {"labels": {"app": "web", "tier": "front"}}, "spec": _CONTAINERS}
CLIENT: Any = None


def views() -> dict[str, list[Any]]:
    """Collection -> what decodes its objects, in all services."""
    decoders = {
        path: [informer._decode for informer in all_]
        for path, all_ in memory.Services(CLIENT, SystemClock()).informers.items()
    }
    for path, view in (
        ("/api/v1/pods", Pod),
        ("/api/v1/services", Service),
        ("/api/v1/secrets", kubelet_objects._ObjectData),
        ("/api/v1/configmaps", kubelet_objects._ObjectData),
    ):
        decoders.setdefault(path, []).append(msgspec.json.Decoder(view).decode)
    return decoders


VIEWS = views()
READ = [info for info in objects.KINDS if info.path("") in VIEWS]


def empty(node: SchemaNode) -> Iterator[Any]:
    yield None
    if isinstance(node, ObjectNode):
        yield {}
    elif isinstance(node, ListNode):
        yield from ([], [None], [{}])
    elif isinstance(node, MapNode):
        yield from ({}, {"a": None})
    elif isinstance(node, TimeNode):
        yield "0001-01-01T00:00:00Z"  # is stored as null


def emptied(info: ResourceInfo) -> Iterator[Odd]:
    node = type_of(info.group, info.version, info.kind)
    assert node is not None
    base = bodies.valid_object(random.Random(2), info, bodies.object_name(info, 1))
    if "volumes" in base.get("spec", {}).get("template", {}).get(
        "spec", {}
    ):  # the fields of a whole pod are those of the kind Pod
        base["spec"]["template"] = _SMALL
    yield Odd(info, base)
    seen = set()
    for path, _, type_here in list(objects.nested_values(base, node, ())):
        if isinstance(type_here, ObjectNode) and type_here.name not in seen:
            seen.add(type_here.name)
            for field in type_here.fields.values():
                for value in empty(field.node):
                    yield Odd(info, base, (((*path, field.name), ABSENT if value is None else value),))


def hollow(node: SchemaNode, levels: int) -> Any:
    """Every list and map has one item, in which the same holds for so many levels; all else is absent."""
    if isinstance(node, ListNode):
        return [hollow(node.element, levels)]
    if isinstance(node, MapNode):
        return {"a": hollow(node.element, levels)}
    if not isinstance(node, ObjectNode):
        return None
    inside = [field for field in node.fields.values() if isinstance(field.node, ListNode | MapNode | ObjectNode)]
    return {field.name: hollow(field.node, levels - 1) for field in inside} if levels else {}


@pytest.mark.parametrize("info", READ, ids=[info.plural for info in READ])
def test_views_decode_any_status(info: ResourceInfo) -> None:
    node = memory.status_of(info)
    old = memory.stored(next(emptied(info)), NOW)
    assert old is not None
    left_out = {}
    for field in node.fields.values() if node is not None else ():
        for value in (*empty(field.node), *(hollow(field.node, levels) for levels in range(3))):
            obj = memory.with_status(info, old, {field.name: value}, NOW)
            for decode in VIEWS[info.path("")] if obj is not None else ():
                try:
                    decode(msgspec.json.encode(obj))
                except msgspec.ValidationError as error:
                    left_out[str(error)] = field.name, value
    assert not left_out


@pytest.mark.parametrize("info", READ, ids=[info.plural for info in READ])
def test_views_decode_any_storable_object(info: ResourceInfo) -> None:
    left_out, stored = {}, 0
    for odd in emptied(info):
        obj = memory.stored(odd, NOW)
        stored += obj is not None
        for decode in VIEWS[info.path("")] if obj is not None else ():
            try:
                decode(msgspec.json.encode(obj))
            except msgspec.ValidationError as error:
                left_out[str(error)] = odd.changes
    assert not left_out
    assert stored
