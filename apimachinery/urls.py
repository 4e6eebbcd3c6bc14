"""URLs in fields: absolute ones, or absolute paths."""

import re
from urllib.parse import SplitResult, urlsplit

#: Python's parser drops some control characters, and does not look at escapes.
_INVALID_CHARACTERS = re.compile(r"[\x00-\x1f\x7f]|%(?![0-9a-fA-F]{2})")


def split_url(text: str, may_be_relative: bool = False) -> SplitResult:
    """Parses and validates an absolute URL or path; with `may_be_relative`, also a relative URL. Raises ValueError."""
    if _INVALID_CHARACTERS.search(text.partition("?")[0]) or not text.isprintable():
        raise ValueError("invalid control character or percent escape in URL")
    url = urlsplit(text)
    _ = url.port  # raises ValueError unless it is a number
    if " " in url.netloc:
        raise ValueError("invalid space in host name")
    if not (url.scheme or text.startswith("/") or may_be_relative):
        raise ValueError("must be an absolute URL or an absolute path")
    return url
