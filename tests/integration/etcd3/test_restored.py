"""An apiserver's feed on a store that is put back to an earlier state."""

from __future__ import annotations

import asyncio
import shutil
from contextlib import aclosing
from pathlib import Path

import pytest

from apiserver.storage import encoding
from apiserver.storage.reflector import Reflector
from component_base.clock import SystemClock
from component_base.rpc import RpcError
from kinds.resources import require
from kubeclient.etcd3 import EtcdClient
from tests.integration.etcd3.etcd_process import OURS, EtcdProcess
from tests.integration.etcd3.test_client import serving
from tests.support.waiting import SECONDS, until

MAPS = require("v1", "configmaps")


async def put(client: EtcdClient, name: str) -> int:
    created = {"kind": "ConfigMap", "apiVersion": "v1", "metadata": {"name": name, "namespace": "x"}}
    return await client.put(MAPS.key("x", name).encode(), encoding.for_storage(created))


@pytest.mark.slow
async def test_idle_reflector_detects_rollback_after_catch_up(tmp_path: Path) -> None:
    process, data, copy = EtcdProcess(tmp_path, OURS), tmp_path / "data", tmp_path / "copy"
    async with EtcdClient([process.endpoint]) as client:
        feed = Reflector(client, SystemClock())
        cache, running = feed.cache(MAPS), None
        try:
            process.start()
            await serving(client)
            await put(client, "unseen")
            await put(client, "later")
            process.stop()
            data.rename(copy)
            process.start()
            await serving(client)
            lost = await put(client, "lost")
            await client.compact(lost)  # the newest revision can still be watched
            running = asyncio.ensure_future(feed.run())
            await feed.ready.wait()
            async with aclosing(client.watch(b"\0", b"\0", lost)) as behind_the_feeds:
                await anext(behind_the_feeds)
            await client.revision()
            process.stop()
            shutil.rmtree(data)
            copy.rename(data)
            process.start()
            await until(lambda: feed.revision > lost)
            assert list(cache.entries) == ["x/later", "x/unseen"]
        finally:
            if running is not None:
                running.cancel()
            process.stop()


async def test_watch_detects_rollback_before_first_stream(tmp_path: Path) -> None:
    process = EtcdProcess(tmp_path, OURS)
    async with EtcdClient([process.endpoint]) as client, asyncio.timeout(SECONDS):
        try:
            process.start()
            await serving(client)
            with pytest.raises(RpcError, match="no longer has revision 9"):
                await anext(client.watch(b"/b", start_revision=10))
        finally:
            process.stop()
