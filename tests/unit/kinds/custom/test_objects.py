"""Applying a schema to an object: pruning, nulls, defaults."""

from __future__ import annotations

import json
from typing import Any

import pytest

from apimachinery import Obj
from apimachinery.errors import StatusError
from apimachinery.patch import managed_fields
from apimachinery.patch.apply import apply, decode
from apimachinery.patch.type_check import schema_errors
from apimachinery.resources import ResourceInfo
from apimachinery.schema.nodes import DecodeError, DecodeReport
from kinds import write_strategy
from kinds.custom.crd_version import CustomResourceVersion
from kinds.custom.schema import INT_OR_STRING

TEXT: Obj = {"type": "string"}
OBJECT: Obj = {"type": "object"}


def kind(**spec: Obj) -> CustomResourceVersion:
    root = {"type": "object", "properties": {"spec": {"type": "object", "properties": spec}}}
    return CustomResourceVersion("example.com", "Thing", {"name": "v1"}, lambda: root, "1")


def spec(version: CustomResourceVersion, **given: Any) -> tuple[Obj, list[str]]:
    """The spec after pruning and defaulting, and its unknown fields."""
    findings = DecodeReport()
    obj = version.prune({"apiVersion": "example.com/v1", "kind": "Thing", "metadata": {}, "spec": given}, findings)
    version.set_defaults(obj)
    decoded_spec: Obj = obj["spec"]
    return decoded_spec, findings.unknown


def test_unknown_fields_are_dropped_and_named_in_order() -> None:
    items = {"type": "array", "items": {"type": "object", "properties": {"a": TEXT}}}
    found, unknown = spec(kind(list=items, a=TEXT), z=1, list=[{"a": "x"}, {"a": "y", "b": 1}], b={"c": 1}, a="x")
    assert found == {"list": [{"a": "x"}, {"a": "y"}], "a": "x"}
    assert unknown == ['unknown field "spec.b"', 'unknown field "spec.list[1].b"', 'unknown field "spec.z"']


def test_preserve_unknown_fields_still_prunes_known_fields() -> None:
    free = {**OBJECT, "x-kubernetes-preserve-unknown-fields": True, "properties": {"known": OBJECT}}
    submitted = {"any": {"thing": [1, {"x": None}]}, "known": {"not": 1}}
    assert spec(kind(free=free), free=submitted)[0] == {"free": {"any": {"thing": [1, {"x": None}]}, "known": {}}}


@pytest.mark.parametrize("depth", [1, 2, 3])
def test_items_of_a_list_that_preserves_unknown_fields_keep_theirs(depth: int) -> None:
    item: Obj = {**OBJECT, "properties": {"known": {**OBJECT, "properties": {"a": TEXT}}}}
    submitted: Any = {"known": {"a": "x", "no": 1}, "raw": [{"x": [None, 1]}]}
    expected: Any = {"known": {"a": "x"}, "raw": [{"x": [None, 1]}]}
    for _ in range(depth):
        item, submitted, expected = {"type": "array", "items": item}, [submitted], [expected]
    found, unknown = spec(kind(free={**item, "x-kubernetes-preserve-unknown-fields": True}), free=submitted)
    assert found == {"free": expected}
    assert unknown == [f'unknown field "spec.free{"[0]" * depth}.known.no"']


def test_maps_prune_their_values() -> None:
    entries = {**OBJECT, "additionalProperties": {"type": "object", "properties": {"a": TEXT}}}
    found, unknown = spec(kind(map=entries), map={"x": {"a": "1", "b": 2}})
    assert found == {"map": {"x": {"a": "1"}}}
    assert unknown == ['unknown field "spec.map.x.b"']


def test_the_given_object_is_left_alone() -> None:
    submitted = {"apiVersion": "example.com/v1", "kind": "Thing", "metadata": {}, "spec": {"deep": {"x": [1]}, "no": 1}}
    version = kind(deep={**OBJECT, "x-kubernetes-preserve-unknown-fields": True})
    copy = version.prune(submitted, DecodeReport())
    copy["spec"]["deep"]["x"].append(2)
    assert submitted["spec"] == {"deep": {"x": [1]}, "no": 1}


def test_nulls_vanish_unless_they_mean_something() -> None:
    version = kind(plain=TEXT, nullable={**TEXT, "nullable": True}, filled={**TEXT, "default": "d"})
    assert spec(version, plain=None, nullable=None, filled=None)[0] == {"nullable": None, "filled": "d"}


def test_defaults_are_given_in_depth_but_only_where_the_parent_is() -> None:
    inner = {"type": "object", "properties": {"size": {"type": "integer", "default": 3}}}
    version = kind(absent=inner, present=inner, made={**inner, "default": {}}, list={"type": "array", "items": inner})
    assert spec(version, present={}, list=[{}, {"size": 1}])[0] == {
        "present": {"size": 3},
        "made": {"size": 3},
        "list": [{"size": 3}, {"size": 1}],
    }


def test_defaults_are_not_shared_between_objects() -> None:
    version = kind(made={**OBJECT, "x-kubernetes-preserve-unknown-fields": True, "default": {"list": []}})
    first, _ = spec(version)
    first["made"]["list"].append(1)
    assert spec(version)[0] == {"made": {"list": []}}


def test_defaults_are_pruned_themselves() -> None:
    version = kind(made={"type": "object", "properties": {"a": TEXT}, "default": {"a": "x", "b": "y"}})
    assert spec(version)[0] == {"made": {"a": "x"}}


def test_embedded_resources_keep_standard_fields() -> None:
    template = {"type": "object", "x-kubernetes-embedded-resource": True, "properties": {"spec": OBJECT}}
    submitted = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "a", "what": 1}, "spec": {}, "more": 1}
    found, unknown = spec(kind(template=template), template=submitted)
    assert found["template"] == {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "a"}, "spec": {}}
    assert unknown == ['unknown field "spec.template.more"', 'unknown field "spec.template.metadata.what"']
    with pytest.raises(DecodeError, match=r"^spec\.template\.metadata: .*ObjectMeta\.labels"):
        spec(kind(template=template), template={**submitted, "metadata": {"labels": 1}})
    with pytest.raises(DecodeError, match="cannot unmarshal array into Go value of type"):
        spec(kind(template=template), template={**submitted, "metadata": [1]})


def test_malformed_embedded_fields_are_dropped_on_read() -> None:
    """A webhook may have written it into a status, or the schema says only since then that it is a resource."""
    template = {**OBJECT, "x-kubernetes-embedded-resource": True, "x-kubernetes-preserve-unknown-fields": True}
    inner = {"apiVersion": 1, "kind": "Pod", "metadata": {"name": "a", "labels": 1}}
    stored = {"apiVersion": "example.com/v1", "kind": "Thing", "metadata": {}, "spec": {"a": inner, "b": [inner]}}
    decoded_spec = kind(a=template, b={"type": "array", "items": template}).read(stored)["spec"]
    assert decoded_spec["a"] == {"kind": "Pod", "metadata": {"name": "a"}}
    assert decoded_spec["b"] == [decoded_spec["a"]]


def test_unstorable_numbers_are_rejected() -> None:
    with pytest.raises(DecodeError, match="cannot unmarshal number"):
        spec(kind(size={"type": "number"}), size=float("inf"))
    free = kind(any={**OBJECT, "x-kubernetes-preserve-unknown-fields": True})
    with pytest.raises(DecodeError, match="cannot unmarshal number"):
        spec(free, any={"deep": [10**400]})
    assert spec(free, any={"deep": [1 << 70]})[0] == {"any": {"deep": [float(1 << 70)]}}


def test_an_old_object_is_read_as_if_written_today() -> None:
    version = kind(a={**TEXT, "default": "x"})
    stored = {"apiVersion": "example.com/v1", "kind": "Thing", "metadata": {}, "spec": {"gone": 1}}
    assert version.read(stored)["spec"] == {"a": "x"}
    unknown = {**stored, "apiVersion": "example.com/v0"}
    assert version.read(unknown) == unknown


def test_a_version_without_schema_knows_only_metadata() -> None:
    version = CustomResourceVersion("example.com", "Thing", {"name": "v1"}, lambda: None, "1")
    assert spec_less(version) == {"apiVersion": "example.com/v1", "kind": "Thing", "metadata": {}}


def spec_less(version: CustomResourceVersion) -> Obj:
    return version.prune({"apiVersion": "example.com/v1", "kind": "Thing", "metadata": {}, "spec": {}}, DecodeReport())


def test_whole_numbers_are_kept_without_a_fraction_as_clients_read_them_into_integers() -> None:
    version = kind(count={"type": "integer"}, free={**OBJECT, "x-kubernetes-preserve-unknown-fields": True})
    found, _ = spec(version, count=2.0, free={"a": [3.0, 0.5, 1e30]})
    assert json.dumps(found) == '{"count": 2, "free": {"a": [3, 0.5, 1e+30]}}'


def test_scalars_of_the_wrong_kind_cannot_be_applied() -> None:
    """Upstream reports this before it looks at owners of fields; a string with a format may be any scalar there."""
    texts = {"name": {"type": "string"}, "day": {"type": "string", "format": "date"}}
    typed = kind(**texts, size={"type": "integer"}, on={"type": "boolean"}, port={INT_OR_STRING: True}).apply_type
    assert not schema_errors({"spec": {"name": "a", "day": 5, "size": 1.5, "on": True, "port": "x"}}, typed)
    wrong = {"name": 5, "day": [], "size": "x", "on": "y"}
    errors = [schema_errors({"spec": {name: value}}, typed) for name, value in wrong.items()]
    assert errors == [
        ".spec.name: expected string, got 5",
        ".spec.day: expected any scalar, got []",
        ".spec.size: expected numeric (int or float), got string",
        '.spec.on: expected boolean, got "y"',
    ]


@pytest.mark.parametrize(
    ("part", "mark", "first", "second"),
    [
        ({**OBJECT, "properties": {"a": TEXT, "b": TEXT}}, "map", {"a": "1"}, {"b": "2"}),
        ({**OBJECT, "additionalProperties": TEXT}, "map", {"a": "1"}, {"b": "2"}),
        ({"type": "array", "items": TEXT, "x-kubernetes-list-type": "set"}, "list", ["1"], ["2"]),
    ],
)
def test_partial_owner_owns_newly_atomic_field(part: Obj, mark: str, first: Any, second: Any) -> None:
    before, after = (
        ResourceInfo("example.com", "v1", "Thing", "things", custom=kind(part=variant))
        for variant in (part, {**part, f"x-kubernetes-{mark}-type": "atomic"})
    )
    expected = {"apiVersion": "example.com/v1", "kind": "Thing", "metadata": {"name": "t"}}
    live = apply(before, None, {**expected, "spec": {"part": first}}, "a", False, "2026-01-01T00:00:01Z")
    with pytest.raises(StatusError, match=r'conflict with "a": \.spec\.part'):
        apply(after, live, {**expected, "spec": {"part": second}}, "b", False, "2026-01-01T00:00:02Z")


def test_parts_without_a_schema_have_owners_of_their_own_unless_they_are_atomic() -> None:
    free = {**OBJECT, "x-kubernetes-preserve-unknown-fields": True}
    version = kind(values=free, whole={**free, "x-kubernetes-map-type": "atomic"})
    info = ResourceInfo("example.com", "v1", "Thing", "things", custom=version)

    def thing(**given: Any) -> Obj:
        return {"apiVersion": "example.com/v1", "kind": "Thing", "metadata": {"name": "t"}, "spec": given}

    old = apply(info, None, thing(values={"ingress": False}, whole={"a": 1}), "a", False, "2026-01-01T00:00:01Z")
    new = thing(values={"ingress": {"host": "x"}}, whole={"a": 1})
    managed_fields.update(info, old, new, "b", "2026-01-01T00:00:02Z")
    for part, field in (
        ({"values": {"ingress": {"host": "y"}}}, r'"b" using example.com/v1: \.spec\.values\.ingress\.host'),
        ({"whole": {"b": 2}}, r'"a": \.spec\.whole'),
    ):
        with pytest.raises(StatusError, match=f"1 conflict: conflict with {field}$"):
            apply(info, new, thing(**part), "c", False, "2026-01-01T00:00:03Z")


def test_null_that_is_applied_where_it_means_nothing_is_left_out() -> None:
    version = kind(any={"x-kubernetes-preserve-unknown-fields": True}, text=TEXT)
    info = ResourceInfo("example.com", "v1", "Thing", "things", custom=version)
    expected = {"apiVersion": "example.com/v1", "kind": "Thing", "metadata": {"name": "t"}}
    live = apply(info, None, {**expected, "spec": {"any": 1, "text": "a"}}, "a", False, "2026-01-01T00:00:01Z")
    config = {**expected, "spec": {"any": None, "text": "a"}}
    assert apply(info, live, config, "a", False, "2026-01-01T00:00:02Z")["spec"] == {"text": "a"}


def test_integer_1_differs_from_true() -> None:
    version = kind(values={**OBJECT, "x-kubernetes-preserve-unknown-fields": True})
    info = ResourceInfo("example.com", "v1", "Thing", "things", custom=version, strategy=version.strategy)
    expected = {"apiVersion": "example.com/v1", "kind": "Thing", "metadata": {"name": "t"}}
    old = apply(info, None, {**expected, "spec": {"values": {"debug": True}}}, "a", False, "2026-01-01T00:00:01Z")
    changed = {**expected, "spec": {"values": {"debug": 1}}}
    with pytest.raises(StatusError, match=r'conflict with "a": \.spec\.values\.debug'):
        apply(info, old, changed, "b", False, "2026-01-01T00:00:02Z")
    old["metadata"]["generation"] = 1
    new = apply(info, old, changed, "a", False, "2026-01-01T00:00:02Z")
    write_strategy.prepare_update(info, new, old)
    assert new["metadata"]["generation"] == 2


def test_an_item_is_found_by_a_number_however_it_was_written() -> None:
    item = {**OBJECT, "required": ["size"], "properties": {"size": {"type": "number"}}}
    marks = {"x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": ["size"]}
    version = kind(disks={"type": "array", "items": item, **marks})
    info = ResourceInfo("example.com", "v1", "Thing", "things", custom=version)
    live = None
    for sizes in ((2.0, 3.0), (3,)):
        expected = {"apiVersion": "example.com/v1", "kind": "Thing", "metadata": {"name": "t"}}
        body = json.dumps({**expected, "spec": {"disks": [{"size": size} for size in sizes]}})
        live = apply(info, live, decode(info, body.encode())[0], "a", False, "2026-01-01T00:00:01Z")
    assert live is not None
    assert live["spec"] == {"disks": [{"size": 3}]}
