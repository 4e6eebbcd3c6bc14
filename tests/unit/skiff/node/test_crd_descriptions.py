"""`kubectl explain` describes every field of skiff's own kinds."""

from collections.abc import Iterator

import msgspec

from apimachinery import Obj
from skiff.node.addons import storage_crds


class Part(msgspec.Struct):
    """A docstring does not describe the fields of this type."""

    #: Two
    #: lines.
    described: int
    bare: int


class Whole(Part):
    #: May be absent.
    optional: Part | None
    named: dict[str, tuple[Part, ...]]


def undescribed(schema: Obj, path: str = "") -> Iterator[str]:
    for name, field in schema.get("properties", {}).items():
        if not field.get("description"):
            yield f"{path}.{name}"
        yield from undescribed(field, f"{path}.{name}")
    for key in schema.keys() & {"items", "additionalProperties"}:
        yield from undescribed(schema[key], path)


def test_every_field_has_a_comment() -> None:
    for _, crd in storage_crds.objects():
        schema = crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]
        del schema["properties"]["metadata"]  # the apiserver describes it, and a CRD must not
        assert schema["description"]
        assert list(undescribed(schema, crd["spec"]["names"]["kind"])) == [], "add `#:` above these fields"


def test_inherited_optional_and_nested_fields_get_their_own_comments() -> None:
    schema = storage_crds.structural_schema(Whole)
    assert list(undescribed(schema)) == [".bare", ".optional.bare", ".named", ".named.bare"]
    assert schema["properties"]["described"] == {"type": "integer", "description": "Two lines."}
    assert schema["properties"]["optional"]["description"] == "May be absent."
