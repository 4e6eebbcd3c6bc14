"""Facts about fields that the schemas lack: protobuf numbers, and how zero values are written.

They are in `field_facts.json`, which `make kubernetes` writes; the docstring of `api_data` explains the notation.
"""

from functools import lru_cache
from typing import NamedTuple

import orjson

from apimachinery.schema import definitions


class FieldTag(NamedTuple):
    """The protobuf number and zero-value handling of a field.

    An embedded struct has no name, since its fields belong to the parent in JSON.
    """

    name: str
    number: int
    omit_empty: bool
    pointer: bool = False
    embedded: str = ""


@lru_cache(maxsize=1)
def _load_tags() -> dict[str, str]:
    return orjson.loads(definitions.read_data_file("field_facts.json"))


def for_type(type_name: str) -> list[FieldTag]:
    """Returns the protobuf numbers and zero-value handling of an API type's fields, in declaration order.

    The list is empty for types without a protobuf form.
    """
    tags = []
    for token in _load_tags().get(type_name, "").split():
        name, _, number = token.rpartition(":")
        embedded = f"{type_name.rpartition('.')[0]}.{name[1:]}" if name.startswith("@") else ""
        drops_zero = number.endswith("z")
        pointer = number.endswith("p")
        tags.append(FieldTag("" if embedded else name, int(number.rstrip("zp")), drops_zero, pointer, embedded))
    return tags


@lru_cache(maxsize=1024)
def by_name(type_name: str) -> dict[str, FieldTag]:
    """Returns a type's field tags by JSON name, including the fields of embedded structs."""
    tags: dict[str, FieldTag] = {}
    for tag in for_type(type_name):
        tags.update(by_name(tag.embedded) if tag.embedded else {tag.name: tag})
    return tags
