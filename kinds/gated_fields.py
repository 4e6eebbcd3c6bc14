"""Finds the fields of features that are on by default, but off in this process (see `apimachinery/features.py`).

Upstream drops them silently, in the dropDisabledFields functions of its strategies and in pkg/api/pod/util.go.
"""

from collections.abc import Callable, Iterator
from functools import cache
from typing import Any

import orjson

from apimachinery import Obj, features
from apimachinery.gvk import GroupVersionKind
from apimachinery.schema import ListNode, MapNode, ObjectNode, SchemaNode, definitions, type_of

#: Nested field names. A leaf is empty; `*` stands for every element of a list or map.
FieldTree = dict[str, Any]
_CONTAINER_LISTS = ("initContainers", "containers", "ephemeralContainers")


@cache
def disabled_fields(gvk: GroupVersionKind) -> FieldTree:
    """Returns the fields of a built-in kind whose feature gates are off."""
    by_gate = orjson.loads(definitions.read_data_file("gated_fields.json"))
    disabled = {field for gate, fields in by_gate.items() if features.is_disabled(gate) for field in fields}
    return _select(type_of(*gvk), lambda owner, name: f"{owner.name}.{name}" in disabled)


@cache
def pod_spec_fields(gvk: GroupVersionKind) -> FieldTree:
    """Returns the fields of a built-in kind that hold a PodSpec."""
    return _select(type_of(*gvk), lambda owner, name: owner.fields[name].node.go_type == "v1.PodSpec")


def _select(
    node: SchemaNode | None, is_leaf: Callable[[ObjectNode, str], bool], ancestors: tuple[SchemaNode, ...] = ()
) -> FieldTree:
    if isinstance(node, ListNode | MapNode):
        element = _select(node.element, is_leaf, ancestors)
        return {"*": element} if element else {}
    tree: FieldTree = {}
    if isinstance(node, ObjectNode) and node not in ancestors:
        for name, field in node.fields.items():
            if is_leaf(node, name):
                tree[name] = {}
            elif subtree := _select(field.node, is_leaf, (*ancestors, node)):
                tree[name] = subtree
    return tree


def drop_from_pod_spec(spec: Obj, old_spec: Obj) -> None:
    """Removes from a PodSpec the uses of disabled feature gates that span more than one field, such as image volumes,
    unless `old_spec` already uses them.
    """
    if features.is_disabled("ContainerRestartRules") and not any(_with_restart_policy(old_spec)):
        for container in _with_restart_policy(spec):
            del container["restartPolicy"]
    if features.is_disabled("ImageVolume") and not _image_volumes(old_spec) and (names := _image_volumes(spec)):
        _remove_items(spec, "volumes", lambda volume: volume.get("image") is not None)
        for container in _containers(spec):
            _remove_items(container, "volumeMounts", lambda mount: mount.get("name") in names)
    if features.is_disabled("ContainerStopSignals") and not any(_with_stop_signal(old_spec)):
        for container in _with_stop_signal(spec):
            del container["lifecycle"]["stopSignal"]
            if not container["lifecycle"]:
                del container["lifecycle"]


def _containers(spec: Obj) -> Iterator[Obj]:
    for field in _CONTAINER_LISTS:
        yield from spec.get(field) or ()


def _with_stop_signal(spec: Obj) -> Iterator[Obj]:
    return (container for container in _containers(spec) if "stopSignal" in (container.get("lifecycle") or ()))


def _with_restart_policy(spec: Obj) -> Iterator[Obj]:
    """Yields the containers that have their own restart policy, except sidecars."""
    for field in _CONTAINER_LISTS:
        for container in spec.get(field) or ():
            policy = container.get("restartPolicy")
            if policy is not None and (field, policy) != ("initContainers", "Always"):
                yield container


def _image_volumes(spec: Obj) -> set[str | None]:
    return {volume.get("name") for volume in spec.get("volumes") or () if volume.get("image") is not None}


def _remove_items(parent: Obj, field: str, matches: Callable[[Obj], bool]) -> None:
    if kept := [item for item in parent.get(field) or () if not matches(item)]:
        parent[field] = kept
    else:
        parent.pop(field, None)
