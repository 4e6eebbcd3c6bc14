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
        self._known: dict[bytes, tuple[T, float]] = {}

    def get(self, question: object) -> T | None:
        entry = self._known.get(_digest(question))
        return entry[0] if entry is not None and self._clock.monotonic() < entry[1] else None

    def put(self, question: object, answer: T, seconds: float) -> None:
        if seconds <= 0:
            return
        key = _digest(question)
        if len(self._known) >= MAX_CACHE_ENTRIES:
            del self._known[next(iter(self._known))]
        self._known.pop(key, None)
        self._known[key] = (answer, self._clock.monotonic() + seconds)


def _digest(question: object) -> bytes:
    return sha256(repr(question).encode()).digest()
