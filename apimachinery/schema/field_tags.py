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
    drops_zero: bool
    pointer: bool = False
    embedded: str = ""


@lru_cache(maxsize=1)
def _lines() -> dict[str, str]:
    return orjson.loads(definitions.data("field_facts.json"))


def of(type_name: str) -> list[FieldTag]:
    """The fields of a type in order of declaration; empty for types without a protobuf form."""
    found = []
    for word in _lines().get(type_name, "").split():
        name, _, number = word.rpartition(":")
        embedded = f"{type_name.rpartition('.')[0]}.{name[1:]}" if name.startswith("@") else ""
        drops_zero, pointer = number.endswith("z"), number.endswith("p")
        found.append(FieldTag("" if embedded else name, int(number.rstrip("zp")), drops_zero, pointer, embedded))
    return found


@lru_cache(maxsize=1024)
def by_name(type_name: str) -> dict[str, FieldTag]:
    """Returns a type's field tags by JSON name, including the fields of embedded structs."""
    found: dict[str, FieldTag] = {}
    for fact in of(type_name):
        found.update(by_name(fact.embedded) if fact.embedded else {fact.name: fact})
    return found
