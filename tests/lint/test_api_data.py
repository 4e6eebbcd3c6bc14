"""The data that `make kubernetes` writes."""

from __future__ import annotations

import json

from apimachinery.schema import build, definitions
from tests.lint.test_conventions import ROOT

DECISIONS: dict[str, str] = json.loads((ROOT / "tools/api_data/decisions.json").read_text())


def test_everything_new_in_the_api_is_decided() -> None:
    open_ones = [name for name, state in DECISIONS.items() if not state.startswith(("on", "off"))]
    assert not open_ones, "serve them and write `on`, or write `off` and run `make kubernetes` again"


def test_every_field_that_is_on_has_a_number_in_protobuf() -> None:
    facts = json.loads(definitions.read_data_file("field_facts.json"))
    lacking = []
    for name, schema in build.served_schemas().items():
        known = [fact.partition(":")[0] for fact in facts.get(name, "@").split()]
        if not any(fact.startswith("@") for fact in known):
            where = ".".join(name.split(".")[-3:])
            lacking += [f"{where}.{field}" for field in schema.get("properties") or () if field not in known]
    lacking = [field for field in lacking if not field.endswith((".apiVersion", ".kind"))]
    assert [field for field in lacking if not DECISIONS.get(field, "").startswith("off")] == []
