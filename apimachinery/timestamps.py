"""Times as the API writes them: RFC 3339 in UTC, whole seconds (`Time`) or six decimals (`MicroTime`).

Everywhere else in this project, times are floats with seconds since the epoch.
"""

import re
from datetime import UTC, datetime, timedelta
from functools import lru_cache

from component_base.free_memory import clear_when_idle

_RFC3339 = re.compile(
    r"(\d{4})-(\d\d)-(\d\d)[Tt](\d\d):(\d\d):(\d\d)(?:[.,](\d+))?(?:[Zz]|([+-])(\d\d):(\d\d))", re.ASCII
)
_DAY = "(?:(?:0[1-9]|1[0-2])-(?:0[1-9]|1[0-9]|2[0-8])|(?:0[13-9]|1[0-2])-(?:29|30)|(?:0[13578]|1[02])-31)"
#: The API's own format, except for leap days; needs no parsing.
CANONICAL = re.compile(rf"[1-9][0-9]{{3}}-{_DAY}T(?:[01][0-9]|2[0-3]):[0-5][0-9]:[0-5][0-9]Z")
CANONICAL_MICRO = re.compile(rf"{CANONICAL.pattern[:-1]}\.[0-9]{{6}}Z")
#: Go's parser also accepts a one-digit hour and a decimal comma, but no lowercase `t` or `z`.
_GO_TIME = re.compile(r"(\d{4}-\d\d-\d\dT)(\d\d?)(:\d\d:\d\d(?:[.,](\d+))?(?:Z|[+-]\d\d:\d\d))", re.ASCII)
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
#: The seconds in which the years 1 and 9999 begin and end.
_MIN_SECONDS, _MAX_SECONDS = -62_135_596_800, 253_402_300_799


def format(now: float) -> str:
    """Formats Unix seconds as `2026-01-02T03:04:05Z`. Truncates fractions like metav1.Time; years are 1 to 9999."""
    return _format(now // 1 if _MIN_SECONDS < now < _MAX_SECONDS else min(max(now, _MIN_SECONDS), _MAX_SECONDS))


@lru_cache(maxsize=64)
def _format(second: float) -> str:
    moment = _EPOCH + timedelta(seconds=second)
    return moment.strftime("%Y-%m-%dT%H:%M:%SZ") if moment.year >= 1000 else moment.isoformat()[:19] + "Z"


clear_when_idle(_format.cache_clear)  # few strings, but each can pin a megabyte allocated under load


def format_micro(now: float) -> str:
    """Formats Unix seconds as `2026-01-02T03:04:05.678901Z`, the `MicroTime` of Leases and Events."""
    micros = round(now * 1_000_000)
    seconds, rest = divmod(micros, 1_000_000)
    return f"{format(seconds)[:-1]}.{rest:06d}Z"


def parse_nanoseconds(text: str) -> int:
    """Parses an RFC 3339 time in any zone to nanoseconds since the epoch. Raises ValueError."""
    match = _RFC3339.fullmatch(text)
    if match is None or int(match[9] or 0) > 24 or int(match[10] or 0) > 60:
        raise ValueError(f"{text!r} is not a time of the form 2006-01-02T15:04:05Z")
    year, month, day, hour, minute, second = map(int, match.groups()[:6])
    since = datetime(year, month, day, hour, minute, second, tzinfo=UTC) - _EPOCH
    offset = (int(match[9] or 0) * 3600 + int(match[10] or 0) * 60) * (-1 if match[8] == "-" else 1)
    return (since.days * 86_400 + since.seconds - offset) * 10**9 + int((match[7] or "")[:9].ljust(9, "0"))


def canonical(text: str, micro: bool) -> str | None:
    """Normalizes a timestamp for storage: UTC, with whole seconds, or six decimals if `micro`.

    Returns None for Go's zero time, which means unset. Raises ValueError.
    """
    match = _GO_TIME.fullmatch(text)
    try:
        if match is None or (micro and len(match[4] or "") != 6):
            raise ValueError(text)
        seconds, rest = divmod(parse_nanoseconds(f"{match[1]}{match[2]:0>2}{match[3]}"), 10**9)
    except ValueError:
        layout = f"2006-01-02T15:04:05{'.000000' * micro}Z07:00"
        raise ValueError(f'parsing time "{text}" as "{layout}": wrong format, or a value out of range') from None
    if not _MIN_SECONDS <= seconds <= _MAX_SECONDS:
        raise ValueError("year outside of range [1,9999]")
    if seconds == _MIN_SECONDS and rest == 0:
        return None
    return f"{format(seconds)[:-1]}.{rest // 1000:06d}Z" if micro else format(seconds)


def parse(text: str) -> float:
    """Seconds since the epoch for an RFC 3339 time in any zone. Raises ValueError for other texts."""
    return datetime.fromisoformat(text).timestamp() if CANONICAL.fullmatch(text) else parse_nanoseconds(text) / 10**9


def parse_or(text: object, default: float) -> float:
    """Parses an RFC 3339 timestamp to Unix seconds. Returns `default` if `text` is missing or invalid."""
    if not isinstance(text, str) or not text:
        return default
    try:
        return parse(text)
    except ValueError:
        return default
