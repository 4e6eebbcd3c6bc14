"""A TTL cache for responses from other servers."""

from hashlib import sha256
from typing import Generic, TypeVar

from component_base.clock import Clock

T = TypeVar("T")
MAX_CACHE_ENTRIES = 4096


class TtlCache(Generic[T]):
    """A cache with a TTL per entry, which evicts the oldest entries when it is full.

    Keys are stored as digests, since they can be long and contain tokens.
    """

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._entries: dict[bytes, tuple[T, float]] = {}

    def get(self, cache_key: object) -> T | None:
        entry = self._entries.get(_digest(cache_key))
        return entry[0] if entry is not None and self._clock.monotonic() < entry[1] else None

    def put(self, cache_key: object, value: T, ttl: float) -> None:
        if ttl <= 0:
            return
        digest = _digest(cache_key)
        if len(self._entries) >= MAX_CACHE_ENTRIES:
            del self._entries[next(iter(self._entries))]
        self._entries.pop(digest, None)
        self._entries[digest] = (value, self._clock.monotonic() + ttl)


def _digest(cache_key: object) -> bytes:
    return sha256(repr(cache_key).encode()).digest()
