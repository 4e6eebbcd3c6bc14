"""Regular expressions from users, run by RE2, which takes time linear in the text for every pattern.

Python's own `re` backtracks: one pattern in a policy could block the apiserver (docs/decisions/0011-cel.md).
"""

from collections.abc import Mapping
from functools import lru_cache
from typing import Any

from apimachinery.cel.errors import CelError
from apimachinery.cel.go_regexp import to_re2
from component_base.free_memory import clear_when_idle

#: Memory limits per pattern, mostly for states cached during a search. Few patterns need the larger limit. Each of the
#: two caches takes at most 64 MB.
_DEFAULT_BYTES, _MAX_BYTES = 256 << 10, 8 << 20
_CACHE_BYTES = 64 << 20
#: RE2 needs seconds to reject much longer patterns.
_MAX_PATTERN_LENGTH = 16 << 10
_TOO_LARGE = "pattern too large"
#: RE2's error messages -> those of Go's regexp.
_GO_MESSAGES = {
    "invalid perl operator": "invalid or unsupported Perl syntax",
    "missing ]": "missing closing ]",
    "missing )": "missing closing )",
    "unexpected )": "unexpected )",
    "trailing \\": "trailing backslash at end of expression",
    "no argument for repetition operator": "missing argument to repetition operator",
    "bad repetition operator": "invalid nested repetition operator",
    "invalid repetition size": "invalid repeat count",
    "invalid UTF-8": "invalid UTF-8",
    "invalid named capture group": "invalid named capture",
}


def compile_regex(pattern: str) -> Any:
    """Compiles a regular expression with RE2, with caching. Raises CelError."""
    if len(pattern) > _MAX_PATTERN_LENGTH:
        raise CelError("error parsing regexp: expression too large")
    small = _compile_small(pattern)
    return _compile_large(pattern) if small is None else small


@lru_cache(maxsize=_CACHE_BYTES // _DEFAULT_BYTES)
def _compile_small(pattern: str) -> Any:
    """None if the pattern needs more memory."""
    return _compile(pattern, _DEFAULT_BYTES)


@lru_cache(maxsize=_CACHE_BYTES // _MAX_BYTES)
def _compile_large(pattern: str) -> Any:
    return _compile(pattern, _MAX_BYTES)


clear_when_idle(_compile_small.cache_clear)
clear_when_idle(_compile_large.cache_clear)


def _compile(pattern: str, max_bytes: int) -> Any:
    import re2

    options = re2.Options()
    options.log_errors = False
    options.max_mem = max_bytes
    translated, originals = to_re2(pattern)
    try:
        return re2.compile(translated, options=options)
    except re2.error as error:
        text = _go_message(error, originals)
        if max_bytes < _MAX_BYTES and text.startswith(_TOO_LARGE):
            return None
        raise CelError(f"error parsing regexp: {text}") from None
    finally:
        re2.purge()  # It would keep the last 128 patterns, too.


def pattern_error(pattern: str) -> str:
    """Returns the compile error of a regular expression, or "" if it is valid."""
    try:
        compile_regex(pattern)
    except CelError as error:
        return str(error)
    return ""


def search(text: str, pattern: str) -> bool:
    """Whether the pattern occurs anywhere."""
    return compile_regex(pattern).search(text) is not None


def _go_message(error: Exception, originals: Mapping[str, str]) -> str:
    reason = error.args[0] if error.args else ""
    text = reason.decode(errors="replace") if isinstance(reason, bytes) else str(reason)
    kind, _, fragment = text.partition(": ")
    if kind == "invalid repetition size":
        fragment = fragment.removesuffix("?")
    for changed, original in originals.items():
        fragment = fragment.replace(changed, original)
    return f"{_GO_MESSAGES.get(kind, kind)}: `{fragment}`"
