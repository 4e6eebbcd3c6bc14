"""Query parameters: decoded as Go decodes them, and checked with upstream's messages.

Unreadable values give 400; meaningless or contradictory options give 422 and name the field.
"""

import unicodedata
from collections.abc import Callable, Mapping, Sequence
from functools import partial

from msgspec import Struct

from apimachinery import errors, fields, revisions
from apimachinery.fields import FieldError, Path
from apimachinery.selectors import FieldSelector, Selector, parse_fields, parse_labels
from apiserver.request.exchange import HttpExchange
from apiserver.request.request_info import is_true
from apiserver.storage.listing import EXACT, NOT_OLDER_THAN
from component_base import durations

MAX_MANAGER = 128
_INT64 = 1 << 63
#: The kind of options for each verb.
_KINDS = {"create": "CreateOptions", "update": "UpdateOptions", "patch": "PatchOptions"}


def raise_if_invalid(kind: str, found: Sequence[FieldError]) -> None:
    """Raises StatusError 422 for the options `kind` if there are any field errors."""
    if found:
        raise errors.invalid("meta.k8s.io", kind, "", found)


def whole_number(text: str) -> int:
    """Parses an int64 like Go's strconv.ParseInt. Raises StatusError 400."""
    digits = text[1:] if text[:1] in ("+", "-") else text
    why = "invalid syntax"
    if digits.isascii() and digits.isdigit():
        value = int(text) if len(digits) < 40 else _INT64
        if -_INT64 <= value < _INT64:
            return value
        why = "value out of range"
    raise errors.bad_request(f"strconv.ParseInt: parsing {fields.quote(text)}: {why}")


def number_of(exchange: HttpExchange, name: str) -> int | None:
    """Returns an integer query parameter, or None if it is absent. An empty value is an error."""
    return whole_number(exchange.query[name]) if name in exchange.query else None


def time_limit(exchange: HttpExchange) -> float:
    """Returns the `timeout` query parameter in seconds, or 0 if it is absent. Raises StatusError 400."""
    text = exchange.query.get("timeout", "")
    try:
        return durations.nanoseconds(text) / durations.SECOND if text else 0
    except ValueError as error:
        raise errors.bad_request(f"invalid timeout specified in the request URL - {error}") from None


# -- Writes


def check_write(exchange: HttpExchange) -> None:
    """Checks fieldManager, dryRun and fieldValidation of a create, an update or a patch. Raises StatusError 422."""
    query = exchange.query
    if not ("fieldManager" in query or "dryRun" in query or "fieldValidation" in query):
        return
    found, dry_run = _manager(query.get("fieldManager", "")), [one for name, one in exchange.pairs if name == "dryRun"]
    if set(dry_run) - {"All"}:
        found.append(fields.not_supported(Path("dryRun"), dry_run, ("All",)))
    mode = query.get("fieldValidation", "")
    if mode not in ("", "Ignore", "Warn", "Strict"):
        found.append(fields.not_supported(Path("fieldValidation"), mode, ("", "Ignore", "Strict", "Warn")))
    raise_if_invalid(_KINDS.get(exchange.target.verb, "DeleteOptions"), found)


def _manager(name: str) -> list[FieldError]:
    found = [fields.too_long(Path("fieldManager"), name, MAX_MANAGER)] if len(name.encode()) > MAX_MANAGER else []
    for char in name:
        if char != " " and unicodedata.category(char)[0] in "CZ":
            found.append(fields.invalid(Path("fieldManager"), name, f"invalid character U+{ord(char):04X}"))
    return found


# -- Lists and watches


class ListOptions(Struct, frozen=True):
    """Options of a list, a watch or the deletion of a collection; `revision` is None if absent."""

    revision: int | None = None
    match: str = ""
    limit: int = 0
    continuing: str = ""
    #: sendInitialEvents; None if absent.
    initial: bool | None = None
    timeout: int = 0
    bookmarks: bool = False


_NOTHING = ListOptions()


def list_options(exchange: HttpExchange, select: Callable[[], object], watch: bool = False) -> ListOptions:
    """Parses and validates ListOptions. Raises StatusError 400 or 422.

    Selector errors raised by `select` take precedence over resourceVersion errors.
    """
    query = exchange.query
    if not query:
        return _NOTHING
    match, continuing = query.get("resourceVersionMatch", ""), query.get("continue", "")
    initial = is_true(query["sendInitialEvents"]) if "sendInitialEvents" in query else None
    limit, timeout = number_of(exchange, "limit") or 0, number_of(exchange, "timeoutSeconds") or 0
    version = query.get("resourceVersion", "")
    found = (
        _watch_problems(match, continuing, initial) if watch else _list_problems(version, match, continuing, initial)
    )
    if found:  # unreadable values are reported first
        read_selectors(query)
    raise_if_invalid("ListOptions", found)
    try:
        revision = revision_of(exchange, is_list=not watch)
    except errors.StatusError:
        select()
        raise
    if not watch and continuing and version not in ("", "0"):
        raise errors.bad_request("specifying resource version is not allowed when using continue")
    bookmarks = is_true(query.get("allowWatchBookmarks"))
    return ListOptions(revision, match, max(0, limit), continuing, initial, timeout, bookmarks)


def read_selectors(query: Mapping[str, str]) -> tuple[Selector, FieldSelector]:
    """Parses the labelSelector and fieldSelector parameters. Raises StatusError 400."""
    try:
        return parse_labels(query.get("labelSelector", "")), parse_fields(query.get("fieldSelector", ""))
    except ValueError as error:
        raise errors.bad_request(str(error)) from None


_MATCH = Path("resourceVersionMatch")
_no_match = partial(fields.forbidden, _MATCH)


def _list_problems(version: str, match: str, continuing: str, initial: bool | None) -> list[FieldError]:
    found = []
    if match:
        if not version:
            found.append(_no_match("resourceVersionMatch is forbidden unless resourceVersion is provided"))
        if continuing:
            found.append(_no_match("resourceVersionMatch is forbidden when continue is provided"))
        if match not in (EXACT, NOT_OLDER_THAN):
            found.append(fields.not_supported(_MATCH, match, (EXACT, NOT_OLDER_THAN, "")))
        if match == EXACT and version == "0":
            found.append(_no_match('resourceVersionMatch "exact" is forbidden for resourceVersion "0"'))
    if initial is not None:
        found.append(fields.forbidden(Path("sendInitialEvents"), "sendInitialEvents is forbidden for list"))
    return found


def _watch_problems(match: str, continuing: str, initial: bool | None) -> list[FieldError]:
    found = []
    if initial is not None and match != NOT_OLDER_THAN:
        found.append(_no_match(f"sendInitialEvents requires setting resourceVersionMatch to {NOT_OLDER_THAN}"))
    if match:
        if initial is None:
            found.append(_no_match("resourceVersionMatch is forbidden for watch unless sendInitialEvents is provided"))
        if match != NOT_OLDER_THAN:
            found.append(fields.not_supported(_MATCH, match, (NOT_OLDER_THAN,)))
    if continuing:
        found.append(_no_match("resourceVersionMatch is forbidden when continue is provided"))
    return found


def revision_of(exchange: HttpExchange, is_list: bool = False) -> int | None:
    """Parses the resourceVersion parameter; None if absent. Raises StatusError 400, worded differently for lists."""
    text = exchange.query.get("resourceVersion", "")
    if not text:
        return None
    try:
        return revisions.parse(text)
    except ValueError as error:
        problem = fields.invalid(Path("resourceVersion"), text, str(error))
    raise errors.bad_request(f"invalid resource version: {problem}" if is_list else str(problem))
