"""Regular expressions in schemas: a definition is refused if objects could not be checked with its patterns."""

from __future__ import annotations

import random
import resource

import pytest

from apimachinery.cel.regex import search
from apimachinery.fields import Path
from kinds.apiextensions.custom_resource_definition import schemas


def complaints(pattern: str) -> list[str]:
    schema = {"type": "object", "properties": {"f": {"type": "string", "pattern": pattern}}}
    return [str(one) for one in schemas.validate_openapi_schema({"openAPIV3Schema": schema}, False, Path("schema"))]


@pytest.mark.parametrize(
    "pattern",
    [
        r"^(?<n>a)(?P<m>b)$",
        "(?U)a+",
        r"[[:alpha:]]\pL\p{Greek}",
        r"\Qa.b\E\z",
        "a{1000}",
        "a{2}?",
        "a(?i:b)",
        "[+--]",
    ],
)
def test_patterns_are_those_of_re2(pattern: str) -> None:
    assert complaints(pattern) == []


@pytest.mark.parametrize(
    "pattern",
    [
        "a(?=b)",
        "a(?<=b)c",
        r"(a)\1",
        r"a\Z",
        r"a\C",
        r"a\\\C",
        "a++",
        "a{1001}",
        "(?>a)",
        "[z-a]",
        "[a",
        r"\p{klingon}",
    ],
)
def test_patterns_that_no_object_could_be_matched_with(pattern: str) -> None:
    (found,) = complaints(pattern)
    assert "must be a valid regular expression, but isn't: error parsing regexp: " in found


def test_expensive_patterns_use_bounded_memory() -> None:
    """RE2 remembers states while it searches: 1.5 MB for each of these if it may."""

    def resident() -> int:
        with open("/proc/self/statm") as file:
            return int(file.read().split()[1]) * resource.getpagesize()

    text = "".join(random.Random(1).choices("ab", k=20_000))
    assert search(text, "(a|b)*a(a|b){14}c|a")
    before = resident()
    for number in range(50):
        assert not search(text, f"(a|b)*a(a|b){{14}}c{number}")
    assert resident() - before < 40 << 20
