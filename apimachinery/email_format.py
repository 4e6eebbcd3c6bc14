"""The CRD string format `email`: an RFC 5322 address, as Go's `mail.ParseAddress` reads it."""

import ipaddress
import re

_CHAR = r'[^\x00-\x20\x7f()<>\[\]:;@\\,".]'
_ATOM = rf"{_CHAR}+(?:\.{_CHAR}+)*"
_QUOTED = r'"(?:[^\x00-\x08\x0a-\x1f\x7f"\\]|\\[^\x00-\x08\x0a-\x1f\x7f])%s"'
_ADDRESS = re.compile(rf"[ \t]*(?:{_ATOM}|{_QUOTED % '+'})@[ \t]*(?:{_ATOM}|\[([^\x00-\x20\x7f\[\]\\]*)\])")
#: In names, dots may occur anywhere.
_WORD = re.compile(rf"[ \t]*(?:(?:{_CHAR}|\.)+|{_QUOTED % '*'})")
_SPACE = re.compile(r"[ \t]*")
_ENCODED = re.compile(r"=\?([^?]+)\?(?:[qQ]\?[^?]*|[bB]\?[A-Za-z0-9+/]*=*)\?=")
_CHARSETS = ("utf-8", "iso-8859-1", "us-ascii")


class _SyntaxError(Exception):
    """The text is not an address."""


def is_email(text: str) -> bool:
    """Returns whether the text is one address, `a@b`, `Name <a@b>` or a group of one."""
    try:
        end, members = _parse_member(text, 0, may_be_group=True)
        return members == 1 and _skip_spaces_and_comments(text, end) == len(text)
    except _SyntaxError:
        return False


def _parse_member(text: str, start: int, *, may_be_group: bool) -> tuple[int, int]:
    """Returns the end of the address or group that begins at `start`, and its number of addresses."""
    end = _skip_address(text, start)
    if end is not None:
        space = _skip_spaces(text, end)
        return (_skip_comment(text, space) if text.startswith("(", space) else end), 1
    position = _skip_spaces(text, start)
    if not text.startswith("<", position):
        position = _skip_display_name(text, position)
    if may_be_group and text.startswith(":", position):
        return _parse_group(text, position + 1)
    end = _skip_address(text, position + 1) if text.startswith("<", position) else None
    if end is None or not text.startswith(">", end):
        raise _SyntaxError
    return end + 1, 1


def _skip_address(text: str, start: int) -> int | None:
    match = _ADDRESS.match(text, start)
    if match is None:
        return None
    if match[1] is not None:
        try:
            ipaddress.ip_address(match[1])
        except ValueError:
            return None
    return match.end()


def _skip_display_name(text: str, start: int) -> int:
    position, first = start, True
    while match := _WORD.match(text, position):
        encoded = _ENCODED.fullmatch(match[0].strip(" \t"))
        if encoded is not None and encoded[1].lower() not in _CHARSETS:
            break
        position, first = _skip_spaces_and_comments(text, match.end()), False
    if first:
        raise _SyntaxError
    return position


def _parse_group(text: str, position: int) -> tuple[int, int]:
    count = 0
    position = _skip_spaces(text, position)
    while not text.startswith(";", position):
        if count and not text.startswith(",", position):
            raise _SyntaxError
        position, members = _parse_member(text, position + (count > 0), may_be_group=False)
        position, count = _skip_spaces_and_comments(text, position), count + members
    return position + 1, count


def _skip_spaces(text: str, position: int) -> int:
    match = _SPACE.match(text, position)
    return match.end() if match is not None else position


def _skip_spaces_and_comments(text: str, position: int) -> int:
    """Returns the position after spaces and comments."""
    position = _skip_spaces(text, position)
    while text.startswith("(", position):
        position = _skip_spaces(text, _skip_comment(text, position))
    return position


def _skip_comment(text: str, position: int) -> int:
    """Returns the position after a comment, which may contain others."""
    depth = 0
    while position < len(text):
        if text[position] == "\\":
            position += 1
        elif text[position] == "(":
            depth += 1
        elif text[position] == ")":
            depth -= 1
        position += 1
        if depth == 0:
            return position
    raise _SyntaxError
