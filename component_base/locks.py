"""A lock for each name, for work that may run once at a time for each image, blob or volume."""

import asyncio
from collections.abc import Hashable
from weakref import WeakValueDictionary


class KeyedLocks:
    """One asyncio lock per key: `async with locks.for_key(name): …`."""

    def __init__(self) -> None:
        #: A lock exists as long as somebody holds it or waits for it.
        self._locks: WeakValueDictionary[Hashable, asyncio.Lock] = WeakValueDictionary()

    def for_key(self, name: Hashable) -> asyncio.Lock:
        return self._locks.setdefault(name, asyncio.Lock())
