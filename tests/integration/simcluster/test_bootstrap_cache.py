"""A cluster that begins with kept objects has the same ones as a cluster that has created them."""

from __future__ import annotations

import asyncio
import json
from pathlib import Path
from typing import Any

import pytest

from apimachinery import timestamps
from simcluster import bootstrap_cache as keeping
from simcluster.bootstrap_cache import BootstrapCache
from simcluster.clock import ClusterClock
from simcluster.control_plane import ControlPlane
from simcluster.memory_transport import ForkableEventLoop
from simcluster.store import STORE

pytestmark = pytest.mark.slow


def start(directory: Path, later: float, kept: BootstrapCache | None) -> tuple[ControlPlane, dict[bytes, bytes]]:
    """A new control plane, and its store's content."""
    loop = ForkableEventLoop()
    clock = ClusterClock(loop)
    clock.shift(later)
    plane = ControlPlane(directory, clock, kept)

    async def run() -> BootstrapCache:
        await plane.start()
        return await keeping.capture(f"http://{STORE}:2379", clock)

    _, _, objects = loop.run_until_complete(run())
    for task in asyncio.all_tasks(loop):
        task.cancel()
    loop.run_until_complete(asyncio.sleep(0))
    return plane, dict(objects)


def plain(value: bytes) -> dict[str, Any]:
    """What the object says, without who wrote it and when."""
    obj = json.loads(value)
    names = {key: obj.get("metadata", {}).get(key) for key in ("name", "labels", "annotations")}
    return {**obj, "metadata": names, "status": None}


def test_later_starts_have_the_objects_of_the_first(tmp_path: Path) -> None:
    first, _ = start(tmp_path, 0, None)
    assert first.cache is not None
    cached = dict(first.cache[2])
    assert len(cached) > 150
    assert json.loads(cached[b"/registry/servicecidrs/kubernetes"])["metadata"]["finalizers"], (
        "its controller is content"
    )
    later, content = start(tmp_path, 86400 * 1000, first.cache)
    assert later.cache is first.cache, "nothing was created again"
    assert {key: plain(content[key]) for key in cached} == {key: plain(value) for key, value in cached.items()}
    day = timestamps.format(later.clock.now())[:10].encode()
    assert all(day in value for value in map(content.get, cached) if value and b"creationTimestamp" in value), (
        "they are as young as the cluster"
    )
