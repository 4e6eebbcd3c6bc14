"""OpenAPI 2 documents in the protobuf form that kubectl and client-go request (gnostic's openapi.v2.Document).

Writes only what clients read: complete definitions, and paths with parameters, bodies and extensions. Documents of
other servers may lack any optional field; such a document must not make ours unreadable.
"""

from collections.abc import Iterable
from typing import Any

import orjson

from apimachinery import Obj
from apimachinery.protobuf.wire import LENGTH, encode_varint_field
from apimachinery.protobuf.wire import encode_bytes_field as _block
from component_base.varints import varint

_METHODS = {"get": 2, "put": 3, "post": 4, "delete": 5, "options": 6, "head": 7, "patch": 8}


def paths(items: Obj) -> bytes:
    """Encodes entries of the document's paths."""
    return b"".join(_block(2, _string_field(1, path) + _block(2, _path_item(item))) for path, item in items.items())


def definitions(schemas: Obj) -> bytes:
    """Encodes entries of the document's definitions."""
    return b"".join(_block(1, _string_field(1, name) + _block(2, _schema(schema))) for name, schema in schemas.items())


def frame(info: Obj, paths_size: int, definitions_size: int, parameters: Obj) -> tuple[bytes, bytes, bytes]:
    """Returns the three byte strings that complete a protobuf OpenAPI v2 document around its encoded paths and
    definitions.

    They go before the paths, between paths and definitions, and after the definitions.
    """
    encoded_info = _string_field(1, info["title"]) + _string_field(2, info["version"])
    shared = b"".join(
        _block(1, _string_field(1, name) + _block(2, _inline_parameter(parameter)))
        for name, parameter in parameters.items()
    )
    before = _string_field(1, "2.0") + _block(2, encoded_info) + _head(8, paths_size)
    return before, _head(9, definitions_size), _block(10, shared)


def _head(number: int, size: int) -> bytes:
    return varint(number << 3 | LENGTH) + varint(size)


def _string_field(number: int, value: str) -> bytes:
    return _block(number, value.encode()) if value else b""


def _bool_field(number: int, value: Any) -> bytes:
    return encode_varint_field(number, 1) if value else b""


def _repeated_string_field(number: int, values: Iterable[str]) -> bytes:
    return b"".join(_string_field(number, value) for value in values)


def _any(value: Any) -> bytes:
    """Free-form values are encoded as YAML text, which includes JSON."""
    return _string_field(2, orjson.dumps(value).decode() + "\n")


def _extensions(number: int, holder: Obj) -> bytes:
    return b"".join(
        _block(number, _string_field(1, name) + _block(2, _any(value)))
        for name, value in holder.items()
        if name[:2] == "x-"
    )


def _schema(schema: Obj) -> bytes:
    parts = [
        _string_field(1, schema.get("$ref", "")),
        _string_field(2, schema.get("format", "")),
        _string_field(4, schema.get("description", "")),
        _block(5, _any(schema["default"])) if "default" in schema else b"",
        _bool_field(16, schema.get("uniqueItems")),
        _repeated_string_field(19, schema.get("required", ())),
        b"".join(_block(20, _any(value)) for value in schema.get("enum", ())),
    ]
    if isinstance(additional := schema.get("additionalProperties"), dict):
        parts.append(_block(21, _block(1, _schema(additional))))
    if "type" in schema:
        parts.append(_block(22, _string_field(1, schema["type"])))
    if "items" in schema:
        parts.append(_block(23, _block(1, _schema(schema["items"]))))
    if "properties" in schema:
        parts.append(_block(25, definitions(schema["properties"])))
    parts.append(_extensions(31, schema))
    return b"".join(parts)


def _path_item(item: Obj) -> bytes:
    parts = [_block(_METHODS[method], _operation(item[method])) for method in _METHODS if method in item]
    parts += [_block(9, _parameter(parameter)) for parameter in item.get("parameters", ())]
    return b"".join(parts)


def _operation(operation: Obj) -> bytes:
    responses = b"".join(
        _block(1, _response(code, response)) for code, response in operation.get("responses", {}).items()
    )
    return (
        _repeated_string_field(1, operation.get("tags", ()))
        + _string_field(3, operation.get("description", ""))
        + _string_field(5, operation.get("operationId", ""))
        + _repeated_string_field(6, operation.get("produces", ()))
        + _repeated_string_field(7, operation.get("consumes", ()))
        + b"".join(_block(8, _parameter(parameter)) for parameter in operation.get("parameters", ()))
        + _block(9, responses)
        + _repeated_string_field(10, operation.get("schemes", ()))
        + _extensions(13, operation)
    )


def _response(code: str, response: Obj) -> bytes:
    content = _string_field(1, response.get("description", ""))
    if "schema" in response:
        content += _block(2, _block(1, _schema(response["schema"])))
    return _string_field(1, code) + _block(2, _block(1, content))


def _parameter(parameter: Obj) -> bytes:
    if "$ref" in parameter:
        return _block(2, _string_field(1, parameter["$ref"]))
    return _block(1, _inline_parameter(parameter))


def _inline_parameter(parameter: Obj) -> bytes:
    name = parameter.get("name", "")
    location = parameter.get("in", "")
    required = parameter.get("required")
    if location == "body":
        content = _string_field(2, name) + _string_field(3, location) + _bool_field(4, required)
        return _block(1, content + _block(5, _schema(parameter.get("schema", {}))))
    content = (
        _bool_field(1, required)
        + _string_field(2, location)
        + _string_field(3, parameter.get("description", ""))
        + _string_field(4, name)
    )
    kind = parameter.get("type", "")
    unique = parameter.get("uniqueItems")
    if location == "query":
        return _block(2, _block(3, content + _string_field(6, kind) + _bool_field(20, unique)))
    return _block(2, _block(4, content + _string_field(5, kind) + _bool_field(18, unique)))
