"""The CEL string and regex libraries: search, substring, replace, split, join and find."""

from itertools import groupby, islice
from typing import Any

from apimachinery.cel.errors import CelError, CostExceededError
from apimachinery.cel.libraries.formatting import format_string
from apimachinery.cel.libraries.standard import first_arg_cost, regex_cost
from apimachinery.cel.library import Library
from apimachinery.cel.regex import compile_regex
from apimachinery.fields import ESCAPES

STRINGS = Library()
#: Longer results are rejected: upstream's cost model does not count the size of results.
MAX_STRING_LENGTH = 10_000_000
_ASCII_LOWER = str.maketrans("ABCDEFGHIJKLMNOPQRSTUVWXYZ", "abcdefghijklmnopqrstuvwxyz")
_ASCII_UPPER = {value: key for key, value in _ASCII_LOWER.items()}
_SPACE = (
    "\t\n\v\f\r \x85\xa0\u1680\u2000\u2001\u2002\u2003\u2004\u2005\u2006\u2007\u2008\u2009\u200a"
    "\u2028\u2029\u202f\u205f\u3000"
)


def _double_scan_cost(args: tuple[Any, ...], _result: Any) -> int:
    return (len(args[0]) * 2 + 9) // 10


def _result_size_cost(_args: tuple[Any, ...], result: Any) -> int:
    return (len(result) * 2 + 9) // 10


def value_traversal_cost(value: Any) -> int:
    """Returns the CEL runtime cost of traversing a value, including all nested elements."""
    if isinstance(value, str | bytes):
        return len(value) // 10
    if isinstance(value, list):
        return sum(map(value_traversal_cost, value))
    if isinstance(value, dict):
        return sum(value_traversal_cost(key) + value_traversal_cost(each) for key, each in value.items())
    return 1


def traversal_cost(args: tuple[Any, ...], _result: Any) -> int:
    return value_traversal_cost(args[0])


def _check_index(text: str, index: int) -> int:
    if not 0 <= index <= len(text):
        raise CelError(f"index out of range: {index}")
    return index


def _find_from(text: str, part: str, offset: int) -> int:
    if not part:
        return offset
    if offset < 0:
        raise CelError(f"index out of range: {offset}")
    return text.find(part, offset)


def _find_last_from(text: str, part: str, offset: int) -> int:
    if not part:
        return offset
    if offset < 0:
        raise CelError(f"index out of range: {offset}")
    return -1 if offset >= len(text) else text.rfind(part, 0, offset + len(part))


def _replace(text: str, old: str, new: str, count: int = -1) -> str:
    if len(text) + text.count(old) * len(new) > MAX_STRING_LENGTH:
        raise CostExceededError
    return text.replace(old, new, count)


def _split(text: str, separator: str, limit: int = -1) -> list[str]:
    if limit == 0:
        return []
    if separator:
        return text.split(separator, limit - 1 if limit > 0 else -1)
    return list(text) if limit < 0 or limit >= len(text) else [*text[: limit - 1], text[limit - 1 :]]


def _substring(text: str, start: int, end: int) -> str:
    if start > end:
        raise CelError(f"invalid substring range. start: {start}, end: {end}")
    return text[_check_index(text, start) : _check_index(text, end)]


def _join(parts: list[Any], separator: str = "") -> str:
    for part in parts:
        if not isinstance(part, str):
            raise CelError(f"join: invalid input: {part}")
    if sum(map(len, parts)) + len(parts) * len(separator) > MAX_STRING_LENGTH:
        raise CostExceededError
    return separator.join(parts)


def _compile_pattern(pattern: str) -> Any:
    try:
        return compile_regex(pattern)
    except CelError as error:
        raise CelError(f"Illegal regex: {error}") from None


def _find(text: str, pattern: str) -> str:
    match = _compile_pattern(pattern).search(text)
    return str(match.group(0)) if match is not None else ""


def _find_all(text: str, pattern: str, limit: int = -1) -> list[str]:
    """As in Go, an empty match does not count where the one before it has ended."""
    by_end = groupby(_compile_pattern(pattern).finditer(text), lambda match: match.end())
    return [str(next(matches).group(0)) for _, matches in islice(by_end, limit if limit >= 0 else None)]


for _signature, _overload_id, _cost, _run in (
    (
        "charAt(string, int) -> string",
        "string_char_at_int",
        1,
        lambda text, index: text[_check_index(text, index) : index + 1],
    ),
    ("indexOf(string, string) -> int", "string_index_of_string", traversal_cost, str.find),
    ("indexOf(string, string, int) -> int", "string_index_of_string_int", traversal_cost, _find_from),
    ("lastIndexOf(string, string) -> int", "string_last_index_of_string", traversal_cost, str.rfind),
    ("lastIndexOf(string, string, int) -> int", "string_last_index_of_string_int", traversal_cost, _find_last_from),
    ("lowerAscii(string) -> string", "string_lower_ascii", first_arg_cost, lambda text: text.translate(_ASCII_LOWER)),
    ("upperAscii(string) -> string", "string_upper_ascii", first_arg_cost, lambda text: text.translate(_ASCII_UPPER)),
    ("replace(string, string, string) -> string", "string_replace_string_string", _double_scan_cost, _replace),
    ("replace(string, string, string, int) -> string", "string_replace_string_string_int", _double_scan_cost, _replace),
    ("split(string, string) -> list<string>", "string_split_string", _double_scan_cost, _split),
    ("split(string, string, int) -> list<string>", "string_split_string_int", _double_scan_cost, _split),
    (
        "substring(string, int) -> string",
        "string_substring_int",
        first_arg_cost,
        lambda text, index: text[_check_index(text, index) :],
    ),
    ("substring(string, int, int) -> string", "string_substring_int_int", first_arg_cost, _substring),
    ("trim(string) -> string", "string_trim", first_arg_cost, lambda text: text.strip(_SPACE)),
    ("format(string, list<dyn>) -> string", "string_format", first_arg_cost, format_string),
    ("join(list<string>) -> string", "list_join", _result_size_cost, _join),
    ("join(list<string>, string) -> string", "list_join_string", _result_size_cost, _join),
    ("find(string, string) -> string", "string_find_string", regex_cost, _find),
    ("findAll(string, string) -> list<string>", "string_find_all_string", regex_cost, _find_all),
    ("findAll(string, string, int) -> list<string>", "string_find_all_string_int", regex_cost, _find_all),
):
    STRINGS.method(_signature, _overload_id, _cost)(_run)
STRINGS.function("strings.quote(string) -> string", "strings_quote", first_arg_cost)(
    lambda text: f'"{"".join(ESCAPES.get(char, char) for char in text)}"'
)
