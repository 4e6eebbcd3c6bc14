"""Validates HTTP request heads, before an application spends time on them. The same rules hold on all listeners.

Bytes are cheap, but each field, parameter or escape becomes an object in Python. So their numbers have limits, too.
"""

import asyncio
from collections.abc import Iterable, Sequence
from typing import Final, NamedTuple

Field = tuple[bytes, bytes]

#: A front proxy sends one field for each group of its user.
MAX_FIELDS: Final = 1000
#: Query parameters; and the elements of all comma- or semicolon-separated field values together.
MAX_ELEMENTS: Final = 10_000
MAX_PATH_BYTES: Final = 64 * 1024
MAX_CREDENTIAL_BYTES: Final = 128 * 1024
#: Percent-escapes in the URL. `kubectl exec` puts whole scripts into the query.
MAX_ESCAPES: Final = 100_000
#: Seconds for a request head to arrive, upstream's ReadHeaderTimeout.
HEAD_SECONDS: Final = 32.0
#: A head is copied when it is parsed and decoded, and each part of it has objects around it.
_COPIES, _PART_BYTES = 4, 200


class InvalidRequestHeadError(ValueError):
    """An HTTP request line or header section is invalid. `status` and the message are sent to the client."""

    def __init__(self, status: int, text: str) -> None:
        super().__init__(text)
        self.status = status


def too_many_headers_error() -> InvalidRequestHeadError:
    return InvalidRequestHeadError(431, f"the request has more than {MAX_FIELDS} header fields")


def validate_request_head(url: bytes, fields: Sequence[Field]) -> None:
    """Validates an HTTP request's URL and header `fields`, whose names must be lowercase.

    Raises `InvalidRequestHeadError` if they exceed a limit or are ambiguous (RFC 9112, 3.2 and 6.1).
    """
    if len(fields) > MAX_FIELDS:
        raise too_many_headers_error()
    if len(url) > MAX_ELEMENTS:
        path, _, query = url.partition(b"?")
        if len(path) > MAX_PATH_BYTES or query.count(b"&") > MAX_ELEMENTS or url.count(b"%") > MAX_ESCAPES:
            raise InvalidRequestHeadError(414, "the URL's path is too long, or it has too many parameters or escapes")
    names, values = zip(*fields, strict=True) if fields else ((), ())
    if len(text := b"".join(values)) > MAX_ELEMENTS:
        if text.count(b",") + text.count(b";") > MAX_ELEMENTS:
            raise InvalidRequestHeadError(
                431, f"the request's header fields have more than {MAX_ELEMENTS} list elements"
            )
        credentials = (value for name, value in fields if name in (b"authorization", b"sec-websocket-protocol"))
        if sum(map(len, credentials)) > MAX_CREDENTIAL_BYTES:
            raise InvalidRequestHeadError(
                431, f"the request's credentials are longer than {MAX_CREDENTIAL_BYTES} bytes"
            )
    if names.count(b"host") > 1:
        raise InvalidRequestHeadError(400, "the request has more than one Host header")
    if b"transfer-encoding" in names:
        codings = [value.strip().lower() for name, value in fields if name == b"transfer-encoding"]
        if codings != [b"chunked"]:
            raise InvalidRequestHeadError(400, "unsupported transfer encoding: only chunked is implemented")


def estimate_header_memory(size: int, parts: int) -> int:
    """Returns the estimated memory, in bytes, of a parsed HTTP request line and headers.

    `size` is their length in bytes, and `parts` the number of header fields and query parameters.
    """
    return _COPIES * size + _PART_BYTES * parts


def join_header_fields(fields: Iterable[Field], separator: str) -> dict[str, str]:
    """Decodes raw HTTP header fields into a dict, joining the values of repeated headers with `separator`, in linear
    time.
    """
    joined: dict[str, str] = {}
    repeated: dict[str, list[str]] = {}
    for raw_name, raw_value in fields:
        name = raw_name.decode("latin-1")
        value = raw_value.decode("latin-1")
        if name in joined:
            repeated.setdefault(name, [joined[name]]).append(value)
        else:
            joined[name] = value
    for name, values in repeated.items():
        joined[name] = separator.join(values)
    return joined


class ParsedRequestHead(NamedTuple):
    """The parsed request line and headers of an HTTP/1.1 request.

    Header names are lowercase, and repeated headers are joined by commas. `raw` holds the bytes as received.
    """

    method: str
    path: str
    headers: dict[str, str]
    raw: bytes


async def read_head(reader: asyncio.StreamReader) -> ParsedRequestHead:
    """Reads an HTTP/1.1 request head of at most the reader's limit, for servers with one request per connection.

    Raises InvalidRequestHeadError, EOFError or OSError (also TimeoutError).
    """
    try:
        async with asyncio.timeout(HEAD_SECONDS):
            raw = await reader.readuntil(b"\r\n\r\n")
    except asyncio.LimitOverrunError:
        raise InvalidRequestHeadError(431, "the request head is too large") from None
    first, *lines = raw.removesuffix(b"\r\n\r\n").split(b"\r\n", MAX_FIELDS + 1)
    if first.count(b" ") != 2:
        raise InvalidRequestHeadError(400, "the request is not valid HTTP/1.1")
    method, url, _ = first.split(b" ")
    fields = [(name.strip().lower(), value.strip()) for name, _, value in (line.partition(b":") for line in lines)]
    validate_request_head(url, fields)
    return ParsedRequestHead(
        method.decode("latin-1"), url.decode(errors="replace"), join_header_fields(fields, ","), raw
    )
