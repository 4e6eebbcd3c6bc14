"""The feed reads everything again from a store that was restored."""

import asyncio
from unittest.mock import AsyncMock, Mock

from apiserver.storage.reflector import Reflector
from component_base.clock import SystemClock
from kinds.resources import require
from kubeclient.etcd3 import KeyValue, RangeResult

LOST = b'{"kind":"ConfigMap","apiVersion":"v1","metadata":{"name":"lost","namespace":"a"}}'


async def test_no_list_has_the_restored_objects_and_the_later_revision() -> None:
    """A watch from that revision would silently skip all changes until the datastore has reached it again."""
    later, restored = (
        RangeResult([KeyValue(b"/registry/configmaps/a/lost", LOST, 50)], 1, False, 50),
        RangeResult([], 0, False, 5),
    )
    feed = Reflector(Mock(range=AsyncMock(side_effect=[later, restored])), SystemClock())
    maps = feed.cache(require("v1", "configmaps"))
    feed.cache(require("v1", "pods"))
    feed.ready.set()
    await feed._load()
    seen, loading = set(), asyncio.ensure_future(feed._load())
    while not loading.done():
        seen.add((len(maps.entries), feed.revision))
        await asyncio.sleep(0)
    assert seen | {(len(maps.entries), feed.revision)} == {(1, 50), (0, 5)}
