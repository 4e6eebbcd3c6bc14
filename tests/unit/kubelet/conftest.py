"""A running kubelet, and a CSI driver for the tests of its volumes."""

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from kubelet.volumes import mounts
from tests.unit.kubelet import csi_harness
from tests.unit.kubelet.harness import KubeletHarness


@pytest.fixture
async def make(tmp_path: Path) -> AsyncIterator[csi_harness.Make]:
    created: list[tuple[csi_harness.CsiVolumeHarness, asyncio.Task[None]]] = []

    def build(*capabilities: int, **more: Any) -> csi_harness.CsiVolumeHarness:
        bench = csi_harness.CsiVolumeHarness(tmp_path, *capabilities, **more)
        created.append((bench, asyncio.create_task(bench.drivers.run())))
        return bench

    yield build
    for bench, task in created:
        task.cancel()
        for host in bench.hosts:
            await host.stop(0)


@pytest.fixture
async def bench(tmp_path: Path) -> AsyncIterator[KubeletHarness]:
    (tmp_path / "cgroup").mkdir()
    created = KubeletHarness(tmp_path)
    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(created.agent.services.run()), group.create_task(created.agent.watch_pods())]
        yield created
        for task in tasks:
            task.cancel()
    await created.agent.pod_workers.stop()
    # pytest removes old directories in later sessions, which would fail if something were still mounted in them.
    for point in mounts.mount_points(tmp_path):
        mounts.unmount(point)
