"""The watch cache: all objects of one resource as JSON bytes with indexed fields, plus a window of recent changes.

Everything here runs on the event loop and never blocks: the reflector applies changes and requests read.
"""

import logging
from collections import deque
from collections.abc import Callable, Collection, Hashable, Iterable, Iterator, Sequence
from itertools import takewhile
from operator import attrgetter
from typing import Any

from msgspec import Struct
from sortedcontainers import SortedDict

from apimachinery import Obj, errors
from apimachinery.fields import quote
from apiserver.encryption.store import UNDECODABLE, UNREADABLE
from apiserver.storage import encoding
from apiserver.storage.encoding import CompressedObject, Fields, IndexedFields, Indexer, Labels
from kubeclient.etcd3 import KeyValue

log = logging.getLogger(__name__)

#: The watch history holds the changes of the last WINDOW_SECONDS, at most WINDOW_MAXIMUM. The last WINDOW_MINIMUM stay
#: longer, so that watches of quiet resources can resume, unless they exceed WINDOW_BYTES, or OLD_BYTES after
#: OLD_SECONDS.
WINDOW_MINIMUM = 100
WINDOW_MAXIMUM = 100_000
WINDOW_SECONDS = 75.0
WINDOW_BYTES = 256 * 1024
OLD_SECONDS = 300.0
OLD_BYTES = WINDOW_BYTES // 4
#: Above COMPRESS_ABOVE objects, unchanging entries are compressed, since every worker caches all of them. Up to
#: COMPRESSION_GROUP_SIZE neighbours share a dictionary. zlib's window is 32 KB, so larger objects would not benefit.
COMPRESS_ABOVE, COMPRESSION_GROUP_SIZE, MAX_COMPRESSIBLE_BYTES = 20_000, 32, 30_000

#: The error for a custom resource stored in a version that its CRD no longer has. It affects only that resource.
REMOVED_VERSION_ERROR = "request to convert CR from an invalid group/version: "
ADDED, MODIFIED, DELETED = "ADDED", "MODIFIED", "DELETED"
Projection = Callable[[Obj], Obj]


class CacheEntry(Struct, gc=False, eq=False):
    """One object at one revision. Immutable: a change makes a new entry.

    An entry has no reference cycles, so the garbage collector need not track it. With 50,000 tracked entries, each
    collection would stop the server for many milliseconds.
    """

    key: str
    payload: bytes | CompressedObject
    revision: int
    summary: IndexedFields
    lease: int = 0
    #: The stored bytes differ from these (an older version, say) until the next write.
    stale: bool = False
    _object: Obj | None = None
    _projected: bytes = b""

    @property
    def data(self) -> bytes:
        """The object as JSON, with its resourceVersion."""
        return self.payload if isinstance(self.payload, bytes) else self.payload.decompress()

    @property
    def namespace(self) -> str:
        return self.summary.namespace

    @property
    def name(self) -> str:
        return self.summary.name

    @property
    def labels(self) -> Labels:
        return self.summary.labels

    @property
    def fields(self) -> Fields:
        summary = self.summary
        return summary.fields if summary.read is None else summary.read(self.data)

    def field(self, name: str) -> str | None:
        """Returns the cached object's value for a field selector key such as `metadata.name`, or None if it has no such
        field.
        """
        if name == "metadata.name":
            return self.summary.name
        if name == "metadata.namespace":
            return self.summary.namespace
        return (self.summary.fields or self.fields).get(name)

    def index_value(self, kind: str, name: str) -> str | None:
        """Returns the value of a label or field (`kind` is "label" or "field") for indexing, or None if
        it is absent.
        """
        return self.summary.labels.get(name) if kind == "label" else self.field(name)

    def shared(self) -> Obj:
        """Returns the decoded object, and keeps it for other readers until the next periodic cleanup.

        Never mutate it.
        """
        if self._object is None:
            self._object = encoding.decode(self.data)
            _decoded.append(self)
        return self._object

    def peek(self) -> Obj:
        """Returns the decoded object without caching the result, for one-time scans of many objects.

        Never mutate it.
        """
        return self._object if self._object is not None else encoding.decode(self.data)

    def copy(self) -> Obj:
        return encoding.decode(self.data)

    def projected_json(self, projection: Projection) -> bytes:
        """Returns the JSON of the object as reduced by the function `projection`.

        The result is cached, since all nodes request it, so every call must pass the same `projection`.
        """
        self._projected = self._projected or encoding.with_revision(
            encoding.for_storage(projection(self.peek())), self.revision
        )
        return self._projected

    def with_revision(self, revision: int) -> "CacheEntry":
        """Returns a copy with the resourceVersion at which the object was deleted or stopped matching a selector."""
        return CacheEntry(self.key, encoding.replace_revision(self.data, revision), revision, self.summary)


#: The entries whose object was decoded since the last `drop_decoded_objects`.
_decoded: list[CacheEntry] = []


def drop_decoded_objects() -> None:
    """Frees the decoded objects that watch cache entries keep next to their JSON. Call it periodically.

    Otherwise every node to which a pod was ever bound, and every pod that counts for a quota, would stay decoded, at
    several times the memory of its JSON. Decoding an object again takes some microseconds.
    """
    for entry in _decoded:
        entry._object = None
    _decoded.clear()


class WatchCacheEvent(Struct, gc=False, eq=False):
    """The addition, modification or deletion of one object in the watch cache.

    For a deletion, `entry` is the object's last state with the revision of the deletion.
    """

    type: str
    entry: CacheEntry
    previous: CacheEntry | None
    revision: int
    received_at: float


#: Key, value, mod revision, lease.
Item = tuple[str, bytes, int, int]
Listener = Callable[[WatchCacheEvent], None]
#: ("label" or "field", its name, values, …): a selector demands one of these different values. A field has only one.
IndexHint = tuple[str, ...]
#: At this many indexes, additional labels are not indexed and their selectors scan all entries. Fields are always
#: indexed: a kind has few, and every kubelet selects by one.
MAX_INDEXES = 16


class SelectorIndex:
    """Indexes watch cache keys by the value of one label or field.

    It is built when a selector first uses that label or field.
    """

    __slots__ = ("_keys", "_kind", "_name")

    def __init__(self, kind: str, name: str, entries: Iterable[CacheEntry]) -> None:
        self._kind = kind
        self._name = name
        self._keys: dict[str, set[str]] = {}
        for entry in entries:
            self.move(entry.key, None, entry)

    def move(self, key: str, old: CacheEntry | None, new: CacheEntry | None) -> None:
        before = None if old is None else old.index_value(self._kind, self._name)
        value = None if new is None else new.index_value(self._kind, self._name)
        if value != before and value is not None:
            self._keys.setdefault(value, set()).add(key)
        if value != before and before is not None:
            self._keys[before].remove(key)
            if not self._keys[before]:
                del self._keys[before]

    def keys(self, value: str) -> Collection[str]:
        return self._keys.get(value, ())


def total_size(entries: Sequence[CacheEntry]) -> tuple[int, int]:
    payloads = [item.payload for item in entries]
    offsets = [item.index(b'"metadata"') if isinstance(item, bytes) else item.metadata_offset for item in payloads]
    return sum(map(len, payloads)), sum(offsets) - len(offsets)


def initializing_error(reason: str) -> errors.StatusError:
    return errors.StatusError(
        429, "TooManyRequests", f"storage is (re)initializing: {reason}", {"retryAfterSeconds": 1}
    )


class ResourceCache:
    """The watch cache of one resource. `prefix` is its etcd key prefix, with the slash; entries are keyed
    `[namespace/]name`.

    `prepare` transforms a stored value, for example to another version. If nothing changes, it must return the same
    object rather than a copy, because `CacheEntry.stale` is determined by identity.
    """

    def __init__(self, prefix: str, indexer: Indexer, prepare: Callable[[bytes], bytes] | None = None) -> None:
        self.prefix = prefix
        self._prepare = prepare
        self.indexer = indexer
        self.entries: SortedDict[str, CacheEntry] = SortedDict()
        self.changes: deque[WatchCacheEvent] = deque()
        self._window_bytes = 0
        #: All changes after this revision are still kept.
        self.oldest_revision = 0
        #: The changes before this revision may lack some that could not be read.
        self.readable_since = 0
        #: Nothing has changed here after this revision.
        self.revision = 0
        self.loaded = False
        #: Whether it has each change as soon as the reflector has.
        self.is_synchronous = True
        self._loaded_at = 0
        #: `compress_idle` has tried all entries up to the first revision, and will next try those up to the second.
        self._compression_range = 0, 0
        self._listeners: list[Listener] = []
        self._pending: list[tuple[str, bytes | None, int, int, float]] = []
        self.is_relisting = False
        self.reset_callbacks: list[Callable[[], None]] = []
        #: Results that readers have computed from the present state; cleared with each change.
        self.memo: dict[Hashable, Any] = {}
        self._indexes: dict[tuple[str, str], SelectorIndex] = {}
        self._own_writes: dict[str, CacheEntry] = {}
        #: Why the values of these keys cannot be decrypted. As long as there are any, lists and watches are rejected:
        #: readers would believe that these objects were deleted. What was known of them before stays in `entries`.
        self.unreadable: dict[str, str] = {}
        self._found_unreadable: dict[str, str] = {}

    def listen(self, listener: Listener) -> Callable[[], None]:
        """Calls `listener` for every change from now on; call the returned function to stop that."""
        self._listeners.append(listener)
        return lambda: self._listeners.remove(listener)

    def make_entry(self, key: str, value: bytes, revision: int, lease: int = 0, *, stale: bool = False) -> CacheEntry:
        """Builds a cache entry from a value in the cache's API version. Revision 0 means a dry run."""
        data = encoding.with_revision(value, revision) if revision else value
        return CacheEntry(key, data, revision, self.indexer.summary(value), lease, stale)

    def entry_for_write(self, key: str, value: bytes, revision: int, lease: int = 0) -> CacheEntry:
        """Returns the entry for a value that this apiserver just wrote, and keeps it so that `apply` need not decode
        it.

        The watch event may already have arrived before etcd's response.
        """
        existing: CacheEntry | None = self.entries.get(key)
        if existing is not None and existing.revision == revision:
            return existing
        entry = self.make_entry(key, value, revision, lease)
        if self.loaded and revision > max(self.revision, self._loaded_at):
            self._own_writes[key] = entry
        return entry

    # -- Called by the reflector

    def read(self, page: Iterable[Item]) -> Sequence[Item | CacheEntry]:
        """Decodes one page of a list from etcd into entries for `load`. Other tasks can run between pages."""
        entries = (entry for item in page if (entry := self._entry(*item)) is not None)
        # Compare the data, not only the revision: a restored etcd reuses revisions.
        return [known if (known := self.entries.get(item.key, item)).data == item.data else item for item in entries]

    def begin_relist(self) -> None:
        """Starts a relist: watch events are buffered from now on, and `load` replays them."""
        self.is_relisting = True
        self._pending.clear()

    def load(self, items: Iterable[Item | CacheEntry], revision: int, now: float, start_revision: int = 0) -> None:
        """Replaces the watch cache's contents with the `items` listed from etcd at `revision`; listeners get the
        differences.

        `start_revision`, if known, is an earlier revision since which the resource has not changed.
        """
        old, self.entries = self.entries, SortedDict()
        entries = (item if isinstance(item, CacheEntry) else self._entry(*item) for item in items)
        fresh = {entry.key: entry for entry in entries if entry is not None}
        self.unreadable = self._found_unreadable
        self._found_unreadable = {}
        fresh.update((key, old[key]) for key in self.unreadable if key in old)
        self.entries.update(fresh)
        self.memo.clear()
        self._own_writes.clear()
        self._indexes.clear()
        self.changes.clear()
        self._window_bytes = 0
        self.oldest_revision = self.revision = (
            start_revision or revision
        )  # not that of the newest entry: a deletion may have followed
        self._loaded_at = revision
        self._compression_range = (0, revision)
        self.loaded = True
        self.is_relisting = False
        for reset in list(self.reset_callbacks):
            reset()
        if self._listeners:
            self._notify_differences(old, fresh, revision, now)
        pending = self._pending
        self._pending = []
        for key, value, mod, lease, seen in pending:
            if mod > revision:
                ResourceCache.apply(self, key, value, mod, lease, seen)  # a subclass would queue it behind later ones

    def _notify_differences(
        self, old: dict[str, CacheEntry], fresh: dict[str, CacheEntry], revision: int, now: float
    ) -> None:
        for key, entry in fresh.items():
            previous = old.get(key)
            if previous is None or (previous is not entry and previous.data != entry.data):
                self._notify(WatchCacheEvent(MODIFIED if previous else ADDED, entry, previous, entry.revision, now))
        for key, previous in old.items():
            if key not in fresh:
                self._notify(WatchCacheEvent(DELETED, previous, previous, revision, now))

    def apply(self, key: str, value: bytes | None, revision: int, lease: int, now: float) -> None:
        """Applies one etcd watch event; `value` is None for a deletion."""
        if self.is_relisting or not self.loaded:
            self._pending.append((key, value, revision, lease, now))
        if revision <= self._loaded_at or not self.loaded:
            return
        previous: CacheEntry | None = self.entries.get(key)
        expected = self._own_writes.pop(key, None) if self._own_writes else None
        self.memo.clear()
        entry: CacheEntry | None = None
        if value is not None:
            wrote_it = expected is not None and expected.revision == revision and expected.lease == lease
            entry = expected if wrote_it else self._entry(key, value, revision, lease)
        if self.unreadable or self._found_unreadable:
            self.unreadable.pop(key, None)
            self.unreadable |= self._found_unreadable
            self._found_unreadable = {}
            self.readable_since = revision
        if key in self.unreadable:
            for reset in list(self.reset_callbacks):
                reset()
            return
        if entry is None:
            if previous is None:
                return
            del self.entries[key]
            change = WatchCacheEvent(DELETED, previous.with_revision(revision), previous, revision, now)
        else:
            self.entries[key] = entry
            change = WatchCacheEvent(MODIFIED if previous else ADDED, entry, previous, revision, now)
        for lookup in self._indexes.values():
            lookup.move(key, previous, entry)
        self.revision = revision
        self.changes.append(change)
        self._window_bytes += len(change.entry.payload)
        self.trim_history(now)
        self._notify(change)
        if previous is not None:
            previous._object = None  # the bytes take a tenth of its memory

    def _entry(self, key: str, value: bytes, revision: int, lease: int) -> CacheEntry | None:
        """Returns the entry for a stored value, or None after recording why it is unreadable.

        Lists then fail: controllers would take an object that is missing from a list for deleted.
        """
        try:
            prepared = value if self._prepare is None or value.startswith(UNREADABLE) else self._prepare(value)
            if prepared.startswith(UNREADABLE):
                reason = self._found_unreadable[key] = prepared.removeprefix(UNREADABLE).decode()
                log.error("unable to transform key %s%s: %s", self.prefix, key, reason)
                return None
            return self.make_entry(key, prepared, revision, lease, stale=prepared is not value)
        except Exception as error:  # noqa: BLE001 - stored data can fail to decode in any way
            reason = self._found_unreadable[key] = f"{UNDECODABLE}{error!r}"
            log.error("unable to transform key %s%s: %s", self.prefix, key, reason)
            return None

    def trim_history(self, now: float) -> None:
        """Drops old events from the history from which watches resume.

        Also called periodically while no events arrive.
        """
        changes = self.changes
        while changes and (
            len(changes) > WINDOW_MAXIMUM
            or (
                now - changes[0].received_at > WINDOW_SECONDS
                and (len(changes) > WINDOW_MINIMUM or self._window_bytes > WINDOW_BYTES)
            )
            or (now - changes[0].received_at > OLD_SECONDS and self._window_bytes > OLD_BYTES)
        ):
            oldest = changes.popleft()
            self._window_bytes -= len(oldest.entry.payload)
            self.oldest_revision = oldest.revision

    def compress_idle(self) -> Iterator[None]:
        """Compresses the cached objects that have not changed since the previous call.

        This generator yields at intervals so that the caller can let other tasks run.
        """
        after, until = self._compression_range
        self._compression_range = until if len(self.entries) > COMPRESS_ABOVE else after, max(until, self.revision)
        if self._compression_range[0] == after:
            return
        candidates = [item for item in dict.values(self.entries) if after < item.revision <= until]
        candidates.sort(key=attrgetter("key"))  # replicas have neighbouring names
        for start in range(0, len(candidates), COMPRESSION_GROUP_SIZE):
            dictionary = b""
            for entry in candidates[start : start + COMPRESSION_GROUP_SIZE]:
                if isinstance(data := entry.payload, bytes) and len(data) <= MAX_COMPRESSIBLE_BYTES:
                    entry.payload = encoding.compress(data, dictionary) if dictionary else data
                    dictionary = data if entry.payload is data else dictionary  # the first one of another workload
            yield

    def _notify(self, change: WatchCacheEvent) -> None:
        for listener in list(self._listeners):
            listener(change)

    async def to_cache_version(self, values: Sequence[bytes]) -> list[bytes]:
        """Converts values read from etcd to the API version that this watch cache holds."""
        return list(values) if self._prepare is None else [self._prepare(value) for value in values]

    async def entries_from_etcd(self, kvs: Sequence[KeyValue]) -> list[CacheEntry]:
        """Converts key-values read directly from etcd to entries. Raises StatusError 500 for an unreadable value."""
        entries = []
        for kv, value in zip(kvs, await self.to_cache_version([kv.value for kv in kvs]), strict=True):
            if value.startswith(UNREADABLE):
                raise errors.internal(value.removeprefix(UNREADABLE).decode())
            key = kv.key.decode().removeprefix(self.prefix)
            entries.append(self.make_entry(key, value, kv.mod_revision, kv.lease, stale=value is not kv.value))
        return entries

    # -- Called by requests

    def applied_revision(self, revision: int) -> int:
        """Returns the revision up to which this cache is complete, given that the reflector has delivered `revision`.

        Here the two are equal; a `ConvertedCache`, which waits for webhooks, can lag.
        """
        return revision

    async def wait_for_progress(self) -> None:
        """Waits until a lagging watch cache has applied more etcd events.

        This base class never lags and returns at once.
        """

    def get(self, namespace: str, name: str) -> CacheEntry | None:
        key = f"{namespace}/{name}" if namespace else name
        if key in self.unreadable:
            raise errors.internal(self.unreadable[key])
        return self.entries.get(key)

    def check_readable(self) -> None:
        """Raises StatusError 429 if any stored object of this resource cannot be decrypted or decoded, as upstream
        does.
        """
        if self.unreadable:
            raise initializing_error(self.read_error)

    @property
    def has_undecryptable(self) -> bool:
        """Whether any stored object of this resource cannot be decrypted with the current encryption configuration."""
        return any(not reason.startswith((REMOVED_VERSION_ERROR, UNDECODABLE)) for reason in self.unreadable.values())

    @property
    def read_error(self) -> str:
        """The error message for the first stored object of this resource that cannot be read, or "" if all are
        readable.
        """
        for key, reason in self.unreadable.items():
            return f"unable to transform key {quote(self.prefix + key)}: {reason}"
        return ""

    def iter_entries(self, namespace: str, after: str = "") -> Iterator[CacheEntry]:
        """Entries of a namespace ("" for all) in key order, starting after the key `after`."""
        self.check_readable()
        start = after or (f"{namespace}/" if namespace else None)
        end = f"{namespace}0" if namespace else None  # "0" follows "/"
        keys = self.entries.irange(start, end, inclusive=(not after, False)) if start else self.entries
        return map(self.entries.__getitem__, keys)

    def count(self, namespace: str, after: str = "") -> int:
        """Returns the number of entries that `iter_entries` would yield, without iterating over them."""
        end = self.entries.bisect_left(f"{namespace}0") if namespace else len(self.entries)
        return int(end - self.entries.bisect_right(after or (namespace and f"{namespace}/")))

    def list_entries(self, namespace: str) -> list[CacheEntry]:
        """All entries of a namespace ("" for all). The list is shared: do not change it."""
        entries: list[CacheEntry] | None = self.memo.get(("whole", namespace))
        if entries is None:
            entries = list(self.iter_entries(namespace))
            if entries:  # do not memoize empty results: clients can name any namespace
                self.memo["whole", namespace] = entries
        return entries

    def size(self, namespace: str) -> tuple[int, int]:
        """Returns the total bytes of a namespace's entries ("" for all), and the bytes taken by kind and apiVersion."""
        sizes: tuple[int, int] | None = self.memo.get(("size", namespace))
        if sizes is None:
            sizes = total_size(self.list_entries(namespace))
            if any(sizes):
                self.memo["size", namespace] = sizes
        return sizes

    def iter_indexed(self, namespace: str, after: str, hint: IndexHint) -> Iterator[CacheEntry]:
        """Iterates like `iter_entries`, but narrowed by a label or field index to the values in `hint`."""
        kind = hint[0]
        name = hint[1]
        values = set(hint[2:])
        if kind == "field" and name == "metadata.name":
            if not namespace and "/" in next(iter(self.entries), "/"):
                # Such requests are rare, and an index of names would be as large as the list.
                return (item for item in self.iter_entries("", after) if item.name in values)
            item = self.get(namespace, hint[2])
            return iter([item] if item is not None and item.key > after else [])
        self.check_readable()
        if kind == "label" and (kind, name) not in self._indexes and len(self._indexes) >= MAX_INDEXES:
            return self.iter_entries(namespace, after)
        prefix = f"{namespace}/" if namespace else ""
        key_sets = list(map(self.get_index(kind, name).keys, values))
        if 4 * sum(map(len, key_sets)) > self.count(namespace, after):  # such as `app=web` in each of many namespaces
            entries = self.iter_entries(namespace, after)  # some kinds decode their fields on each access
            return (e for e in entries if (e.key in key_sets[0] if kind == "field" else e.labels.get(name) in values))
        keys = [key for key_set in key_sets for key in key_set if key.startswith(prefix) and key > after]
        return map(self.entries.__getitem__, sorted(keys))

    def get_index(self, kind: str, name: str) -> SelectorIndex:
        """Returns the watch cache's index for the label or field `name`, building it on first use.

        `kind` is "label" or "field".
        """
        if (kind, name) not in self._indexes:
            self._indexes[kind, name] = SelectorIndex(kind, name, self.entries.values())
        return self._indexes[kind, name]

    def changes_since(self, revision: int) -> list[WatchCacheEvent] | None:
        """Returns the watch events after `revision`, oldest first, or None if the cache's history no longer reaches
        that far back.
        """
        if revision < self.oldest_revision:
            return None
        return list(takewhile(lambda change: change.revision > revision, reversed(self.changes)))[::-1]
