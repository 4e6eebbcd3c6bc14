"""The watch cache for one version of a custom resource that uses a conversion webhook.

A cache never blocks, but a webhook takes time, so the reflector's events are queued, converted in order and in batches,
and then applied. Requests for a specific revision wait for it in the reflector; others get the last applied revision
(`applied_revision`).
"""

import asyncio
import logging
from collections import deque
from collections.abc import Awaitable, Callable, Iterable, Sequence

from apiserver.storage.encoding import Indexer
from apiserver.storage.watch_cache import CacheEntry, Item, ResourceCache
from component_base.tasks import spawn

log = logging.getLogger(__name__)

Convert = Callable[[Sequence[bytes]], Awaitable[list[bytes]]]
DiscardCache = Callable[[ResourceCache], None]
Event = tuple[str, bytes | None, int, int, float]
Relist = tuple[list[Item], int, float, int]
#: Objects per call of the webhook.
BATCH_SIZE = 200


class ConvertedCache(ResourceCache):
    """A watch cache that passes stored values through the asynchronous `convert`, and calls `discard` if that fails.

    A failed cache is discarded: its watches end, and the reflector creates a new one on the next request.
    """

    def __init__(self, prefix: str, indexer: Indexer, convert: Convert, discard: DiscardCache) -> None:
        super().__init__(prefix, indexer)
        self.is_synchronous = False
        self._convert = convert
        self._discard = discard
        self._queue: deque[Event | Relist] = deque()
        self._failure: Exception | None = None
        self._progressed = asyncio.Event()

    async def to_cache_version(self, values: Sequence[bytes]) -> list[bytes]:
        return await self._convert(values)

    # -- Called by the reflector

    def read(self, page: Iterable[Item]) -> Sequence[Item | CacheEntry]:
        return list(page)

    def load(self, items: Iterable[Item | CacheEntry], revision: int, now: float, start_revision: int = 0) -> None:
        self._enqueue(([item for item in items if not isinstance(item, CacheEntry)], revision, now, start_revision))

    def apply(self, key: str, value: bytes | None, revision: int, lease: int, now: float) -> None:
        self._enqueue((key, value, revision, lease, now))

    def _enqueue(self, work: Event | Relist) -> None:
        self._queue.append(work)
        if len(self._queue) == 1 and self._failure is None:  # work stays in the queue until it is done
            spawn(self._drain(), f"convert {self.prefix}")

    async def _drain(self) -> None:
        try:
            while self._queue:
                first = self._queue[0]
                if len(first) == 4:
                    await self._load(*first)
                    self._queue.popleft()
                else:
                    await self._apply()
                self._progressed.set()
        except Exception as error:  # noqa: BLE001 - any error must reach the waiting requests
            log.warning("objects under %s cannot be converted: %s", self.prefix, error)
            self._failure = error
            self._queue.clear()
            for reset in list(self.reset_callbacks):
                reset()
            self._discard(self)
            self._progressed.set()

    async def _load(self, items: list[Item], revision: int, now: float, start_revision: int) -> None:
        converted: list[Item] = []
        for start in range(0, len(items), BATCH_SIZE):
            batch = items[start : start + BATCH_SIZE]
            values = await self._convert([value for _, value, _, _ in batch])
            converted += [(key, value, mod, lease) for (key, _, mod, lease), value in zip(batch, values, strict=True)]
        super().load(converted, revision, now, start_revision)

    async def _apply(self) -> None:
        """Converts and applies the events at the head of the queue."""
        batch: list[Event] = []
        for work in self._queue:
            if len(work) == 4 or len(batch) == BATCH_SIZE:
                break
            batch.append(work)
        values = iter(await self._convert([value for _, value, _, _, _ in batch if value is not None]))
        for key, value, revision, lease, now in batch:
            self._queue.popleft()
            super().apply(key, None if value is None else next(values), revision, lease, now)

    # -- Called by requests

    def applied_revision(self, revision: int) -> int:
        if self._failure is not None:
            return 0
        if not self._queue:
            return revision
        first = self._queue[0]
        return 0 if len(first) == 4 else min(revision, first[2] - 1)

    async def wait_for_progress(self) -> None:
        """Waits until this watch cache has converted and applied more queued etcd events.

        Raises the conversion webhook's error if conversion failed.
        """
        if self._failure is None and self._queue:
            self._progressed.clear()
            await self._progressed.wait()
        if self._failure is not None:
            raise self._failure
