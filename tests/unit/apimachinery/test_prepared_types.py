"""Types from the `essentials` of an earlier process are those that are built from the file."""

from __future__ import annotations

from msgspec.structs import replace

from apimachinery.schema import build, types
from apimachinery.schema.nodes import ObjectNode


def told(node: ObjectNode) -> tuple[object, ...]:
    fields = {name: replace(field, node=field.node.go_type) for name, field in node.fields.items()}
    return fields, [one.name for one in node.always_written_fields], node.atomic


def test_prepared_types_are_the_same() -> None:
    prepared = build._Builder(build.compact_schemas()).build(eager=False)
    assert prepared.by_kind.keys() == types().by_kind.keys()
    for name, node in types().by_name.items():
        found = prepared.by_name[name]
        assert type(found) is type(node)
        if isinstance(node, ObjectNode) and isinstance(found, ObjectNode):
            assert "fields" not in vars(found), "it is built at its first use"
            assert told(found) == told(node), name
