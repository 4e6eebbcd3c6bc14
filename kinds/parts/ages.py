"""Formats durations for people: `45s`, `5m3s`, `2d4h`, `3y40d`; longer ones are less exact."""

from typing import Any

from apimachinery import timestamps

UNKNOWN = "<unknown>"
_MINUTE, _HOUR, _DAY = 60, 3600, 86400


def human_duration(seconds: float) -> str:
    """Formats a duration in at most two units, such as `5m3s`, as in kubectl's AGE column.

    Up to two negative seconds count as zero, to allow for clock skew.
    """
    total_seconds = int(seconds)
    if total_seconds < -1:
        return "<invalid>"
    if total_seconds < 2 * _MINUTE:
        return f"{max(total_seconds, 0)}s"
    minutes = total_seconds // _MINUTE
    hours = total_seconds // _HOUR
    days = hours // 24
    years = hours // 24 // 365
    if minutes < 10:
        return _format_two_units(minutes, "m", total_seconds % 60, "s")
    if minutes < 180:
        return f"{minutes}m"
    if hours < 8:
        return _format_two_units(hours, "h", minutes % 60, "m")
    if hours < 48:
        return f"{hours}h"
    if hours < 24 * 8:
        return _format_two_units(days, "d", hours % 24, "h")
    if years < 2:
        return f"{days}d"
    if years < 8:
        return _format_two_units(years, "y", days % 365, "d")
    return f"{years}y"


def _format_two_units(large: int, large_unit: str, small: int, small_unit: str) -> str:
    return f"{large}{large_unit}{small}{small_unit}" if small else f"{large}{large_unit}"


def format_age(text: Any, now: float) -> str:
    """Formats the time elapsed between an API timestamp and `now` as in kubectl's AGE column, such as `5m3s`."""
    if not text:
        return UNKNOWN
    try:
        return human_duration(now - timestamps.parse(text))
    except (ValueError, TypeError):
        return UNKNOWN


def object_age(obj: dict[str, Any], now: float) -> str:
    """Formats the time since an object's creationTimestamp for the AGE column, such as `2d4h`."""
    return format_age((obj.get("metadata") or {}).get("creationTimestamp"), now)
