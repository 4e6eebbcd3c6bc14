"""Strings that match or fail each format."""

from __future__ import annotations

import pytest

from apimachinery.formats import known_format, matches_format
from tools.compare.format_samples import INVALID, VALID


@pytest.mark.parametrize("name", VALID)
def test_valid_format_values(name: str) -> None:
    assert [text for text in VALID[name] if not matches_format(name, text)] == []


@pytest.mark.parametrize("name", INVALID)
def test_invalid_format_values(name: str) -> None:
    assert [text for text in INVALID[name] if matches_format(name, text)] == []


def test_dashes_in_names_do_not_count_and_other_formats_allow_everything() -> None:
    assert matches_format("date-time", "2020-01-02T03:04:05Z")
    assert not matches_format("date-time", "2020-01-02")
    assert known_format("dateti-me", ("string",))
    assert known_format("no-such", ("string",)) == ""
    assert matches_format("no-such", "x")


def test_lengths() -> None:
    label = "a" * 63
    assert matches_format("hostname", label)
    assert not matches_format("hostname", f"{label}a")
    assert matches_format("hostname", f"{label}.com")
    assert not matches_format("hostname", ".".join([label] * 4) + ".com")
    assert matches_format("hostname", f"{'ü' * 31}.com")
    assert not matches_format("hostname", f"{'ü' * 32}.com")
    assert matches_format("k8s-short-name", label)
    assert not matches_format("k8s-short-name", f"{label}a")
    assert matches_format("k8s-long-name", "a" * 253)
    assert not matches_format("k8s-long-name", "a" * 254)
