"""Go's notation for durations: `250ms`, `10s`, `1h2m3.5s`."""

import re

#: In nanoseconds, as are all amounts that must be exact.
SECOND = 1_000_000_000
_UNITS = {"ns": 1, "us": 1_000, "µs": 1_000, "μs": 1_000, "ms": 1_000_000, "s": SECOND}
_UNITS |= {"m": 60 * SECOND, "h": 3600 * SECOND}
_PART = re.compile(r"([0-9]+\.?[0-9]*|\.[0-9]+)(ns|us|µs|μs|ms|s|m|h)")


def parse_nanoseconds(text: str) -> int:
    """Parses a Go duration into nanoseconds. A bare `0` is allowed. Raises ValueError."""
    body = text[1:] if text[:1] in ("-", "+") else text
    total = 0
    for number, unit in _PART.findall(body):
        whole, _, fraction = number.partition(".")
        total += int(whole or 0) * _UNITS[unit] + int(fraction or 0) * _UNITS[unit] // 10 ** len(fraction)
    if (body != "0" and (not body or _PART.sub("", body))) or total > 1 << 63:
        raise ValueError(f"{text!r} is not a duration such as 10s or 1m30s")
    return -total if text.startswith("-") else total


def parse_duration(text: str) -> float:
    """Parses a Go duration into seconds. Raises ValueError."""
    return parse_nanoseconds(text) / SECOND


def format_duration(seconds: float) -> str:
    """Formats seconds as a Go duration: 250ms, 10s, 1m30s, 1h0m0s."""
    if 0 < seconds < 1:
        return f"{_format_decimal(seconds * 1e3)}ms" if seconds >= 1e-3 else f"{_format_decimal(seconds * 1e6)}µs"
    minutes, rest = divmod(round(seconds, 9), 60)
    hours, minutes = divmod(int(minutes), 60)
    if hours:
        return f"{hours}h{minutes}m{_format_decimal(rest)}s"
    if minutes:
        return f"{minutes}m{_format_decimal(rest)}s"
    return f"{_format_decimal(rest)}s"


def _format_decimal(number: float) -> str:
    return f"{number:.9f}".rstrip("0").rstrip(".")
