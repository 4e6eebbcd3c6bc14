"""Protobuf encoding by hand, so that many responses can use the same bytes.

A key's `KeyValue` is encoded once, when it is written, as field 2 of the surrounding message: `RangeResponse.kvs`,
`PutResponse.prev_kv` and `Event.kv` all have that number. A response then only joins bytes.
"""

from component_base.varints import bytes_field, read_varint, small_varint, varint, varint_field
from skiff_pb.etcd import rpc_pb2

#: The first byte of a field with number 2 that contains bytes.
FIELD_2 = 0x12
_FIELD_1 = 0x0A


def encode_kv(key: bytes, value: bytes, create: int, mod: int, version: int, lease: int) -> bytes:
    """Encodes the KeyValue of an existing key; the key and its revisions must not be empty.

    Every member does this for every write, and it takes half as long as encoding a message object.
    """
    mod_varint = varint(mod)
    create_varint = mod_varint if create == mod else varint(create)
    head = b"\x0a%b%b\x10%b\x18%b\x20%b" % (
        small_varint(len(key)),
        key,
        create_varint,
        mod_varint,
        small_varint(version),
    )
    value_header = b"\x2a" + small_varint(len(value)) if value else b""
    lease_field = b"\x30" + varint(lease) if lease else b""
    size = len(head) + len(value_header) + len(value) + len(lease_field)
    return b"".join((b"\x12", small_varint(size), head, value_header, value, lease_field))


def kv_size(request: bytes, create: int, mod: int, version: int) -> int:
    """How many bytes `encode_kv` makes of a plain request."""
    size = len(request) + 2 + _varint_size(create) + _varint_size(mod) + _varint_size(version)
    return size + 1 + _varint_size(size)


def _varint_size(value: int) -> int:
    return 1 if value < 128 else (value.bit_length() + 6) // 7


def plain_key(request: bytes) -> bytes | None:
    """Returns the key of an encoded PutRequest that has only a key and a value, or None for any other request.

    `request` starts with its type byte. Most writes have this form; parsing them by hand is five times faster and
    avoids copying the value.
    """
    if len(request) < 6 or request[1] != _FIELD_1 or request[2] > 127:
        return None
    end = 3 + request[2]
    return request[3:end] if end + 2 < len(request) and _value_start(request, end) else None


def key_of_plain(request: bytes) -> bytes:
    """Returns the key of a request that `plain_key` has already validated. Every member calls it for every write."""
    return request[3 : 3 + request[2]]


def plain_value(request: bytes) -> bytes:
    """The value of a request that has a `plain_key`."""
    return request[_value_start(request, 3 + request[2]) :]


def _value_start(request: bytes, position: int) -> int:
    """The start of the value, if its field is the last one and starts at `position`; otherwise 0."""
    if request[position] != FIELD_2:
        return 0
    size = shift = 0
    for start in range(position + 2, min(position + 6, len(request))):  # protobuf rejects sizes of more than five bytes
        byte = request[start - 1]
        size |= (byte & 127) << shift
        if byte < 128:
            return start if 0 < size == len(request) - start else 0
        shift += 7
    return 0


def encode_tombstone(key: bytes, mod: int) -> bytes:
    return bytes_field(b"\x12", rpc_pb2.KeyValue(key=key, mod_revision=mod).SerializeToString())


def decode_kv(field: bytes) -> rpc_pb2.KeyValue:
    _, start = read_varint(field, 1)
    return rpc_pb2.KeyValue.FromString(field[start:])


def retag_as_prev_kv(field: bytes) -> bytes:
    """Retags an encoded KeyValue as field 3, for `Event.prev_kv` and `DeleteRangeResponse.prev_kvs`."""
    return b"\x1a" + field[1:]


def revision_header(revision: int) -> bytes:
    """The header in the responses within a transaction, which only contains the revision."""
    return bytes_field(b"\x0a", varint_field(b"\x18", revision))
