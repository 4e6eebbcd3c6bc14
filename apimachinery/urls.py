"""URLs in fields: absolute ones, or absolute paths."""

import re
from urllib.parse import SplitResult, urlsplit

#: Python's parser drops some control characters, and does not look at escapes.
_BROKEN = re.compile(r"[\x00-\x1f\x7f]|%(?![0-9a-fA-F]{2})")


def parts(text: str, may_be_relative: bool = False) -> SplitResult:
    """Parses and validates an absolute URL or path; with `may_be_relative`, also a relative URL. Raises ValueError."""
    if _BROKEN.search(text.partition("?")[0]) or not text.isprintable():
        raise ValueError("invalid control character or percent escape in URL")
    found = urlsplit(text)
    _ = found.port  # raises ValueError unless it is a number
    if " " in found.netloc:
        raise ValueError("invalid space in host name")
    if not (found.scheme or text.startswith("/") or may_be_relative):
        raise ValueError("must be an absolute URL or an absolute path")
    return found
