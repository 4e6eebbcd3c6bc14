"""Which revision was the newest at which time."""

from __future__ import annotations

import itertools
from collections.abc import AsyncIterator
from types import SimpleNamespace
from typing import Any, cast

import orjson
import pytest

from apimachinery import timestamps
from apiserver.storage import compactor
from kubeclient.etcd3 import EtcdClient, KeyValue

pytestmark = pytest.mark.slow
WRITES = 100_000


class Store:
    """Has a history of many renewals of a Lease."""

    async def get(self, key: bytes) -> None: ...

    async def range(self, *_: Any, **options: Any) -> Any:
        return SimpleNamespace(kvs=[SimpleNamespace(mod_revision=WRITES)], revision=WRITES + 5)

    async def watch(self, *_: Any) -> AsyncIterator[Any]:
        for first in range(1, WRITES + 1, 1000):
            events = []
            for revision in range(first, first + 1000):
                value = orjson.dumps({"spec": {"renewTime": timestamps.format(10.0 * revision)}})
                events.append(KeyValue(compactor.TRUSTED[0], value, revision))
            yield events


async def test_a_long_history_is_thinned_out_evenly_up_to_now() -> None:
    revisions = await compactor.revision_timeline(cast(EtcdClient, Store()), 10.0 * WRITES + 1)
    assert len(revisions) <= compactor.MAX_TIMELINE_POINTS + 1
    assert revisions[-1] == (10.0 * WRITES + 1, WRITES + 5)
    gaps = {later - earlier for (_, earlier), (_, later) in itertools.pairwise(revisions[:-1])}
    assert len(gaps) == 1
    assert revisions[0][1] <= max(gaps) < 200
    assert WRITES - revisions[-2][1] <= max(gaps)
