"""Finds the fields of a protobuf message that the schema does not have, which decoding would drop."""

from collections.abc import Iterator
from typing import NamedTuple

from apimachinery.protobuf import wire
from apimachinery.protobuf.messages import message_fields
from apimachinery.schema.nodes import ListNode, MapNode, ObjectNode, SchemaNode

#: JSON field names, map keys and list indexes, from the top of an object.
FieldPath = tuple[str | int, ...]


class UnknownField(NamedTuple):
    """A field without a name: the path of the message that holds it, its number, and its varint or payload."""

    path: FieldPath
    number: int
    value: int | bytes


def unknown_fields(node: ObjectNode, message: bytes) -> list[UnknownField]:
    """Returns the unknown fields that carry information, at any depth. Raises WireError for malformed input.

    Go also encodes zero values, so old objects hold empty fields that were later removed, such as
    `metadata.clusterName`. Those are skipped. A zero value with a number above all known ones is reported: it belongs
    to a newer API, where an explicit `false` may differ from the default.
    """
    return list(_in_message(node.name, node, message, ()))


def _in_message(type_name: str, parent: ObjectNode, data: bytes, path: FieldPath) -> Iterator[UnknownField]:
    slots = message_fields(type_name, parent)
    indexes: dict[int, int] = {}
    for number, wire_type, start, end in wire.iter_wire_fields(data, 0, len(data)):
        value = start if wire_type == wire.VARINT else data[start:end]
        slot = slots.get(number)
        if slot is None:
            if value or number > max(slots, default=0):
                yield UnknownField(path, number, value)
        elif isinstance(value, int):
            continue
        elif slot.embedded:
            yield from _in_message(slot.embedded, parent, value, path)
        elif isinstance(slot.node, ListNode):
            indexes[number] = indexes.get(number, -1) + 1
            yield from _in_value(slot.node.element, value, (*path, slot.name, indexes[number]))
        else:
            yield from _in_value(slot.node, value, (*path, slot.name))


def _in_value(node: SchemaNode, data: bytes, path: FieldPath) -> Iterator[UnknownField]:
    if isinstance(node, ObjectNode):
        yield from _in_message(node.name, node, data, path)
    elif isinstance(node, MapNode) and isinstance(node.element, ObjectNode):
        entry = {number: data[start:end] for number, _, start, end in wire.iter_wire_fields(data, 0, len(data))}
        key = entry.get(1, b"").decode(errors="replace")
        yield from _in_value(node.element, entry.get(2, b""), (*path, key))
