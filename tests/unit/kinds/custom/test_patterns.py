"""Regular expressions in schemas: a definition is rejected if objects could not be checked with its patterns."""

from __future__ import annotations

import random
import resource

import pytest

from apimachinery.cel.regex import search
from apimachinery.fields import Path
from kinds.apiextensions.custom_resource_definition import schemas


def complaints(pattern: str) -> list[str]:
    schema = {"type": "object", "properties": {"f": {"type": "string", "pattern": pattern}}}
    return [str(error) for error in schemas.validate_openapi_schema({"openAPIV3Schema": schema}, False, Path("schema"))]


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
        r"\p{letter}[^\P{Decimal_Number}x]\p{^LATIN}",
    ],
)
def test_patterns_are_those_of_re2(pattern: str) -> None:
    assert complaints(pattern) == []


@pytest.mark.parametrize(
    ("pattern", "message"),
    [
        ("a(?=b)", "invalid or unsupported Perl syntax: `(?=`"),
        ("a(?<=b)c", "invalid named capture: `(?<=b)c`"),
        (r"(a)\1", r"invalid escape sequence: `\1`"),
        (r"a\Z", r"invalid escape sequence: `\Z`"),
        (r"a\C", r"invalid escape sequence: `\C`"),
        ("a++", "invalid nested repetition operator: `++`"),
        ("a{1001}", "invalid repeat count: `{1001}`"),
        ("(?>a)", "invalid or unsupported Perl syntax: `(?>`"),
        ("[z-a]", "invalid character class range: `z-a`"),
        (r"\p{Old_Italic}", r"invalid character class range: `\p{Old_Italic}`"),
        (r"a\p{Garay}(", r"invalid character class range: `\p{Garay}`"),
        (r"(?P<é>a)", "invalid named capture: `(?P<é>`"),
        (r"\p{LC}[\P{Cn}", r"missing closing ]: `[\P{Cn}`"),
        (r"a[\p{Letter", r"invalid character class range: `\p{Letter`"),
        (r"\p{klingon}", r"invalid character class range: `\p{klingon}`"),
    ],
)
def test_invalid_patterns_have_go_messages(pattern: str, message: str) -> None:
    (error,) = complaints(pattern)
    assert error.endswith(f"must be a valid regular expression, but isn't: error parsing regexp: {message}")


def test_long_unicode_class_names() -> None:
    assert search("é", r"^\p{lowercase letter}$")
    assert not search("É", r"^\p{lowercase letter}$")
    assert search(r"\p{letter}", r"^\Q\p{letter}\E\p{Letter}?$")


#: Letters of three cases, one that has none, a digit, a control character, one for private use, and one not assigned.
SAMPLES = "aAǅ漢1\n\ue000\u0378"


@pytest.mark.parametrize(
    ("name", "members"),
    [
        ("LC", "aAǅ"),
        ("Cased_Letter", "aAǅ"),
        ("ASCII", "aA1\n"),
        ("Assigned", "aAǅ漢1\n\ue000"),
        ("Cn", "\u0378"),
        ("unassigned", "\u0378"),
        ("C", "\n\ue000\u0378"),
        ("Other", "\n\ue000\u0378"),
        ("cntrl", "\n"),
        ("Private Use", "\ue000"),
        ("Any", SAMPLES),
    ],
)
def test_classes_that_go_has_and_re2_lacks(name: str, members: str) -> None:
    """Alone, negated in each way, and among others in brackets."""
    others = "".join(char for char in SAMPLES if char not in members)
    for pattern, expected in (
        (rf"\A\p{{{name}}}\z", members),
        (rf"\A\P{{{name}}}\z", others),
        (rf"\A\p{{^{name}}}\z", others),
        (rf"\A[\p{{{name}}}€]\z", members),
        (rf"\A[€\P{{{name}}}]\z", others),
        (rf"\A[^\p{{{name}}}€]\z", others),
    ):
        assert "".join(char for char in SAMPLES if search(char, pattern)) == expected, pattern


def test_the_expansion_of_classes_is_bounded() -> None:
    (error,) = complaints(r"[\p{Cn}]" * 100)
    assert error.endswith("expression too large")


@pytest.mark.slow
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
