"""Caches results for texts that clients choose, except for long ones: thousands of those would fill the memory."""

from collections.abc import Callable
from functools import lru_cache, wraps
from typing import ParamSpec, TypeVar

from component_base.free_memory import clear_when_idle

P = ParamSpec("P")
Result = TypeVar("Result")

#: The maximum total length of the arguments. Names have at most 253 characters, qualified names 317.
MAX_CACHED_LENGTH = 512


def cached_if_short(
    max_entries: int, max_length: int = MAX_CACHED_LENGTH
) -> Callable[[Callable[P, Result]], Callable[P, Result]]:
    """Like functools.lru_cache, but bypassed for long input. Positional arguments must be strings."""

    def decorate(function: Callable[P, Result]) -> Callable[P, Result]:
        cached = lru_cache(maxsize=max_entries)(function)
        clear_when_idle(cached.cache_clear)

        @wraps(function)
        def wrapper(*texts: P.args, **kwargs: P.kwargs) -> Result:
            if sum(map(len, texts)) > max_length:  # type: ignore[arg-type]
                return function(*texts, **kwargs)
            return cached(*texts, **kwargs)  # type: ignore[arg-type]

        return wrapper

    return decorate
