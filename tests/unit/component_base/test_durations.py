"""Durations are read and shown as Go does."""

from __future__ import annotations

import pytest

from component_base.durations import SECOND, format_duration, parse_duration, parse_nanoseconds


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("0", 0),
        ("-1.5h", -5400 * SECOND),
        ("+1m30s", 90 * SECOND),
        (".5s", SECOND // 2),
        ("1us1ns", 1001),
        ("-9223372036854775808ns", -(1 << 63)),
    ],
)
def test_lengths(text: str, expected: int) -> None:
    assert parse_nanoseconds(text) == expected
    assert parse_duration(text) == expected / SECOND


@pytest.mark.parametrize("text", ["", "abc", ".s", "9223372036854775809ns", "1h2", "1e3s", "-", "00", "1 s", "s" * 99])
def test_invalid_durations(text: str) -> None:
    with pytest.raises(ValueError, match="is not a duration such as 10s or 1m30s"):
        parse_duration(text)


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("abc", "invalid duration"),
        ("9223372036854775808ns", "invalid duration"),
        ("1h2", "missing unit in duration"),
        ("1e3s", 'unknown unit "e" in duration'),
    ],
)
def test_the_api_reports_go_messages(text: str, message: str) -> None:
    with pytest.raises(ValueError, match=f'^time: {message} "{text}"$'):
        parse_nanoseconds(text)


def test_duration_formatting() -> None:
    shown = ["0s", "20µs", "250ms", "1.2s", "1m15.021s", "5m0s", "1h0m0s", "1h2m3s"]
    assert [format_duration(s) for s in (0, 2e-5, 0.25, 1.2, 75.021, 300, 3600, 3723)] == shown
