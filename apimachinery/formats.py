"""The `format` of strings in schemas: the known formats and what they allow. An unknown format allows everything.

A format allows what Kubernetes' validator allows, which is not always what its name promises: `my-host` is not a valid
`hostname`, and an empty string is not a valid `byte`.
"""

import re
import unicodedata
from collections.abc import Callable
from datetime import date

from apimachinery import features, names, urls
from apimachinery.address_formats import is_cidr, is_ipv4, is_ipv6, is_mac
from apimachinery.email_format import is_email
from component_base import durations

_UUID = "[0-9a-f]{8}-?[0-9a-f]{4}-?%s[0-9a-f]{3}-?%s[0-9a-f]{3}-?[0-9a-f]{12}"
#: In this pattern `l` stands for letters, `d` for digits, `s` for symbols.
_HOSTNAME = re.compile(r"[lds]-?[lds]{0,62}|(?:[lds](?:[lds-]{0,61}[lds])?\.)+l{2,63}")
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
_CLOCK = re.compile(r"([0-9]{2}):([0-9]{2}):([0-9]{2})(?:.[0-9]+)?(?:z|[+-][0-9]{2}:[0-9]{2})")
_CARD_NUMBER = re.compile(
    r"4[0-9]{12}(?:[0-9]{3})?|5[1-5][0-9]{14}|6(?:011|5[0-9]{2})[0-9]{12}|3[47][0-9]{13}|"
    r"3(?:0[0-5]|[68][0-9])[0-9]{11}|(?:2131|1800|35[0-9]{3})[0-9]{11}"
)
_COLOR_CHANNEL = r"[ \t\n\f\r]*(?:0|[1-9][0-9]?|1[0-9]{2}|2[0-4][0-9]|25[0-5])[ \t\n\f\r]*"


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


def _is_hostname(text: str) -> bool:
    if len(text.encode()) > 255 or any(len(label.encode()) > 63 for label in text.split(".")):
        return False
    return _HOSTNAME.fullmatch("".join(map(_character_class, text))) is not None


def _character_class(char: str) -> str:
    if char in ".-":
        return char
    if char.isascii() and char.isdigit():
        return "d"
    return {"L": "l", "S": "s"}.get(unicodedata.category(char)[0], "_")


def _is_base64(text: str) -> bool:
    return bool(text) and len(text) % 4 == 0 and re.fullmatch(r"[A-Za-z0-9+/]*={0,2}", text) is not None


def _is_isbn10(text: str) -> bool:
    digits = re.sub(r"[ \t\n\f\r-]+", "", text)
    if not re.fullmatch(r"[0-9]{9}[0-9X]", digits):
        return False
    return sum((10 - index) * (10 if digit == "X" else int(digit)) for index, digit in enumerate(digits)) % 11 == 0


def _is_isbn13(text: str) -> bool:
    digits = re.sub(r"[ \t\n\f\r-]+", "", text)
    if not re.fullmatch(r"[0-9]{13}", digits):
        return False
    return sum((1, 3)[index % 2] * int(digit) for index, digit in enumerate(digits)) % 10 == 0


def _is_credit_card(text: str) -> bool:
    digits = re.sub(r"[^0-9]+", "", text)
    if not _CARD_NUMBER.fullmatch(digits):
        return False
    doubled = (int(digit) * (1 + index % 2) for index, digit in enumerate(reversed(digits)))
    return sum(digit - 9 if digit > 9 else digit for digit in doubled) % 10 == 0


def _is_date(text: str) -> bool:
    match = re.fullmatch(r"([0-9]{4})-([0-9]{2})-([0-9]{2})", text)
    if match is None:
        return False
    try:
        date(2000 + int(match[1]) % 400, int(match[2]), int(match[3]))  # the year 0 becomes 2000: Python has no year 0
    except ValueError:
        return False
    return True


def _is_date_time(text: str) -> bool:
    """Checks an RFC 3339 time as leniently as upstream, which ignores everything after a second T."""
    day, clock, *_ = [*text.lower().split("t"), ""]
    match = _CLOCK.fullmatch(clock)
    return match is not None and _is_date(day) and match[1] <= "23" and match[2] <= "59" and match[3] <= "59"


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
    "bsonobjectid": _matches("[0-9a-fA-F]{24}"),
    "uri": _parses(urls.parse_request_uri),
    "email": is_email,
    "hostname": _is_hostname,
    "ipv4": is_ipv4,
    "ipv6": is_ipv6,
    "cidr": is_cidr,
    "mac": is_mac,
    "uuid": _matches(_UUID % ("[0-9a-f]", "[0-9a-f]"), re.IGNORECASE),
    "uuid3": _matches(_UUID % ("3", "[0-9a-f]"), re.IGNORECASE),
    "uuid4": _matches(_UUID % ("4", "[89ab]"), re.IGNORECASE),
    "uuid5": _matches(_UUID % ("5", "[89ab]"), re.IGNORECASE),
    "isbn": lambda text: _is_isbn10(text) or _is_isbn13(text),
    "isbn10": _is_isbn10,
    "isbn13": _is_isbn13,
    "creditcard": _is_credit_card,
    "ssn": _matches(r"[0-9]{3}[- ][0-9]{2}[- ][0-9]{4}"),
    "hexcolor": _matches("#?(?:[0-9a-fA-F]{3}|[0-9a-fA-F]{6})"),
    "rgbcolor": _matches(rf"rgb\({_COLOR_CHANNEL},{_COLOR_CHANNEL},{_COLOR_CHANNEL}\)"),
    "byte": _is_base64,
    "password": lambda text: True,
    "date": _is_date,
    "duration": _parses(duration_nanoseconds),
    "datetime": _is_date_time,
    "k8sshortname": lambda text: not names.dns1123_label(text),
    "k8slongname": lambda text: not names.dns1123_subdomain(text),
}


def known_format(name: str, types: tuple[str, ...]) -> str:
    """Returns `name` if this OpenAPI schema format is validated for values of the JSON `types`, otherwise ""."""
    if name.startswith("k8s") and features.is_before("1.35"):
        return ""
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
