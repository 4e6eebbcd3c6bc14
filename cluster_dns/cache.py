"""Two bounded caches: upstream answers until their TTL expires, and encoded local responses until the data changes."""

from collections import OrderedDict
from collections.abc import Hashable

from msgspec.structs import replace

from cluster_dns.records import ANY, NXDOMAIN, SOA, TC, Answer, Record

ANSWER_CACHE_BYTES = 4 << 20
PACKET_CACHE_BYTES = 1 << 20
#: How long an upstream's SERVFAIL or REFUSED is cached: the minimum of RFC 9520.
ERROR_TTL_SECONDS = 1
#: Estimated memory for the Python objects of a cache entry (with its key), a record and a packet.
_ENTRY_BYTES, _RECORD_BYTES, _PACKET_BYTES = 900, 250, 200


def limit_ttls(answer: Answer, max_ttl: int) -> Answer:
    """Caps all TTLs. That of an SOA in the authority section is also capped by its MINIMUM field (RFC 2308, 5)."""

    def limited(record: Record, is_authority: bool = False) -> Record:
        minimum = int.from_bytes(record.data[-4:]) if is_authority and record.type == SOA else max_ttl
        return replace(record, ttl=min(record.ttl, max_ttl, minimum))

    return replace(
        answer,
        records=tuple(map(limited, answer.records)),
        authority=tuple(limited(record, is_authority=True) for record in answer.authority),
        additional=tuple(map(limited, answer.additional)),
    )


def cache_ttl(answer: Answer, record_type: int) -> int:
    """Returns for how many seconds the answer to a query for `record_type` may be cached; 0 if not at all."""
    if answer.flags & TC:
        return 0
    if answer.is_error:
        return ERROR_TTL_SECONDS
    is_negative = answer.rcode == NXDOMAIN or not any(record_type in (record.type, ANY) for record in answer.records)
    if is_negative and not any(record.type == SOA for record in answer.authority):
        return 0  # RFC 2308, 5
    return min(record.ttl for section in answer.sections for record in section)


class AnswerCache:
    """An LRU cache of whole answers. `now` is monotonic time in seconds.

    A record is only ever returned for the question that it arrived with, so a response cannot poison other names.
    """

    def __init__(self, max_bytes: int = ANSWER_CACHE_BYTES) -> None:
        self._free_bytes = max_bytes
        #: The answer, when it was stored, and its TTL.
        self._entries: OrderedDict[Hashable, tuple[Answer, float, int]] = OrderedDict()

    def get(self, key: Hashable, now: float) -> Answer | None:
        """Returns an unexpired answer, with its age subtracted from the TTLs."""
        if (entry := self._entries.get(key)) is None:
            return None
        answer, stored_at, ttl = entry
        age = int(now - stored_at)
        if age >= ttl:
            self._remove(key)
            return None
        self._entries.move_to_end(key)
        sections = [tuple([replace(record, ttl=record.ttl - age) for record in section]) for section in answer.sections]
        return Answer(answer.rcode, answer.flags, *sections)

    def put(self, key: Hashable, answer: Answer, ttl: int, now: float) -> None:
        if key in self._entries:
            self._remove(key)
        if ttl:
            self._entries[key] = answer, now, ttl
            self._free_bytes -= _size(answer)
        while self._free_bytes < 0:
            self._remove(next(iter(self._entries)))

    def _remove(self, key: Hashable) -> None:
        self._free_bytes += _size(self._entries.pop(key)[0])


def _size(answer: Answer) -> int:
    return _ENTRY_BYTES + sum(
        _RECORD_BYTES + len(record.name) + len(record.data) + len(record.target or "")
        for section in answer.sections
        for record in section
    )


class PacketCache:
    """Maps a UDP query to its response and rcode. Both messages are stored without their ID.

    The key is the whole query, so case, flags and EDNS always match. A full cache is emptied: a miss costs only a
    lookup in memory, and a hit needs no bookkeeping.
    """

    def __init__(self, max_bytes: int = PACKET_CACHE_BYTES) -> None:
        self._max_bytes = max_bytes
        self._used_bytes = 0
        self._entries: dict[bytes, tuple[bytes, int]] = {}
        self.get = self._entries.get

    def put(self, query: bytes, response: bytes, rcode: int) -> None:
        if self._used_bytes >= self._max_bytes:
            self.clear()
        self._used_bytes += _PACKET_BYTES + len(query) + len(response)
        self._entries[query] = response, rcode

    def clear(self) -> None:
        self._entries.clear()
        self._used_bytes = 0
