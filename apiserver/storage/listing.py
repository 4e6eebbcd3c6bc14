"""Lists: the revision to answer from, the entries that belong to it, and the start of the next page."""

import base64
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, NamedTuple

import orjson

from apimachinery import errors
from apiserver.storage.cache import CacheEntry, Hint, ResourceCache, total
from apiserver.storage.feed import Feed, too_large
from component_base.rpc import Code, RpcError
from kubeclient.etcd3 import EtcdClient, prefix_end

EXACT, NOT_OLDER_THAN = "Exact", "NotOlderThan"
_COMPACTED = "The resourceVersion for the provided list is too old."
_EXPIRED = (
    "The provided continue parameter is too old to display a consistent list result. You can start a new list without "
    "the continue parameter, or use the continue token in this response to retrieve the remainder of the results. "
    "Continuing with the provided token results in an inconsistent list - objects that were created, modified, or "
    "deleted between the time the first chunk was returned and now may show up in the list."
)


class Token(NamedTuple):
    """`revision` -1 means the newest one: a client continues with it after its token has expired."""

    revision: int
    start: str

    def text(self) -> str:
        body = orjson.dumps({"v": "meta.k8s.io/v1", "rv": self.revision, "start": self.start})
        return base64.urlsafe_b64encode(body).rstrip(b"=").decode()


def parse_token(text: str) -> Token:
    """Raises StatusError 400."""
    try:
        body = orjson.loads(base64.b64decode(text + "=" * (-len(text) % 4), b"-_", validate=True))
        version, revision, start = body["v"], body["rv"], body["start"]
        is_ours = version == "meta.k8s.io/v1" and isinstance(revision, int) and revision != 0
        if is_ours and isinstance(start, str) and start and ".." not in start.split("/"):
            return Token(revision, start)
    except (ValueError, KeyError, TypeError):
        pass
    raise errors.bad_request("invalid continue token: it is none that a list has given")


class TokenExpired(errors.StatusError):
    """Contains a new token, with which the client can read the rest, though at a newer revision."""

    def __init__(self, onward: Token) -> None:
        super().__init__(410, "Expired", _EXPIRED)
        self._onward = onward

    def body(self) -> dict[str, Any]:
        return {**super().body(), "metadata": {"continue": self._onward.text()}}


@dataclass(frozen=True, slots=True)
class ListQuery:
    namespace: str = ""
    limit: int = 0
    token: Token | None = None
    #: None asks for the newest revision, 0 for any.
    revision: int | None = None
    match: str = ""
    #: None matches everything.
    matches: Callable[[CacheEntry], bool] | None = None
    #: An exact value that `matches` demands, so that an index can find the candidates.
    hint: Hint | None = None
    #: Whether a name identifies a single object. In a list of all namespaces it does not.
    is_of_one: bool = False


@dataclass(frozen=True, slots=True)
class Page:
    entries: list[CacheEntry]
    revision: int
    token: Token | None = None
    remaining: int | None = None
    known_size: tuple[int, int] | None = None

    @property
    def size(self) -> tuple[int, int]:
        """The total bytes of all entries, and how many of them say kinds and versions."""
        return total(self.entries) if self.known_size is None else self.known_size


class Lister:
    def __init__(self, client: EtcdClient, feed: Feed) -> None:
        self._client = client
        self._feed = feed

    async def list(self, cache: ResourceCache, query: ListQuery) -> Page:
        after, revision = "", query.revision
        exact = revision if query.match == EXACT or (not query.match and query.limit) else None
        if query.token is not None:
            after = query.token.start.removesuffix("\0")
            if query.namespace and not after.startswith(f"{query.namespace}/"):
                after = f"{query.namespace}/{after}"
            revision = exact = query.token.revision if query.token.revision > 0 else None
        if not cache.loaded:  # it waits for a conversion webhook, maybe for objects that this list does not need
            await self._feed.reached(revision or 0)
            return await self._stored(cache, query, after, exact or await self._feed.fresh())
        if exact:
            return await self._exact(cache, query, after, exact)
        if revision is None:
            await self._feed.fresh(cache)
        elif revision:
            await self._feed.reached(revision, cache)
        return page(cache, query, after, cache.at(self._feed.revision))

    async def _exact(self, cache: ResourceCache, query: ListQuery, after: str, revision: int) -> Page:
        """Reads this revision from the cache if that still shows it, otherwise from the store.

        Raises StatusError 410 if the store has compacted the revision, even if nothing has changed since: the answer
        must not depend on what this server still remembers.
        """
        await self._feed.reached(revision, cache)
        if cache.revision <= revision:
            try:
                with self._feed.times.of("get", cache.prefix):
                    await self._client.range(cache.prefix.encode(), revision=revision, count_only=True)
            except RpcError as error:
                raise _past(error, query, revision, self._feed.revision) from None
        if cache.revision <= revision:  # it may have changed while we asked the store
            return page(cache, query, after, revision)
        return await self._stored(cache, query, after, revision)

    async def _stored(self, cache: ResourceCache, query: ListQuery, after: str, revision: int) -> Page:
        """Reads a revision from the store itself."""
        start, end = _bounds(cache.prefix, query, after)
        found: list[CacheEntry] = []
        step = max(query.limit, 500) if query.matches else (query.limit or 500)
        while True:
            try:
                with self._feed.times.of("list", cache.prefix):
                    result = await self._client.range(start, end, limit=step, revision=revision)
            except RpcError as error:
                raise _past(error, query, revision, self._feed.revision) from None
            for position, entry in enumerate(await cache.read_from(result.kvs)):
                if query.matches is None or query.matches(entry):
                    found.append(entry)
                if query.limit and len(found) == query.limit and (position + 1 < len(result.kvs) or result.more):
                    left = None if query.matches else result.count - position - 1
                    return Page(found, revision, Token(revision, _start(query, entry)), left)
            if not result.more:
                return Page(found, revision)
            start = result.kvs[-1].key + b"\0"


def page(cache: ResourceCache, query: ListQuery, after: str, revision: int) -> Page:
    """Reads the present state from the cache."""
    matches = query.matches
    if matches is None and not query.limit and not after:
        return Page(cache.whole(query.namespace), revision, known_size=cache.size(query.namespace))
    if query.hint is not None:
        entries = cache.hinted(query.namespace, after, query.hint)
    else:
        entries = cache.within(query.namespace, after)
    if not query.limit:
        return Page([e for e in entries if matches is None or matches(e)], revision)
    found: list[CacheEntry] = []
    for entry in entries:
        if matches is not None and not matches(entry):
            continue
        if len(found) == query.limit:
            rest = None if matches else cache.count(query.namespace, found[-1].key)
            return Page(found, revision, Token(revision, _start(query, found[-1])), rest)
        found.append(entry)
    return Page(found, revision)


def _start(query: ListQuery, last: CacheEntry) -> str:
    """Tokens contain keys relative to the listed prefix, as upstream's do."""
    return f"{last.key.removeprefix(query.namespace + '/') if query.namespace else last.key}\0"


def _bounds(prefix: str, query: ListQuery, after: str) -> tuple[bytes, bytes]:
    """The keys to read: only one if the query names its object."""
    namespace = query.namespace
    if query.is_of_one and query.hint is not None and query.hint[:2] == ("field", "metadata.name") and not after:
        key = f"{prefix}{namespace}/{query.hint[2]}" if namespace else f"{prefix}{query.hint[2]}"
        return key.encode(), f"{key}\0".encode()
    whole = f"{prefix}{namespace}/" if namespace else prefix
    start = f"{prefix}{after}\0" if after else whole
    return start.encode(), prefix_end(whole.encode())


def _past(error: RpcError, query: ListQuery, revision: int, current: int) -> Exception:
    """Converts the store's error for a past revision to the API's."""
    if error.code is not Code.OUT_OF_RANGE:
        return error
    if "future" in error.message:
        return too_large(revision, current)
    if query.token is None:
        return errors.expired(_COMPACTED)
    return TokenExpired(Token(-1, query.token.start))
