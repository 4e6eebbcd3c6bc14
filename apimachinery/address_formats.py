"""The CRD string formats ipv4, ipv6, cidr and mac, which are more lenient than the fields of built-in kinds."""

import ipaddress
import re

_HEX = "[0-9a-fA-F]"
#: A MAC address has 6, 8 or 20 bytes: without separators, in pairs with one kind of them, or in fours with dots.
_MAC = re.compile(
    "|".join(
        rf"{_HEX}{{{2 * size}}}|{_HEX}{{2}}(?::{_HEX}{{2}}){{{size - 1}}}|{_HEX}{{2}}(?:-{_HEX}{{2}}){{{size - 1}}}"
        rf"|{_HEX}{{4}}(?:\.{_HEX}{{4}}){{{size // 2 - 1}}}"
        for size in (6, 8, 20)
    )
)
_LEADING_ZEROS = re.compile(rf"(?<!{_HEX})0+(?={_HEX})")


def is_mac(text: str) -> bool:
    return _MAC.fullmatch(text) is not None


def is_ipv4(text: str) -> bool:
    """Returns whether the text is an IPv4 address, possibly with leading zeros or embedded in an IPv6 address."""
    return "." in text and _is_address(_strip_leading_zeros(text))


def is_ipv6(text: str) -> bool:
    return ":" in text and _is_address(text)


def is_cidr(text: str) -> bool:
    address, _, length = text.partition("/")
    stripped = _strip_leading_zeros(address)
    if not (_is_address(stripped) and length.isascii() and length.isdigit()):
        return False
    return len(length.lstrip("0")) <= 3 and int(length[-3:]) <= (128 if ":" in stripped else 32)


def _is_address(text: str) -> bool:
    try:
        ipaddress.ip_address(text)
    except ValueError:
        return False
    return "%" not in text


def _strip_leading_zeros(text: str) -> str:
    return _LEADING_ZEROS.sub("", text)
