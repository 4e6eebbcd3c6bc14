"""Decodes a stored built-in object: protobuf or JSON, in any version that was ever its storage version.

etcd keeps an object in the version of its last write, however old. Upstream converts and defaults it on every read
(apimachinery/pkg/runtime/serializer/versioning). Unlike upstream, an unknown field is an error here: the next write
would erase it.
"""

import orjson

from apimachinery import Obj, protobuf
from apimachinery.gvk import split_api_version
from apimachinery.protobuf.messages import PREFIX
from apimachinery.protobuf.unknown import unknown_fields
from apimachinery.resources import ResourceInfo
from apimachinery.schema import type_of
from apimachinery.schema.nodes import DecodeError, DecodeReport, ObjectNode
from kinds.stored import read_defaults, removed_versions
from kinds.write_strategy import apply_defaults


class StorageDecodeError(ValueError):
    """A stored value cannot be read without losing a part of it."""


def decode(info: ResourceInfo, value: bytes) -> Obj:
    """Returns the stored object in the storage version of `info`, with defaults applied.

    Raises StorageDecodeError for a malformed value, another kind, an unknown version or an unknown field.
    """
    try:
        obj = _from_protobuf(info, value) if value.startswith(PREFIX) else _from_json(info, value)
        obj = info.convert(obj, info.storage_api_version)
        if not obj.get("metadata", {}).get("name"):
            raise ValueError("the object has no name")
        apply_defaults(info, obj)
        read_defaults.apply_read_defaults(obj)
    except (ValueError, DecodeError) as error:
        raise StorageDecodeError(str(error)) from None
    except (LookupError, TypeError, AttributeError, RecursionError) as error:  # conversions run before type checks
        raise StorageDecodeError(f"malformed {info.kind}: {error!r}") from None
    return obj


def _schema(info: ResourceInfo, api_version: str, kind: str) -> tuple[str, ObjectNode]:
    """Returns the version and schema to decode with: the storage version stands in for a removed one."""
    if kind != info.kind:
        raise ValueError(f"expected kind {info.kind}, found {kind}")
    node = type_of(*split_api_version(api_version), kind)
    if node is not None:
        return api_version, node
    if api_version not in removed_versions.READABLE:
        raise ValueError(f'no kind "{kind}" is registered for version "{api_version}"')
    return _schema(info, info.storage_api_version, kind)


def _from_protobuf(info: ResourceInfo, value: bytes) -> Obj:
    stored_version, kind, message = protobuf.unwrap_envelope(value)
    api_version, node = _schema(info, stored_version, kind)
    obj = protobuf.decode_message(api_version, kind, message)
    unknown = unknown_fields(node, message)
    if api_version != stored_version:
        unknown = removed_versions.restore_fields(obj, unknown)
    if unknown:
        path = ".".join(map(str, (kind, *unknown[0].path)))
        raise ValueError(f"unknown protobuf field {unknown[0].number} in {path} of {stored_version}")
    if api_version != stored_version:
        removed_versions.convert(obj, stored_version)
    return obj


def _from_json(info: ResourceInfo, value: bytes) -> Obj:
    obj = orjson.loads(value)
    stored_version = obj["apiVersion"]
    api_version, node = _schema(info, stored_version, obj["kind"])
    if api_version != stored_version:
        removed_versions.convert(obj, stored_version)
    findings = DecodeReport()
    obj = node.decode(obj, None, findings)
    if findings.unknown:
        raise ValueError(f"{findings.unknown[0]} in {info.kind} of {stored_version}")
    return obj | {"apiVersion": api_version, "kind": info.kind}
