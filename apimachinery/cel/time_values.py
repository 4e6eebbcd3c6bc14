"""Timestamps and durations, in nanoseconds as Go counts them."""

import re
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta, timezone, tzinfo
from typing import ClassVar

from apimachinery import timestamps
from apimachinery.cel import types
from apimachinery.cel.errors import CelError
from apimachinery.cel.types import Type
from apimachinery.cel.values import INT_MAX, INT_MIN, Opaque
from component_base import durations
from component_base.durations import SECOND

_MIN_NANOS, _MAX_NANOS = -62_135_596_800 * SECOND, 253_402_300_799 * SECOND + SECOND - 1
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
#: The calendar repeats after this many seconds.
_400_YEARS = 146_097 * 86_400


@dataclass(frozen=True, slots=True, order=True)
class Duration(Opaque):
    """A signed length of time."""

    cel_type: ClassVar[Type] = types.DURATION
    nanoseconds: int

    def is_zero(self) -> bool:
        return self.nanoseconds == 0

    def __str__(self) -> str:
        """Seconds, as `string(duration)` gives them."""
        whole, rest = divmod(abs(self.nanoseconds), SECOND)
        fraction = f".{rest:09d}".rstrip("0") if rest else ""
        return f"{'-' if self.nanoseconds < 0 else ''}{whole}{fraction}s"


@dataclass(frozen=True, slots=True, order=True)
class Timestamp(Opaque):
    """A CEL timestamp in nanoseconds since the Unix epoch, within the years 1 to 9999."""

    cel_type: ClassVar[Type] = types.TIMESTAMP
    nanoseconds: int
    #: The UTC offset as written; it affects only the string form.
    offset_minutes: int = field(default=0, compare=False)

    def is_zero(self) -> bool:
        return self.nanoseconds == _MIN_NANOS

    def __str__(self) -> str:
        seconds, rest = divmod(self.nanoseconds, SECOND)
        cycles, seconds = divmod(seconds + self.offset_minutes * 60, _400_YEARS)  # Python has no years 0 and 10000
        moment = _EPOCH + timedelta(seconds=seconds)
        fraction = f".{rest:09d}".rstrip("0") if rest else ""
        zone = "{}{:02d}:{:02d}".format("-" if self.offset_minutes < 0 else "+", *divmod(abs(self.offset_minutes), 60))
        return (
            f"{moment.year + 400 * cycles:04d}{moment:-%m-%dT%H:%M:%S}{fraction}{zone if self.offset_minutes else 'Z'}"
        )

    def to_datetime(self, zone: str = "UTC") -> datetime:
        """The calendar date and time; fractions of a microsecond are cut off."""
        try:
            return (_EPOCH + timedelta(microseconds=self.nanoseconds // 1000)).astimezone(_parse_zone(zone))
        except OverflowError:
            raise CelError("timestamp overflow") from None


def duration(nanoseconds: int) -> Duration:
    if not INT_MIN <= nanoseconds <= INT_MAX:
        raise CelError("duration overflow")
    return Duration(nanoseconds)


def timestamp(nanoseconds: int, offset_minutes: int = 0) -> Timestamp:
    if not _MIN_NANOS <= nanoseconds <= _MAX_NANOS:
        raise CelError("timestamp overflow")
    return Timestamp(nanoseconds, offset_minutes)


def parse_duration(text: str) -> Duration | None:
    """Parses a Go duration such as "1h2m3.5s"; returns None if it is invalid."""
    try:
        return Duration(durations.parse_nanoseconds(text))
    except ValueError:
        return None


def parse_timestamp(text: str) -> Timestamp | None:
    """Parses an RFC 3339 timestamp; returns None if it is invalid."""
    try:
        total = timestamps.parse_nanoseconds(text)
        local = total if text[-1] in "Zz" else timestamps.parse_nanoseconds(f"{text[:-6]}Z")
        return timestamp(total, (local - total) // (60 * SECOND))
    except (ValueError, CelError):
        return None


def _parse_zone(name: str) -> tzinfo:
    match = re.fullmatch(r"([+-]?)(\d\d):(\d\d)", name, re.ASCII)
    if match is not None:
        hours = int(match[2])
        minutes = int(match[3])
        if hours < 24 and minutes < 60:
            offset = timedelta(hours=hours, minutes=minutes)
            return timezone(-offset if match[1] == "-" else offset)
        raise CelError(f"unknown time zone {name}")
    if name in {"", "UTC"}:
        return UTC
    from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

    try:
        return ZoneInfo(name)
    except (ZoneInfoNotFoundError, ValueError, OSError):
        raise CelError(f"unknown time zone {name}") from None
