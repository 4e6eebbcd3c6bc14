"""Kubernetes objects as protobuf, which Go clients and the conformance suite prefer.

An object has an envelope around it: four magic bytes, then a message with its kind and its encoded form.
"""

from collections.abc import Iterable
from typing import Any

from apimachinery.gvk import split_api_version
from apimachinery.protobuf import messages, wire
from apimachinery.protobuf.messages import PREFIX
from apimachinery.protobuf.wire import WireError as WireError
from apimachinery.schema.build import object_meta, type_of
from apimachinery.schema.nodes import ObjectNode

MEDIA_TYPE = "application/vnd.kubernetes.protobuf"
WATCH_MEDIA_TYPE = f"{MEDIA_TYPE};stream=watch"
PARTIAL = "PartialObjectMetadata"
#: The envelope's empty contentEncoding and contentType.
_ENVELOPE_END = wire.encode_bytes_field(3, b"") + wire.encode_bytes_field(4, b"")


def unwrap_envelope(data: bytes) -> tuple[str, str, bytes]:
    """Unwraps a runtime.Unknown envelope into (apiVersion, kind, message). Raises WireError if it is malformed."""
    if not data.startswith(PREFIX):
        raise WireError("provided data does not appear to be a protobuf message, expected prefix [107 56 115 0]")
    envelope = _bytes_fields(data, len(PREFIX))
    if encoding := envelope.get(3):
        raise WireError(f"unknown content encoding {encoding.decode('utf-8', 'replace')!r}")
    meta = _bytes_fields(envelope.get(1, b""), 0)
    return meta.get(1, b"").decode(errors="replace"), meta.get(2, b"").decode(errors="replace"), envelope.get(2, b"")


def _bytes_fields(data: bytes, start: int) -> dict[int, bytes]:
    return {
        number: data[offset:stop]
        for number, wire_type, offset, stop in wire.iter_wire_fields(data, start, len(data))
        if wire_type == wire.LENGTH
    }


def wrap_in_envelope(api_version: str, kind: str, message: bytes) -> bytes:
    return b"".join((_envelope_opening(api_version, kind, len(message)), message, _ENVELOPE_END))


def _envelope_opening(api_version: str, kind: str, message_bytes: int) -> bytes:
    meta = wire.encode_bytes_field(1, api_version.encode()) + wire.encode_bytes_field(2, kind.encode())
    return PREFIX + wire.encode_bytes_field(1, meta) + wire.encode_bytes_header(2, message_bytes)


def _node(api_version: str, kind: str) -> ObjectNode:
    try:
        group, version = split_api_version(api_version)
    except ValueError as error:
        raise WireError(str(error)) from None
    node = type_of(group, version, kind)
    if node is None:
        raise WireError(f'no kind "{kind}" is registered for version "{api_version}"')
    return node


def supports_kind(group: str, version: str, kind: str) -> bool:
    """Whether the kind has a protobuf form; custom resources have none."""
    return type_of(group, version, kind) is not None


def decode(data: bytes) -> dict[str, Any]:
    """Decodes an enveloped protobuf object, including `apiVersion` and `kind`. Raises WireError if it is malformed."""
    return decode_message(*unwrap_envelope(data))


def decode_message(api_version: str, kind: str, message: bytes) -> dict[str, Any]:
    """Decodes the protobuf message of a Kubernetes object, already unwrapped from its runtime.Unknown envelope."""
    return {"apiVersion": api_version, "kind": kind, **messages.decode(_node(api_version, kind), message)}


def encode(obj: dict[str, Any]) -> bytes:
    """Encodes an object, list or Status as enveloped protobuf. Raises WireError for kinds without a protobuf form."""
    return wrap_in_envelope(obj.get("apiVersion", ""), obj.get("kind", ""), encode_message(obj))


def encode_list(api_version: str, list_kind: str, metadata: dict[str, Any], items: Iterable[bytes]) -> list[bytes]:
    """Encodes a list from items that are already protobuf messages without envelopes.

    Returns the pieces of the result, among them the items themselves: a large list is never copied as a whole.
    """
    meta = _node("v1", "Status").fields["metadata"].node
    assert isinstance(meta, ObjectNode)
    pieces = [wire.encode_bytes_field(1, messages.encode(meta, metadata))]
    for item in items:
        pieces += wire.encode_bytes_header(2, len(item)), item
    opening = _envelope_opening(api_version, list_kind, sum(map(len, pieces)))
    return [opening, *pieces, _ENVELOPE_END]


def encode_message(obj: dict[str, Any]) -> bytes:
    """Encodes an object as protobuf without an envelope, as used for list items."""
    api_version = obj.get("apiVersion", "")
    kind = obj.get("kind", "")
    if kind == PARTIAL and api_version.startswith("meta.k8s.io/"):  # metadata of any kind, including custom ones
        meta = object_meta()
        assert isinstance(meta, ObjectNode)
        return wire.encode_bytes_field(1, messages.encode(meta, obj["metadata"]))
    return messages.encode(_node(api_version or "v1", kind), obj)  # discovery of the core group has no apiVersion


def watch_frame(event_type: str, envelope: bytes) -> bytes:
    """Encodes a watch event: a four-byte length, then the event with the enveloped object."""
    event = wire.encode_bytes_field(1, event_type.encode()) + wire.encode_bytes_field(
        2, wire.encode_bytes_field(1, envelope)
    )
    return len(event).to_bytes(4, "big") + event
