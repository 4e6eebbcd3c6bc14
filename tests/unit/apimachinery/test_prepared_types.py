"""Types from the `essentials` of an earlier process are those that are built from the file."""

from __future__ import annotations

from msgspec.structs import replace

from apimachinery.schema import build, types
from apimachinery.schema.nodes import ObjectNode


def summarize_node(node: ObjectNode) -> tuple[object, ...]:
    fields = {name: replace(field, node=field.node.go_type) for name, field in node.fields.items()}
    return fields, [field.name for field in node.always_written_fields], node.atomic


def test_prepared_types_are_the_same() -> None:
    prepared = build._Builder(build.compact_schemas()).build(eager=False)
    assert prepared.by_kind.keys() == types().by_kind.keys()
    for name, node in types().by_name.items():
        prepared_node = prepared.by_name[name]
        assert type(prepared_node) is type(node)
        if isinstance(node, ObjectNode) and isinstance(prepared_node, ObjectNode):
            assert "fields" not in vars(prepared_node), "it is built at its first use"
            assert summarize_node(prepared_node) == summarize_node(node), name
