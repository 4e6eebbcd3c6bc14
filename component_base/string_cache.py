"""Caches results for texts that clients choose, except for long ones: thousands of those would fill the memory."""

from collections.abc import Callable
from functools import lru_cache, wraps
from typing import ParamSpec, TypeVar

from component_base.free_memory import empty_at_rest

P = ParamSpec("P")
Result = TypeVar("Result")

#: The maximum total length of the arguments. Names have at most 253 characters, qualified names 317.
LONGEST = 512


def cached_if_short(most: int, longest: int = LONGEST) -> Callable[[Callable[P, Result]], Callable[P, Result]]:
    """Like functools.lru_cache, but bypassed for long input. Positional arguments must be strings."""

    def decorate(function: Callable[P, Result]) -> Callable[P, Result]:
        kept = lru_cache(maxsize=most)(function)
        empty_at_rest(kept.cache_clear)

        @wraps(function)
        def chosen(*texts: P.args, **named: P.kwargs) -> Result:
            if sum(map(len, texts)) > longest:  # type: ignore[arg-type]
                return function(*texts, **named)
            return kept(*texts, **named)  # type: ignore[arg-type]

        return chosen

    return decorate
