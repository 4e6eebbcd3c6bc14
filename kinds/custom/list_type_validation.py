"""Validates `x-kubernetes-list-type` uniqueness and embedded resources in custom resources."""

from collections.abc import Iterator
from typing import Any

from apimachinery import names
from apimachinery.decode import decode_metadata
from apimachinery.fields import Errors, Path, duplicate, invalid, required
from apimachinery.gvk import split_api_version
from apimachinery.schema.nodes import DecodeError, DecodeReport
from kinds.custom.schema import Schema
from kinds.custom.validate import sorted_json
from kinds.parts.metadata import validate_object_meta


def _children(value: Any, schema: Schema, path: Path) -> Iterator[tuple[Any, Schema | None, Path]]:
    """Yields the nested values, each with its schema and path."""
    if isinstance(value, dict):
        for name, item in value.items():
            if isinstance(item, (dict, list)):
                yield item, schema.child(name), path.child(name) if name in schema.properties else path.key(name)
    elif isinstance(value, list) and schema.items and (schema.items.has_lists or schema.items.has_resources):
        for field_path, item in path.items(value):
            yield item, schema.items, field_path


def validate_list_types(value: Any, schema: Schema | None, path: Path) -> Errors:
    """Yields errors for duplicate items in set and map lists, at any depth."""
    if schema is None or not schema.has_lists:
        return
    if isinstance(value, list) and schema.list_type == "set":
        yield from [duplicate(path.index(index), value[index]) for index in _duplicate_indexes(value)]
    elif isinstance(value, list) and schema.list_type == "map":
        non_objects = [
            (path.index(index), item)
            for index, item in enumerate(value)
            if not (isinstance(item, dict) or item is None)
        ]
        if non_objects:
            yield invalid(*non_objects[0], "must be an object for an array of list-type map")
        else:
            keys = [{name: item[name] for name in schema.list_keys if name in item} if item else {} for item in value]
            yield from [duplicate(path.index(index), keys[index]) for index in _duplicate_indexes(keys)]
    for part in _children(value, schema, path):
        yield from validate_list_types(*part)


def _duplicate_indexes(items: list[Any]) -> list[int]:
    """The indexes of repeated values."""
    seen: dict[bytes, int] = {}
    indexes = []
    for index, item in enumerate(items):
        text = sorted_json(item)
        seen[text] = seen.get(text, 0) + 1
        if seen[text] == 2:
            indexes.append(index)
    return indexes


def validate_embedded_resources(value: Any, schema: Schema | None, path: Path) -> Errors:
    """Yields validation errors for the kind, apiVersion and metadata of every `x-kubernetes-embedded-resource` in a
    custom resource value.
    """
    if schema is None or not schema.has_resources:
        return
    if isinstance(value, dict) and schema.embedded:
        yield from _validate_resource_meta(value, path)
    for part in _children(value, schema, path):
        yield from validate_embedded_resources(*part)


def _validate_resource_meta(value: dict[str, Any], path: Path) -> Errors:
    yield from [required(path.child(name)) for name in ("apiVersion", "kind") if name not in value]
    for name in [name for name in ("apiVersion", "kind") if name in value]:
        field_path = path.child(name)
        text = value[name]
        if not isinstance(text, str):
            yield invalid(field_path, text, "must be a string")
        elif not text:
            yield invalid(field_path, text, "must not be empty")
        elif messages := names.kind(text) if name == "kind" else []:
            yield invalid(field_path, text, "".join(messages))
        elif name == "apiVersion":
            try:
                split_api_version(text)
            except ValueError as error:
                yield invalid(field_path, text, str(error))
    metadata, field_path = value.get("metadata") or {}, path.child("metadata")
    try:  # a webhook may have written it
        metadata = decode_metadata(metadata, None, DecodeReport())
    except DecodeError as error:
        yield invalid(field_path, metadata, str(error))
    else:
        named = metadata if metadata.get("name") else {**metadata, "name": "fakename"}
        yield from validate_object_meta(named, bool(metadata.get("namespace")), names.path_segment, field_path)
