"""A migration keeps a drain waiting, is cancelled by an uncordon, and delays `skiff down`."""

import asyncio
import itertools
from contextlib import suppress
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest
from msgspec.structs import replace

from apimachinery import Obj
from contracts.storage_operations import AUTOMATIC_LABEL, TRANSFERS
from contracts.volume_drain import REQUEST_ANNOTATION
from skiff.errors import CommandError
from skiff.lifecycle import teardown
from skiff.operations import running_transfers
from skiff.operations.cluster import NODES
from skiff.volumes.agent.volumes import NodeVolumes
from tests.unit.skiff.maintenance.objects import pod
from tests.unit.skiff.volumes.fake_cluster import MIGRATION, FakeCluster, KilledError

POD = "/api/v1/namespaces/shop/pods/db-0"


class DrainedCluster(FakeCluster):
    """Node a is cordoned. Its pod stops as soon as it is evicted."""

    def __init__(self, directory: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        super().__init__(directory, monkeypatch)
        self.objects[POD] = pod("db-0", "a", volumes=[{"persistentVolumeClaim": {"claimName": "pvc-1"}}])
        self.metadata = self.objects[POD]["metadata"]
        self.node_spec = self.objects[f"{NODES}/a"]["spec"] = {"unschedulable": True}
        self.delete = AsyncMock()
        monkeypatch.setattr(self.client, "delete", self.delete)
        #: Where the volume was when the pod's object went.
        self.drained_with = ""
        #: Whether the pod had stopped at the uncordon.
        self.was_stopped: bool | None = None
        self.steps_until_uncordon = -1

    async def migrate(self) -> None:
        with suppress(KilledError, CommandError):
            await self.apply(replace(MIGRATION, source="a"), labels={AUTOMATIC_LABEL: "true"})

    async def _step(self) -> None:
        if "deletionTimestamp" in self.metadata and not self.metadata.get("finalizers") and POD in self.objects:
            del self.objects[POD]
            self.drained_with = self.volume().node
        self.steps_until_uncordon -= 1
        if self.steps_until_uncordon == 0:
            self.node_spec.clear()
            self.was_stopped = self.volume().record.stopped or "deletionTimestamp" in self.metadata
        await super()._step()

    async def _create(self, path: str, body: Obj) -> Obj:
        if not body["deleteOptions"].get("dryRun"):
            self.metadata |= {"deletionTimestamp": "2027-01-01T00:00:00Z", "deletionGracePeriodSeconds": 0}
        await self._step()
        return {}

    async def _patch(self, path: str, patch: Any, content_type: str) -> Obj:
        if path != POD:
            return await super()._patch(path, patch, content_type)
        self.metadata["finalizers"] = patch["metadata"].get("finalizers")
        await self._step()
        return {}


@pytest.fixture(autouse=True)
def no_pauses(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("skiff.volumes.volume_pods.POLL_SECONDS", 0)


@pytest.mark.slow
async def test_the_pod_stays_until_the_commit_despite_a_crash(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for step in itertools.count(1):
        cluster = DrainedCluster(tmp_path / str(step), monkeypatch)
        cluster.steps_left, cluster.error = step, KilledError()
        await cluster.migrate()
        await cluster.take_over(cancel=False)
        assert cluster.drained_with == "b", step
        if cluster.steps_left > 0:
            break


async def test_a_failure_releases_the_pod(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = DrainedCluster(tmp_path, monkeypatch)
    monkeypatch.setattr("skiff.volumes.copying.GroupCopy.finish_stopped", AsyncMock(side_effect=CommandError("full")))
    await cluster.migrate()
    assert (cluster.drained_with, cluster.objects[f"{TRANSFERS}/t"]["status"]["phase"]) == ("a", "Failed")


@pytest.mark.slow
async def test_an_uncordon_cancels_until_the_pod_is_stopped(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for step in itertools.count(1):
        cluster = DrainedCluster(tmp_path / str(step), monkeypatch)
        cluster.steps_until_uncordon = step
        await cluster.migrate()
        assert not cluster.metadata.get("finalizers")
        if cluster.was_stopped:
            break
        assert (cluster.volume().node, POD in cluster.objects, cluster.delete.called) == ("a", True, True), step
    assert cluster.drained_with == "b"


async def test_the_pod_stays_until_the_drain_has_seen_it_stop(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = DrainedCluster(tmp_path, monkeypatch)
    cluster.metadata["annotations"] = {REQUEST_ANNOTATION: "2027-01-01T00:00:00Z"}
    migration = asyncio.ensure_future(cluster.migrate())
    for _ in range(500):
        await asyncio.sleep(0)
    assert (cluster.volume().node, cluster.drained_with) == ("b", "")
    cluster.metadata["annotations"] = {}
    await migration
    assert cluster.drained_with == "b"


@pytest.mark.parametrize(("grace", "seconds"), [(None, running_transfers.WAIT_SECONDS), (30, 7), (0, 0)])
async def test_down_waits_a_bounded_time(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, grace: int | None, seconds: int
) -> None:
    cluster = FakeCluster(tmp_path, monkeypatch)
    sleep = AsyncMock()
    clock = Mock(sleep=sleep, monotonic=lambda: sleep.call_count)
    context = teardown.TeardownContext(cluster.layout, print, grace, clock)
    phase: Any = next(phase for phase in teardown.DOWN if phase.name == "transfers")
    async with cluster.agent("a", None) as agent:
        await agent.call(NodeVolumes.inspect, "pvc-1")
        await phase.run(context)
        with monkeypatch.context() as exec_stop:
            exec_stop.setattr("skiff.node.supervisor.launch.is_shutting_down", lambda _: True)
            await phase.run(context)
    await phase.run(context)
    assert clock.monotonic() == seconds
    assert context.max_wait == (None if grace is None else grace / 2 - seconds)
