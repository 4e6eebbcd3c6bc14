"""Rewrites absolute links in proxied HTML so that they go through the apiserver proxy.

For an application at `/api/v1/namespaces/x/services/app/proxy/`, `<a href="/news">` becomes `…/proxy/news`. Relative
links and links to other hosts are unchanged. As in upstream, only `text/html` and the Location header are rewritten.
Does no I/O and works incrementally, so a slow page is streamed.
"""

import re
import zlib
from collections.abc import Iterator
from urllib.parse import urlsplit, urlunsplit

#: Attributes that hold a URL (HTML 4 and 5).
URL_ATTRIBUTES = frozenset(
    b"action cite classid codebase data formaction href icon longdesc manifest profile src".split()
)
URL_ATTRIBUTES |= {b"background", b"poster", b"usemap"}
#: A longer tag is passed on unchanged, since the text that waits for its end must be bounded.
MAX_TAG = 64 << 10
#: Maximum bytes to decompress at a time; the rest stays compressed until the client has read them.
MAX_DECOMPRESSED_BYTES = 256 << 10

_TAG = re.compile(rb"""<([A-Za-z][^\s/>]*)(?:[^>"']|"[^"]*"|'[^']*')*>""")
_ATTRIBUTE = re.compile(rb"""(\s)([A-Za-z-]+)(\s*=\s*)("[^"]*"|'[^']*'|[^\s"'>]+)""")
_RAW_END = {tag: re.compile(rb"</" + tag + rb"\s*>", re.IGNORECASE) for tag in (b"script", b"style")}
#: Content-Encoding -> zlib's window bits, 0 for none.
_WINDOW = {"": 0, "identity": 0, "gzip": 31, "deflate": 47}
_COMMENT_END = re.compile(rb"-->")


class UrlRewriter:
    """Rewrites a URL in a proxied response so that it goes through the apiserver's proxy subresource.

    `prefix` is the API path that ends with `/proxy`; `hosts` are the proxied application's own host names.
    """

    def __init__(self, prefix: str, hosts: frozenset[str]) -> None:
        self._prefix = prefix
        self._hosts = hosts

    def rewrite(self, url: str) -> str:
        try:
            parts = urlsplit(url)
        except ValueError:
            return url
        if (parts.netloc and parts.netloc not in self._hosts) or not parts.path.startswith("/"):
            return url
        path = parts.path if parts.path.startswith(self._prefix) else self._prefix + parts.path
        return urlunsplit(("", "", path, parts.query, parts.fragment))


class HtmlRewriter:
    """Rewrites one HTML document: call `feed` for each piece and send the result, then `end`.

    Works on bytes in any charset: markup is ASCII in every charset that browsers accept.
    """

    def __init__(self, links: UrlRewriter) -> None:
        self._links = links
        self._pending = b""
        #: Matches the end of the present script, style or comment, in which nothing is a link.
        self._end_pattern: re.Pattern[bytes] | None = None

    def feed(self, data: bytes) -> bytes:
        data = self._pending + data
        self._pending = b""
        out: list[bytes] = []
        position = 0
        while position < len(data):
            if self._end_pattern is not None:
                end = self._end_pattern.search(data, position)
                if end is None:
                    # The last bytes may be the beginning of the end mark.
                    keep = max(position, len(data) - 16)
                    out.append(data[position:keep])
                    self._pending = data[keep:]
                    return b"".join(out)
                out.append(data[position : end.end()])
                position = end.end()
                self._end_pattern = None
                continue
            start = data.find(b"<", position)
            if start < 0:
                out.append(data[position:])
                break
            out.append(data[position:start])
            position = self._rewrite_markup(data, start, out)
            if position < 0:
                self._pending = data[start:]
                break
        return b"".join(out)

    def end(self) -> bytes:
        rest = self._pending
        self._pending = b""
        return rest

    def _rewrite_markup(self, data: bytes, start: int, out: list[bytes]) -> int:
        """The position after the markup at `start`; -1 if more data is needed first."""
        tag = _TAG.match(data, start)
        if tag is not None:
            out.append(_ATTRIBUTE.sub(self._rewrite_attribute, tag[0]))
            self._end_pattern = _RAW_END.get(tag[1].lower())
            return tag.end()
        head = data[start : start + 4]
        if head == b"<!--":
            out.append(head)
            self._end_pattern = _COMMENT_END
            return start + 4
        may_be_incomplete = len(head) < 2 or head[1:2].isalpha() or b"<!--".startswith(head)
        if may_be_incomplete and len(data) - start < MAX_TAG:
            return -1
        out.append(b"<")
        return start + 1

    def _rewrite_attribute(self, match: re.Match[bytes]) -> bytes:
        if match[2].lower() not in URL_ATTRIBUTES:
            return match[0]
        value = match[4]
        quote = value[:1] if value[:1] in (b'"', b"'") else b""
        url = value.strip(quote).decode("latin-1") if quote else value.decode("latin-1")
        return match[1] + match[2] + match[3] + quote + self._links.rewrite(url).encode("latin-1") + quote


class Decompressor:
    """Decompresses a body according to its Content-Encoding. Raises KeyError for an unknown encoding."""

    def __init__(self, encoding: str) -> None:
        bits = _WINDOW[encoding.strip().lower()]
        self._inflate = zlib.decompressobj(bits) if bits else None

    def feed(self, data: bytes) -> Iterator[bytes]:
        """Yields decompressed data in bounded chunks, as it may expand a thousandfold. Raises zlib.error
        for bad input.
        """
        inflate = self._inflate
        if inflate is None:
            yield data
            return
        while data:
            piece = inflate.decompress(data, MAX_DECOMPRESSED_BYTES)
            data = inflate.unconsumed_tail
            if piece:
                yield piece
