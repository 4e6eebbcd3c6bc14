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
from apiserver.request.request_info import parse_bool_parameter
from apiserver.storage.listing import EXACT, NOT_OLDER_THAN
from component_base import durations

MAX_FIELD_MANAGER_BYTES = 128
_INT64 = 1 << 63
#: The kind of options for each verb.
_KINDS = {"create": "CreateOptions", "update": "UpdateOptions", "patch": "PatchOptions"}


def raise_if_invalid(kind: str, field_errors: Sequence[FieldError]) -> None:
    """Raises StatusError 422 for the options `kind` if there are any field errors."""
    if field_errors:
        raise errors.invalid("meta.k8s.io", kind, "", field_errors)


def parse_int64(text: str) -> int:
    """Parses an int64 like Go's strconv.ParseInt. Raises StatusError 400."""
    digits = text[1:] if text[:1] in ("+", "-") else text
    reason = "invalid syntax"
    if digits.isascii() and digits.isdigit():
        value = int(text) if len(digits) < 40 else _INT64
        if -_INT64 <= value < _INT64:
            return value
        reason = "value out of range"
    raise errors.bad_request(f"strconv.ParseInt: parsing {fields.quote(text)}: {reason}")


def int_parameter(exchange: HttpExchange, name: str) -> int | None:
    """Returns an integer query parameter, or None if it is absent. An empty value is an error."""
    return parse_int64(exchange.query[name]) if name in exchange.query else None


def request_timeout(exchange: HttpExchange) -> float:
    """Returns the `timeout` query parameter in seconds, or 0 if it is absent. Raises StatusError 400."""
    text = exchange.query.get("timeout", "")
    try:
        return durations.parse_nanoseconds(text) / durations.SECOND if text else 0
    except ValueError as error:
        raise errors.bad_request(f"invalid timeout specified in the request URL - {error}") from None


# -- Writes


def validate_write_options(exchange: HttpExchange) -> None:
    """Checks fieldManager, dryRun and fieldValidation of a create, an update or a patch. Raises StatusError 422."""
    query = exchange.query
    if not ("fieldManager" in query or "dryRun" in query or "fieldValidation" in query):
        return
    field_errors = _validate_field_manager(query.get("fieldManager", ""))
    dry_run = [value for name, value in exchange.query_pairs if name == "dryRun"]
    if set(dry_run) - {"All"}:
        field_errors.append(fields.not_supported(Path("dryRun"), dry_run, ("All",)))
    mode = query.get("fieldValidation", "")
    if mode not in ("", "Ignore", "Warn", "Strict"):
        field_errors.append(fields.not_supported(Path("fieldValidation"), mode, ("", "Ignore", "Strict", "Warn")))
    raise_if_invalid(_KINDS.get(exchange.target.verb, "DeleteOptions"), field_errors)


def _validate_field_manager(name: str) -> list[FieldError]:
    field_errors = (
        [fields.too_long(Path("fieldManager"), name, MAX_FIELD_MANAGER_BYTES)]
        if len(name.encode()) > MAX_FIELD_MANAGER_BYTES
        else []
    )
    for char in name:
        if char != " " and unicodedata.category(char)[0] in "CZ":
            field_errors.append(fields.invalid(Path("fieldManager"), name, f"invalid character U+{ord(char):04X}"))
    return field_errors


# -- Lists and watches


class ListOptions(Struct, frozen=True):
    """Options of a list, a watch or the deletion of a collection; `revision` is None if absent."""

    revision: int | None = None
    match: str = ""
    limit: int = 0
    continue_token: str = ""
    #: sendInitialEvents; None if absent.
    send_initial_events: bool | None = None
    timeout: int = 0
    bookmarks: bool = False


_DEFAULT_LIST_OPTIONS = ListOptions()


def list_options(exchange: HttpExchange, select: Callable[[], object], watch: bool = False) -> ListOptions:
    """Parses and validates ListOptions. Raises StatusError 400 or 422.

    Selector errors raised by `select` take precedence over resourceVersion errors.
    """
    query = exchange.query
    if not query:
        return _DEFAULT_LIST_OPTIONS
    match = query.get("resourceVersionMatch", "")
    continue_token = query.get("continue", "")
    send_initial_events = parse_bool_parameter(query["sendInitialEvents"]) if "sendInitialEvents" in query else None
    limit = int_parameter(exchange, "limit") or 0
    timeout = int_parameter(exchange, "timeoutSeconds") or 0
    version = query.get("resourceVersion", "")
    field_errors = (
        _validate_watch_options(match, continue_token, send_initial_events)
        if watch
        else _validate_list_options(version, match, continue_token, send_initial_events)
    )
    if field_errors:  # unreadable values are reported first
        read_selectors(query)
    raise_if_invalid("ListOptions", field_errors)
    try:
        revision = resource_version_parameter(exchange, is_list=not watch)
    except errors.StatusError:
        select()
        raise
    if not watch and continue_token and version not in ("", "0"):
        raise errors.bad_request("specifying resource version is not allowed when using continue")
    bookmarks = parse_bool_parameter(query.get("allowWatchBookmarks"))
    return ListOptions(revision, match, max(0, limit), continue_token, send_initial_events, timeout, bookmarks)


def read_selectors(query: Mapping[str, str]) -> tuple[Selector, FieldSelector]:
    """Parses the labelSelector and fieldSelector parameters. Raises StatusError 400."""
    try:
        return parse_labels(query.get("labelSelector", "")), parse_fields(query.get("fieldSelector", ""))
    except ValueError as error:
        raise errors.bad_request(str(error)) from None


_MATCH = Path("resourceVersionMatch")
_forbidden_match = partial(fields.forbidden, _MATCH)


def _validate_list_options(
    version: str, match: str, continue_token: str, send_initial_events: bool | None
) -> list[FieldError]:
    field_errors = []
    if match:
        if not version:
            field_errors.append(
                _forbidden_match("resourceVersionMatch is forbidden unless resourceVersion is provided")
            )
        if continue_token:
            field_errors.append(_forbidden_match("resourceVersionMatch is forbidden when continue is provided"))
        if match not in (EXACT, NOT_OLDER_THAN):
            field_errors.append(fields.not_supported(_MATCH, match, (EXACT, NOT_OLDER_THAN, "")))
        if match == EXACT and version == "0":
            field_errors.append(_forbidden_match('resourceVersionMatch "exact" is forbidden for resourceVersion "0"'))
    if send_initial_events is not None:
        field_errors.append(fields.forbidden(Path("sendInitialEvents"), "sendInitialEvents is forbidden for list"))
    return field_errors


def _validate_watch_options(match: str, continue_token: str, send_initial_events: bool | None) -> list[FieldError]:
    field_errors = []
    if send_initial_events is not None and match != NOT_OLDER_THAN:
        field_errors.append(
            _forbidden_match(f"sendInitialEvents requires setting resourceVersionMatch to {NOT_OLDER_THAN}")
        )
    if match:
        if send_initial_events is None:
            field_errors.append(
                _forbidden_match("resourceVersionMatch is forbidden for watch unless sendInitialEvents is provided")
            )
        if match != NOT_OLDER_THAN:
            field_errors.append(fields.not_supported(_MATCH, match, (NOT_OLDER_THAN,)))
    if continue_token:
        field_errors.append(_forbidden_match("resourceVersionMatch is forbidden when continue is provided"))
    return field_errors


def resource_version_parameter(exchange: HttpExchange, is_list: bool = False) -> int | None:
    """Parses the resourceVersion parameter; None if absent. Raises StatusError 400, worded differently for lists."""
    text = exchange.query.get("resourceVersion", "")
    if not text:
        return None
    try:
        return revisions.parse(text)
    except ValueError as error:
        field_error = fields.invalid(Path("resourceVersion"), text, str(error))
    raise errors.bad_request(f"invalid resource version: {field_error}" if is_list else str(field_error))
