"""Caches the protobuf form of objects that are listed repeatedly.

client-go accepts JSON, which is how objects are stored, but decodes protobuf several times faster. Encoding an object
costs the server more than it saves one client, so it pays only for objects that are listed again without a change.
"""

from collections import OrderedDict
from collections.abc import Callable, Sequence

from apiserver.storage.watch_cache import CacheEntry
from component_base.free_memory import clear_when_idle

MAX_BYTES = 32 << 20
#: Smaller lists gain too little.
MIN_LIST_BYTES = 64 << 10
#: A list with a larger share of new or changed objects stays JSON.
MAX_NEW_FRACTION = 0.1
_OVERHEAD_BYTES = 500


def _cost(entry: CacheEntry) -> int:
    """Returns the bytes reserved for an object: its message, and its JSON, which the cache may be the last to hold."""
    return 2 * len(entry.payload) + _OVERHEAD_BYTES


class ProtobufCache:
    """An LRU cache of the protobuf encodings of objects that are listed repeatedly.

    It is keyed by the identity of immutable watch cache entries, so it needs no invalidation.
    """

    def __init__(self, max_bytes: int = MAX_BYTES) -> None:
        self._max_bytes = max_bytes
        self._size = 0
        #: Keyed by API version and entry. None: listed, but not encoded yet.
        self._messages: OrderedDict[tuple[str, CacheEntry], bytes | None] = OrderedDict()
        clear_when_idle(self.clear)

    def clear(self) -> None:
        self._messages.clear()
        self._size = 0

    def admit(self, api_version: str, entries: Sequence[CacheEntry]) -> bool:
        """Records that these objects are listed, and returns whether to send them as protobuf."""
        if not MIN_LIST_BYTES <= sum(map(_cost, entries)) <= self._max_bytes:
            return False
        new = 0
        for entry in entries:
            key = api_version, entry
            if key in self._messages:
                self._messages.move_to_end(key)
            else:
                self._messages[key] = None
                self._size += _cost(entry)
                new += 1
        while self._size > self._max_bytes:
            (_, oldest), _ = self._messages.popitem(last=False)
            self._size -= _cost(oldest)
        return new <= MAX_NEW_FRACTION * len(entries)

    def message(self, api_version: str, entry: CacheEntry, encode: Callable[[CacheEntry], bytes]) -> bytes:
        """Returns an object's protobuf encoding, computed by `encode`.

        It is cached if `admit` has recorded the object.
        """
        key = api_version, entry
        if (message := self._messages.get(key)) is None:
            message = encode(entry)
            if key in self._messages and len(message) <= len(entry.payload):
                self._messages[key] = message
        return message
