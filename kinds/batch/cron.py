"""Cron schedules: five fields or a descriptor (`@daily`, `@every 1h30m`), and when they are due next.

Used by validation and the CronJob controller. Error messages match upstream's parser.
"""

import re
from datetime import UTC, datetime, timedelta, tzinfo

from msgspec import Struct

from apimachinery.fields import quote
from component_base import durations

_MONTHS = ("jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec")
_DAYS = ("sun", "mon", "tue", "wed", "thu", "fri", "sat")
#: lowest, highest, names of each field
_FIELDS: tuple[tuple[int, int, dict[str, int]], ...] = (
    (0, 59, {}),
    (0, 23, {}),
    (1, 31, {}),
    (1, 12, {name: number for number, name in enumerate(_MONTHS, 1)}),
    (0, 6, {name: number for number, name in enumerate(_DAYS)}),
)
_DESCRIPTORS = {
    "@yearly": "0 0 1 1 *",
    "@annually": "0 0 1 1 *",
    "@monthly": "0 0 1 * *",
    "@weekly": "0 0 * * 0",
    "@daily": "0 0 * * *",
    "@midnight": "0 0 * * *",
    "@hourly": "0 * * * *",
}

_YEARS_AHEAD = 5
#: `datetime` ends with the year 9999.
_MAX_TIMESTAMP = datetime(9990, 1, 1, tzinfo=UTC).timestamp()


class _Field(Struct, frozen=True):
    """The values that a field allows; `star` if it was written as `*`."""

    values: frozenset[int]
    star: bool


class CronSchedule(Struct, frozen=True):
    """A parsed cron schedule: calendar fields, or a fixed interval in seconds."""

    fields: tuple[_Field, ...] = ()
    every: int = 0

    def next(self, after: float, zone: tzinfo = UTC) -> float | None:
        """Returns the cron schedule's next run time after `after`, both in epoch seconds; None if there is none within
        five years.

        The schedule is interpreted in `zone`. If daylight saving time skips or repeats an hour, so does the schedule.
        """
        if self.every:
            return float(int(after) + self.every)
        if after > _MAX_TIMESTAMP:
            return None
        minute, hour, day, month, weekday = self.fields
        candidate = datetime.fromtimestamp(int(after) // 60 * 60 + 60, UTC).astimezone(zone)
        limit = candidate.year + _YEARS_AHEAD
        while candidate.year <= limit:
            if candidate.month not in month.values:
                first = datetime(candidate.year + candidate.month // 12, candidate.month % 12 + 1, 1, tzinfo=zone)
                candidate = _normalize_local_time(first, zone)
            elif not self._day_matches(candidate, day, weekday):
                following = datetime(candidate.year, candidate.month, candidate.day, tzinfo=zone) + timedelta(days=1)
                candidate = _normalize_local_time(following, zone)
            elif candidate.hour not in hour.values:
                start = candidate.astimezone(UTC) - timedelta(minutes=candidate.minute)
                candidate = (start + timedelta(hours=1)).astimezone(zone)
            elif candidate.minute not in minute.values:
                candidate = (candidate.astimezone(UTC) + timedelta(minutes=1)).astimezone(zone)
            else:
                return candidate.timestamp()
        return None

    @staticmethod
    def _day_matches(moment: datetime, day: _Field, weekday: _Field) -> bool:
        of_month = moment.day in day.values
        of_week = (moment.weekday() + 1) % 7 in weekday.values
        # If both day fields are restricted, either of them may match, as always in cron.
        return of_month and of_week if day.star or weekday.star else of_month or of_week


def _normalize_local_time(moment: datetime, zone: tzinfo) -> datetime:
    """Returns a valid local time in `zone`; midnight may not exist on the day of a DST change."""
    return moment.astimezone(UTC).astimezone(zone)


def parse(text: str) -> CronSchedule:
    """Parses a cron schedule. Raises ValueError with upstream's message. The caller applies a `TZ=` prefix."""
    if not text:
        raise ValueError("empty spec string")
    if text.startswith(("TZ=", "CRON_TZ=")):
        text = text.partition(" ")[2].strip()
    if text.startswith("@"):
        if text.startswith("@every "):
            try:
                length = durations.parse_nanoseconds(text.removeprefix("@every "))
            except ValueError as error:
                raise ValueError(f"failed to parse duration {text}: {error}") from None
            return CronSchedule(every=max(1, length // durations.SECOND))
        if text not in _DESCRIPTORS:
            raise ValueError(f"unrecognized descriptor: {text}")
        text = _DESCRIPTORS[text]
    parts = text.split()
    if len(parts) != len(_FIELDS):
        raise ValueError(f"expected exactly 5 fields, found {len(parts)}: [{' '.join(parts)}]")
    return CronSchedule(tuple(_parse_field(part, *bounds) for part, bounds in zip(parts, _FIELDS, strict=True)))


def _parse_field(text: str, low: int, high: int, names: dict[str, int]) -> _Field:
    parts = [_parse_range(part, low, high, names) for part in text.split(",") if part]
    return _Field(frozenset(value for part in parts for value in part.values), any(part.star for part in parts))


def _parse_range(text: str, low: int, high: int, names: dict[str, int]) -> _Field:
    """The values of `A`, `A-B` or `*`, with steps of `/N`, and whether it allows every value."""
    span, slash, step = text.partition("/")
    first, dash, last = span.partition("-")
    star = first in {"*", "?"}
    if "-" in last and not star:
        raise ValueError(f"too many hyphens: {text}")
    if "/" in step:
        raise ValueError(f"too many slashes: {text}")
    step_size = _parse_number(step, {}) if slash else 1
    start = low if star else _parse_number(first, names)
    if dash and not star:
        end = _parse_number(last, names)
    else:
        end = high if star or slash else start
    if start < low:
        raise ValueError(f"beginning of range ({start}) below minimum ({low}): {text}")
    if end > high:
        raise ValueError(f"end of range ({end}) above maximum ({high}): {text}")
    if start > end:
        raise ValueError(f"beginning of range ({start}) beyond end of range ({end}): {text}")
    if step_size == 0:
        raise ValueError(f"step of range should be a positive number: {text}")
    return _Field(frozenset(range(start, end + 1, step_size)), star and step_size == 1)


def _parse_number(text: str, names: dict[str, int]) -> int:
    if text.lower() in names:
        return names[text.lower()]
    if not re.fullmatch("[+-]?[0-9]+", text):
        raise ValueError(f"failed to parse int from {text}: strconv.Atoi: parsing {quote(text)}: invalid syntax")
    number = int(text)
    if number < 0:
        raise ValueError(f"negative number ({number}) not allowed: {text}")
    return number
