"""Serves lists from the watch cache or etcd: resourceVersion semantics, filtering and pagination."""

import base64
import heapq
import string
from collections.abc import Callable, Iterable, Sequence
from operator import attrgetter
from typing import Any, NamedTuple

import orjson
from msgspec import Struct

from apimachinery import errors
from apiserver.storage.reflector import Reflector, resource_version_too_large
from apiserver.storage.watch_cache import CacheEntry, IndexHint, ResourceCache, WatchCacheEvent, total_size
from component_base.rpc import Code, RpcError
from kubeclient.etcd3 import EtcdClient, prefix_end

EXACT, NOT_OLDER_THAN = "Exact", "NotOlderThan"
#: Each page rewinds the changes since its revision; this many block other requests for a few milliseconds.
MAX_REWIND_REVISIONS = 20_000
_COMPACTED = "The resourceVersion for the provided list is too old."
_EXPIRED = (
    "The provided continue parameter is too old to display a consistent list result. You can start a new list without "
    "the continue parameter, or use the continue token in this response to retrieve the remainder of the results. "
    "Continuing with the provided token results in an inconsistent list - objects that were created, modified, or "
    "deleted between the time the first chunk was returned and now may show up in the list."
)


class ContinueToken(NamedTuple):
    """A list's continue token. `revision` -1 means the latest, and is issued after a token has expired."""

    revision: int
    start: str

    def text(self) -> str:
        body = orjson.dumps({"v": "meta.k8s.io/v1", "rv": self.revision, "start": self.start})
        return base64.urlsafe_b64encode(body).rstrip(b"=").decode()


def parse_continue_token(text: str) -> ContinueToken:
    """Decodes a continue token. Raises StatusError 400 if it is invalid."""
    valid_length = len(text) - len(text.lstrip(f"{string.ascii_letters}{string.digits}-_"))
    if valid_length < len(text) or len(text) % 4 == 1:
        raise _invalid_token(f"illegal base64 data at input byte {min(valid_length, len(text) - 1)}")
    try:
        body = orjson.loads(base64.urlsafe_b64decode(text + "=" * (-len(text) % 4)))
        version, revision, start = body["v"], body["rv"], body["start"]
    except (ValueError, KeyError, TypeError):
        raise _invalid_token("malformed or not issued by this API") from None
    if version != "meta.k8s.io/v1":
        raise _invalid_token("server does not recognize this encoded version")
    if not isinstance(revision, int) or revision == 0:
        raise _invalid_token("incorrect encoded start resourceVersion")
    if not isinstance(start, str) or not start or ".." in start.split("/"):
        raise _invalid_token("the start key is not valid")
    return ContinueToken(revision, start)


def _invalid_token(reason: str) -> errors.StatusError:
    return errors.bad_request(f"invalid continue token: continue key is not valid: {reason}")


class ContinueTokenExpiredError(errors.StatusError):
    """The 410 error for an expired continue token. It carries a new token to list the rest at a newer revision."""

    def __init__(self, next_token: ContinueToken) -> None:
        super().__init__(410, "Expired", _EXPIRED)
        self._next_token = next_token

    def body(self) -> dict[str, Any]:
        return {**super().body(), "metadata": {"continue": self._next_token.text()}}


class ListQuery(Struct, frozen=True):
    namespace: str = ""
    limit: int = 0
    token: ContinueToken | None = None
    #: None asks for the newest revision, 0 for any.
    revision: int | None = None
    match: str = ""
    #: None matches everything.
    matches: Callable[[CacheEntry], bool] | None = None
    #: The values of which `matches` requires one, so that an index can find the candidates.
    hint: IndexHint | None = None
    #: Whether a name identifies a single object. In a list of all namespaces it does not.
    name_is_unique: bool = False


class ListPage(Struct, frozen=True):
    entries: list[CacheEntry]
    revision: int
    token: ContinueToken | None = None
    remaining: int | None = None
    known_size: tuple[int, int] | None = None

    @property
    def size(self) -> tuple[int, int]:
        """Returns the total JSON size in bytes of the page's objects, and how much of it their kind and apiVersion
        fields take.
        """
        return total_size(self.entries) if self.known_size is None else self.known_size


class Lister:
    def __init__(self, client: EtcdClient, reflector: Reflector) -> None:
        self._client = client
        self._reflector = reflector

    async def list(self, cache: ResourceCache, query: ListQuery) -> ListPage:
        after = ""
        revision = query.revision
        exact = revision if query.match == EXACT or (not query.match and query.limit) else None
        if query.token is not None:
            after = query.token.start.removesuffix("\0")
            if query.namespace and not after.startswith(f"{query.namespace}/"):
                after = f"{query.namespace}/{after}"
            revision = exact = query.token.revision if query.token.revision > 0 else None
        if not cache.loaded:  # it waits for a conversion webhook, maybe for objects that this list does not need
            await self._reflector.wait_for_revision(revision or 0)
            return await self._list_from_etcd(cache, query, after, exact or await self._reflector.wait_until_fresh())
        if exact:
            return await self._list_exact(cache, query, after, exact)
        if revision is None:
            await self._reflector.wait_until_fresh(cache)
        elif revision:
            await self._reflector.wait_for_revision(revision, cache)
        return page_from_cache(cache, query, after, cache.applied_revision(self._reflector.revision))

    async def _list_exact(self, cache: ResourceCache, query: ListQuery, after: str, revision: int) -> ListPage:
        """Reads this revision from the cache if that still has all changes since, otherwise from etcd.

        Raises StatusError 410 if etcd has compacted the revision, even if nothing has changed since: the response must
        not depend on what this server still remembers.
        """
        await self._reflector.wait_for_revision(revision, cache)
        if (
            is_recent := max(cache.oldest_revision, cache.readable_since, cache.revision - MAX_REWIND_REVISIONS)
            <= revision
        ):
            try:
                with self._reflector.metrics.timer("get", cache.prefix):
                    await self._client.range(cache.prefix.encode(), revision=revision, count_only=True)
            except RpcError as error:
                raise _revision_error(error, query, revision, self._reflector.revision) from None
        # it may have changed while we queried etcd
        if is_recent and (later := cache.changes_since(revision)) is not None:
            return page_from_cache(cache, query, after, revision, later)
        return await self._list_from_etcd(cache, query, after, revision)

    async def _list_from_etcd(self, cache: ResourceCache, query: ListQuery, after: str, revision: int) -> ListPage:
        """Reads a revision from etcd itself."""
        start, end = _key_range(cache.prefix, query, after)
        items: list[CacheEntry] = []
        page_size = max(query.limit, 500) if query.matches else (query.limit or 500)
        while True:
            try:
                with self._reflector.metrics.timer("list", cache.prefix):
                    result = await self._client.range(start, end, limit=page_size, revision=revision)
            except RpcError as error:
                raise _revision_error(error, query, revision, self._reflector.revision) from None
            for position, entry in enumerate(await cache.entries_from_etcd(result.kvs)):
                if query.matches is None or query.matches(entry):
                    items.append(entry)
                if query.limit and len(items) == query.limit and (position + 1 < len(result.kvs) or result.more):
                    remaining = None if query.matches else result.count - position - 1
                    return ListPage(items, revision, ContinueToken(revision, _next_start_key(query, entry)), remaining)
            if not result.more:
                return ListPage(items, revision)
            start = result.kvs[-1].key + b"\0"


def page_from_cache(
    cache: ResourceCache, query: ListQuery, after: str, revision: int, later: Sequence[WatchCacheEvent] = ()
) -> ListPage:
    """Returns one page of a list from the watch cache, starting after the key `after`.

    To serve an older `revision`, pass the changes since then as `later`, oldest first; the page shows the state before
    them (KEP-4988).
    """
    matches = query.matches
    namespace = query.namespace
    if matches is None and not query.limit and not after and not later:
        return ListPage(cache.list_entries(namespace), revision, known_size=cache.size(namespace))
    entries: Iterable[CacheEntry]
    entries = (
        cache.iter_entries(namespace, after) if query.hint is None else cache.iter_indexed(namespace, after, query.hint)
    )
    prefix = namespace and f"{namespace}/"
    by_key = attrgetter("key")
    previous_entries = {
        key: item.previous for item in reversed(later) if (key := item.entry.key) > after and key.startswith(prefix)
    }
    if previous_entries:
        restored = sorted([item for item in previous_entries.values() if item is not None], key=by_key)
        entries = heapq.merge((item for item in entries if item.key not in previous_entries), restored, key=by_key)
    if not query.limit:
        return ListPage([e for e in entries if matches is None or matches(e)], revision)
    items: list[CacheEntry] = []
    for entry in entries:
        if matches is not None and not matches(entry):
            continue
        if len(items) == query.limit:
            net_added = sum(
                (key in cache.entries) - (old is not None)
                for key, old in previous_entries.items()
                if key > items[-1].key
            )
            remaining = None if matches else cache.count(namespace, items[-1].key) - net_added
            return ListPage(items, revision, ContinueToken(revision, _next_start_key(query, items[-1])), remaining)
        items.append(entry)
    return ListPage(items, revision)


def _next_start_key(query: ListQuery, last: CacheEntry) -> str:
    """Tokens contain keys relative to the listed prefix, as upstream's do."""
    return f"{last.key.removeprefix(query.namespace + '/') if query.namespace else last.key}\0"


def _key_range(prefix: str, query: ListQuery, after: str) -> tuple[bytes, bytes]:
    """The keys to read: only one if the query names its object."""
    namespace = query.namespace
    if query.name_is_unique and query.hint is not None and query.hint[:2] == ("field", "metadata.name") and not after:
        key = f"{prefix}{namespace}/{query.hint[2]}" if namespace else f"{prefix}{query.hint[2]}"
        return key.encode(), f"{key}\0".encode()
    full_prefix = f"{prefix}{namespace}/" if namespace else prefix
    start = f"{prefix}{after}\0" if after else full_prefix
    return start.encode(), prefix_end(full_prefix.encode())


def _revision_error(error: RpcError, query: ListQuery, revision: int, current: int) -> Exception:
    """Converts etcd's error for a past revision to the API's."""
    if error.code is not Code.OUT_OF_RANGE:
        return error
    if "future" in error.message:
        return resource_version_too_large(revision, current)
    if query.token is None:
        return errors.expired(_COMPACTED)
    return ContinueTokenExpiredError(ContinueToken(-1, query.token.start))
