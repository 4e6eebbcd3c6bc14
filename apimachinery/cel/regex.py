"""Regular expressions from users, run by RE2, which takes time linear in the text for every pattern.

Python's own `re` backtracks: one pattern in a policy could block the apiserver (docs/decisions/0011-cel.md).
"""

import re
from functools import lru_cache
from typing import Any

from apimachinery.cel.errors import CelError
from component_base.free_memory import empty_at_rest

#: Memory limits per pattern, mostly for states cached during a search. Few patterns need the larger limit. Each of the
#: two caches takes at most 64 MB.
_USUAL_BYTES, _MOST_BYTES = 256 << 10, 8 << 20
_CACHE_BYTES = 64 << 20
#: RE2 needs seconds to reject much longer patterns.
_MAX_PATTERN_LENGTH = 16 << 10
_TOO_LARGE = "pattern too large"
#: A single byte in RE2, even of a longer character. Go's regexp does not have it.
_BYTE = re.compile(r"(?<!\\)(?:\\\\)*\\C")


def compiled(pattern: str) -> Any:
    """Compiles a regular expression with RE2, with caching. Raises CelError."""
    if len(pattern) > _MAX_PATTERN_LENGTH:
        raise CelError("error parsing regexp: expression too large")
    usual = _usual(pattern)
    return _large(pattern) if usual is None else usual


@lru_cache(maxsize=_CACHE_BYTES // _USUAL_BYTES)
def _usual(pattern: str) -> Any:
    """None if the pattern needs more memory."""
    return _compile(pattern, _USUAL_BYTES)


@lru_cache(maxsize=_CACHE_BYTES // _MOST_BYTES)
def _large(pattern: str) -> Any:
    return _compile(pattern, _MOST_BYTES)


empty_at_rest(_usual.cache_clear)
empty_at_rest(_large.cache_clear)


def _compile(pattern: str, most_bytes: int) -> Any:
    import re2

    options = re2.Options()
    options.log_errors = False
    options.max_mem = most_bytes
    if _BYTE.search(pattern):
        raise CelError(r"error parsing regexp: invalid escape sequence: `\C`")
    try:
        return re2.compile(pattern, options=options)
    except re2.error as error:
        reason = error.args[0] if error.args else ""
        text = reason.decode(errors="replace") if isinstance(reason, bytes) else str(reason)
        if most_bytes < _MOST_BYTES and text.startswith(_TOO_LARGE):
            return None
        raise CelError(f"error parsing regexp: {text}") from None
    finally:
        re2.purge()  # It would keep the last 128 patterns, too.


def pattern_error(pattern: str) -> str:
    """Returns the compile error of a regular expression, or "" if it is valid."""
    try:
        compiled(pattern)
    except CelError as error:
        return str(error)
    return ""


def search(text: str, pattern: str) -> bool:
    """Whether the pattern occurs anywhere."""
    return compiled(pattern).search(text) is not None
