"""Converts objects to protobuf messages and back, by the schema's types and the table of field numbers."""

import math
from base64 import b64decode, b64encode
from datetime import UTC, datetime, timedelta
from functools import lru_cache
from typing import Any

import orjson
from msgspec import Struct

from apimachinery import quantity
from apimachinery.content_cache import content, trimmed
from apimachinery.protobuf import wire
from apimachinery.protobuf.wire import LENGTH, VARINT, WireError
from apimachinery.schema import field_tags
from apimachinery.schema.build import MAX_CACHED_BYTES, CachingObjectNode
from apimachinery.schema.nodes import (
    AnyNode,
    BooleanNode,
    BytesNode,
    IntegerNode,
    IntOrStringNode,
    ListNode,
    MapNode,
    NumberNode,
    ObjectNode,
    QuantityNode,
    SchemaNode,
    StringNode,
    TimeNode,
    UnionNode,
)

_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
#: Go's zero time, which is null in JSON.
_NO_TIME = datetime(1, 1, 1, tzinfo=UTC)
#: Smaller whole numbers are written without a decimal point or exponent.
_WRITTEN_OUT = 1e21
_PACKABLE = (IntegerNode, BooleanNode)
#: The wire types of the fields in the messages of `_decode_special`.
_PARTS = {TimeNode: {1: VARINT, 2: VARINT}, IntOrStringNode: {1: VARINT, 2: VARINT, 3: LENGTH}}
PREFIX = b"k8s\0"


class _Slot(Struct, frozen=True):
    """A field of a message, or an embedded struct, whose fields belong to the surrounding object in JSON."""

    number: int
    name: str
    node: SchemaNode
    drops_zero: bool
    embedded: str


@lru_cache(maxsize=1024)
def slots_of(type_name: str, node: ObjectNode) -> dict[int, _Slot]:
    """A message's fields by number. Fields of an embedded type get their nodes from the type that contains it."""
    found = {}
    for fact in sorted(field_tags.of(type_name), key=lambda one: one.number):
        if fact.embedded:
            found[fact.number] = _Slot(fact.number, "", node, False, fact.embedded)
        elif fact.name in node.fields:
            field = node.fields[fact.name]
            found[fact.number] = _Slot(fact.number, fact.name, field.node, field.drops_zero, "")
    return found


def decode(node: ObjectNode, data: bytes) -> dict[str, Any]:
    """Decodes a protobuf message to an object in canonical form. Raises WireError if it is malformed."""
    try:
        return _object(node.name, node, data, 0, len(data))
    except RecursionError:
        raise WireError("exceeded max depth") from None
    except UnicodeDecodeError:
        raise WireError("string field contains invalid UTF-8") from None


def _object(type_name: str, parent: ObjectNode, data: bytes, start: int, end: int) -> dict[str, Any]:
    slots = slots_of(type_name, parent)
    out: dict[str, Any] = {}
    for number, kind, at, to in wire.fields(data, start, end):
        slot = slots.get(number)
        if slot is None:
            continue
        node = slot.node
        if kind == LENGTH and type(node) is StringNode:  # most fields are, since Go also sends the empty ones
            if at < to or not slot.drops_zero:
                out[slot.name] = data[at:to].decode()
            else:
                out.pop(slot.name, None)
        elif slot.embedded:
            _expect(kind)
            out.update(_object(slot.embedded, parent, data, at, to))
        elif type(node) is ListNode:
            _append(out.setdefault(slot.name, []), node.element, data, kind, at, to)
        elif type(node) is MapNode:
            _expect(kind)
            _add_entry(out.setdefault(slot.name, {}), node.element, data, at, to)
        elif (value := _value(node, data, kind, at, to)) is None or (slot.drops_zero and not value):
            out.pop(slot.name, None)
        else:
            out[slot.name] = value
    if parent.always and type_name == parent.name:
        parent.complete(out)
    return out


def _expect(kind: int, wanted: int = LENGTH) -> None:
    if kind != wanted:
        raise WireError(f"proto: wrong wireType = {kind}")


def _append(items: list[Any], element: SchemaNode, data: bytes, kind: int, at: int, to: int) -> None:
    if kind == LENGTH and isinstance(element, _PACKABLE):
        while at < to:
            raw, at = wire.read_varint(data, at, to)
            items.append(_value(element, data, VARINT, raw, -1))
        return
    value = _value(element, data, kind, at, to)
    items.append(element.zero() if value is None else value)


def _add_entry(entries: dict[str, Any], element: SchemaNode, data: bytes, start: int, end: int) -> None:
    key, value = "", element.zero()
    for number, kind, at, to in wire.fields(data, start, end):
        if number == 1:
            _expect(kind)
            key = data[at:to].decode()
        elif number == 2 and isinstance(element, ListNode):
            value = []
            for inner, inner_kind, inner_at, inner_to in wire.fields(data, at, to):
                if inner == 1:
                    _append(value, element.element, data, inner_kind, inner_at, inner_to)
        elif number == 2:
            found = _value(element, data, kind, at, to)
            value = element.zero() if found is None else found
    entries[key] = value


def _value(node: SchemaNode, data: bytes, kind: int, at: int, to: int) -> Any:
    """One value; None for a value that is null in JSON."""
    if kind == LENGTH and isinstance(node, ObjectNode):
        if type(node) is not CachingObjectNode or to - at > MAX_CACHED_BYTES:
            return _object(node.name, node, data, at, to)
        if (known := node.messages.get(data[at:to])) is not None:
            return orjson.loads(known)
        decoded = _object(node.name, node, data, at, to)
        if 0 < len(text := content(decoded)) <= MAX_CACHED_BYTES:
            node.messages.keep(data[at:to], trimmed(text))
        return decoded
    if kind == VARINT and isinstance(node, BooleanNode):
        return at != 0
    if isinstance(node, _PACKABLE):
        _expect(kind, VARINT)
        return wire.signed(at) if node.go_type == "int64" else (at + (1 << 31)) % (1 << 32) - (1 << 31)
    if isinstance(node, NumberNode):
        _expect(kind, wire.FIXED64)
        number = wire.double(data, at)
        if not math.isfinite(number):
            raise WireError(f"unsupported value: {number}")
        return int(number) if number.is_integer() and abs(number) < _WRITTEN_OUT else number
    _expect(kind)
    if isinstance(node, StringNode):
        return data[at:to].decode()
    if isinstance(node, BytesNode):
        return b64encode(data[at:to]).decode()
    if isinstance(node, UnionNode):
        return _union(node, data, at, to)
    return _special(node, data, at, to)


def _special(node: SchemaNode, data: bytes, start: int, end: int) -> Any:
    """Types that are messages in protobuf, but scalars or arbitrary values in JSON."""
    parts: dict[int, Any] = {}
    for number, kind, at, to in wire.fields(data, start, end):
        _expect(kind, _PARTS.get(type(node), {1: LENGTH}).get(number, kind))
        parts[number] = data[at:to] if kind == LENGTH else at
    if isinstance(node, QuantityNode):
        try:
            return quantity.canonical(parts.get(1, b"").decode() or "0")
        except ValueError as error:
            raise WireError(str(error)) from None
    if isinstance(node, IntOrStringNode):
        if parts.get(1, 0):
            return parts.get(3, b"").decode()
        return (parts.get(2, 0) + (1 << 31)) % (1 << 32) - (1 << 31)
    if isinstance(node, TimeNode):
        return _time(wire.signed(parts.get(1, 0)), wire.signed(parts.get(2, 0)), node.micro) if parts else None
    return _raw(parts.get(1, b""))


def _time(seconds: int, nanos: int, micro: bool) -> str | None:
    try:
        moment = _EPOCH + timedelta(seconds=seconds, microseconds=nanos // 1000)
    except OverflowError:
        raise WireError("time out of range") from None
    text = moment.isoformat(timespec="microseconds" if micro else "seconds")
    return None if moment == _NO_TIME else text.replace("+00:00", "Z")


def _raw(raw: bytes) -> Any:
    """An embedded object in bytes: JSON, or an object in an envelope of its own."""
    if not raw:
        return None
    if raw.startswith(PREFIX):
        from apimachinery.protobuf import decode as decode_envelope

        return decode_envelope(raw)
    try:
        return orjson.loads(raw)
    except orjson.JSONDecodeError as error:
        raise WireError(f"embedded value is not valid JSON: {error}") from None


def _union(node: UnionNode, data: bytes, start: int, end: int) -> Any:
    schema, other = node.options
    found: Any = None
    for number, kind, at, to in wire.fields(data, start, end):
        if isinstance(other, BooleanNode):
            if number == 1 and found is None:
                found = at != 0
            elif number == 2:
                found = _value(schema, data, kind, at, to)
        elif number == 1:
            found = _value(schema, data, kind, at, to)
        elif number == 2 and isinstance(other, ListNode):
            found = found if isinstance(found, list) else []
            _append(found, other.element, data, kind, at, to)
    return found


def encode(node: ObjectNode, obj: dict[str, Any]) -> bytes:
    """Encodes an object as a protobuf message. The object must conform to its schema."""
    return _message(node.name, node, obj)


def _message(type_name: str, parent: ObjectNode, obj: dict[str, Any]) -> bytes:
    out = []
    for slot in slots_of(type_name, parent).values():
        if slot.embedded:
            out.append(wire.length_field(slot.number, _message(slot.embedded, parent, obj)))
            continue
        value = obj.get(slot.name)
        if value is None:
            continue
        node = slot.node
        if isinstance(node, ListNode):
            out.extend(_field(slot.number, node.element, item) for item in value)
        elif isinstance(node, MapNode):
            out.extend(wire.length_field(slot.number, _entry(node.element, key, value[key])) for key in sorted(value))
        else:
            out.append(_field(slot.number, node, value))
    return b"".join(out)


def _entry(element: SchemaNode, key: str, value: Any) -> bytes:
    head = wire.length_field(1, key.encode())
    if isinstance(element, ListNode):
        items = b"".join(_field(1, element.element, item) for item in value)
        return head + wire.length_field(2, items)
    return head + _field(2, element, value)


def _field(number: int, node: SchemaNode, value: Any) -> bytes:
    if isinstance(node, StringNode):
        return wire.length_field(number, value.encode())
    if isinstance(node, ObjectNode):
        return wire.length_field(number, _message(node.name, node, value))
    if isinstance(node, IntegerNode | BooleanNode):
        return wire.number_field(number, int(value))
    if isinstance(node, NumberNode):
        return wire.double_field(number, float(value))
    return wire.length_field(number, _payload(node, value))


def _payload(node: SchemaNode, value: Any) -> bytes:
    if value is None:
        return b""
    if isinstance(node, BytesNode):
        return b64decode(value)
    if isinstance(node, QuantityNode):
        return wire.length_field(1, str(value).encode())
    if isinstance(node, IntOrStringNode):
        is_text = isinstance(value, str)
        number, text = (0, value) if is_text else (value, "")
        return wire.number_field(1, int(is_text)) + wire.number_field(2, number) + wire.length_field(3, text.encode())
    if isinstance(node, TimeNode):
        whole, _, fraction = value.rstrip("Z").partition(".")
        moment = datetime.fromisoformat(f"{whole}+00:00") - _EPOCH
        seconds = moment.days * 86400 + moment.seconds
        nanos = int(f"{fraction:0<9}") if node.micro and fraction else 0
        return wire.number_field(1, seconds) + wire.number_field(2, nanos)
    if isinstance(node, UnionNode):
        schema, other = node.options
        if isinstance(other, BooleanNode):
            if isinstance(value, bool):
                return wire.number_field(1, int(value))
            return wire.number_field(1, 1) + _field(2, schema, value)
        if isinstance(value, list) and isinstance(other, ListNode):
            return b"".join(_field(2, other.element, item) for item in value)
        return _field(1, schema, value)
    assert isinstance(node, AnyNode)
    return wire.length_field(1, orjson.dumps(value))
