"""The `format` of strings in schemas: the known formats and what they allow. An unknown format allows everything.

A format allows what Kubernetes' validator allows, which is not always what its name promises: `my-host` is not a valid
`hostname`, and an empty string is not a valid `byte`.
"""

import re
from collections.abc import Callable
from datetime import date
from ipaddress import IPv4Address, IPv6Address, ip_interface

from apimachinery import names, urls
from component_base import durations

_UUID = "[0-9a-f]{8}-?[0-9a-f]{4}-?%s[0-9a-f]{3}-?%s[0-9a-f]{3}-?[0-9a-f]{12}"
#: A letter or digit of any language.
_ALNUM = r"[^\W_]"
_HOSTNAME = re.compile(
    rf"{_ALNUM}-?{_ALNUM}{{0,62}}|(?:{_ALNUM}(?:(?:{_ALNUM}|-){{0,61}}{_ALNUM})?\.)+[^\W\d_]{{2,63}}"
)
_AMOUNT = re.compile(r"([0-9]+)[ \t\n\f\r]*([A-Za-zµ]+)")
#: Spellings of units, and their nanoseconds. A word may continue after the last spelling: "seconds".
_UNITS = {
    ("ns", "nano"): 1,
    ("us", "µs", "micro"): 1_000,
    ("ms", "milli"): 1_000_000,
    ("s", "sec"): durations.SECOND,
    ("m", "min"): 60 * durations.SECOND,
    ("h", "hr", "hour"): 3600 * durations.SECOND,
    ("d", "day"): 24 * 3600 * durations.SECOND,
    ("w", "wk", "week"): 7 * 24 * 3600 * durations.SECOND,
}
_DAY = re.compile("[0-9]{4}-[0-9]{2}-[0-9]{2}")
_CLOCK = re.compile(r"(?:[01][0-9]|2[0-3]):[0-5][0-9]:[0-5][0-9](?:\.[0-9]+)?(?:[zZ]|[+-][0-9]{2}:[0-9]{2})")
#: Formats of things that hardly any object has: they are known, but allow everything.
_UNCHECKED = (*("bsonobjectid", "creditcard", "hexcolor", "isbn", "isbn10", "isbn13", "password", "rgbcolor", "ssn"),)


def _matches(pattern: str, flags: int = 0) -> Callable[[str], bool]:
    compiled = re.compile(pattern, re.ASCII | flags)
    return lambda text: compiled.fullmatch(text) is not None


def _parses(parse: Callable[[str], object]) -> Callable[[str], bool]:
    """Whether `parse` raises no ValueError."""

    def check(text: str) -> bool:
        try:
            parse(text)
        except ValueError:
            return False
        return True

    return check


def _is_base64(text: str) -> bool:
    return bool(text) and len(text) % 4 == 0 and re.fullmatch(r"[A-Za-z0-9+/]*={0,2}", text) is not None


def _is_date(text: str) -> bool:
    return _DAY.fullmatch(text) is not None and _parses(date.fromisoformat)(text)


def _is_date_time(text: str) -> bool:
    day, _, clock = text.replace("t", "T").partition("T")
    return _is_date(day) and _CLOCK.fullmatch(clock) is not None


def duration_nanoseconds(text: str) -> int:
    """The nanoseconds of a `duration`: in Go's notation, or the sum of all amounts with units as words.

    Raises ValueError.
    """
    try:
        return durations.parse_nanoseconds(text)
    except ValueError:
        terms = []
        for amount, unit in _AMOUNT.findall(text):
            if len(amount.lstrip("0")) > 19 or int(amount) >= 1 << 63:
                raise
            if size := _unit_nanoseconds(unit.lower()):
                terms.append(int(amount) * size)
        if not terms:
            raise
        return sum(terms)


def _unit_nanoseconds(text: str) -> int:
    """Returns the length of a unit, or 0 if it is unknown."""
    return next((size for spellings, size in _UNITS.items() if text in spellings or text.startswith(spellings[-1])), 0)


_FORMATS: dict[str, Callable[[str], bool]] = {
    "uri": _parses(urls.split_url),
    "email": _matches(r"(?:[^<>]*<)?[^@\s<>]+@[^@\s<>]+>?"),
    "hostname": lambda text: len(text) <= 255 and _HOSTNAME.fullmatch(text) is not None,
    "ipv4": _parses(IPv4Address),
    "ipv6": _parses(IPv6Address),
    "cidr": lambda text: bool(re.search("/[0-9]+$", text)) and _parses(ip_interface)(text),
    "mac": _matches(r"[0-9a-f]{2}([:-])(?:[0-9a-f]{2}\1){4}(?:[0-9a-f]{2}\1[0-9a-f]{2}\1)?[0-9a-f]{2}", re.IGNORECASE),
    "uuid": _matches(_UUID % ("[0-9a-f]", "[0-9a-f]"), re.IGNORECASE),
    "uuid3": _matches(_UUID % ("3", "[0-9a-f]"), re.IGNORECASE),
    "uuid4": _matches(_UUID % ("4", "[89ab]"), re.IGNORECASE),
    "uuid5": _matches(_UUID % ("5", "[89ab]"), re.IGNORECASE),
    "byte": _is_base64,
    "date": _is_date,
    "duration": _parses(duration_nanoseconds),
    "datetime": _is_date_time,
    "k8sshortname": lambda text: not names.dns1123_label(text),
    "k8slongname": lambda text: not names.dns1123_subdomain(text),
    **dict.fromkeys(_UNCHECKED, lambda text: True),
}


def known_format(name: str, types: tuple[str, ...]) -> str:
    """The format if it is checked for values of these types, otherwise ""."""
    match types:
        case () | ("string",):
            return name if name.replace("-", "") in _FORMATS else ""
        case ("integer",):
            return name if name in ("int32", "int64") else ""
        case ("number",):
            return name if name in ("float", "double") else ""
    return ""


def matches_format(name: str, text: str) -> bool:
    """Whether a string has the format; `name` must come from `known_format`."""
    check = _FORMATS.get(name.replace("-", ""))
    return check is None or check(text)
