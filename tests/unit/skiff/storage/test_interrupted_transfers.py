"""A coordinator dies at each of its writes and calls. The API is a dictionary, and the agents run in this process."""

import asyncio
import itertools
import shutil
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import ExitStack, asynccontextmanager, suppress
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import msgspec
import pytest

from apimachinery import Obj
from apimachinery.errors import StatusError
from apimachinery.patch import json_patch, merge_patch
from contracts.storage_operations import TRANSFERS, Phase, TransferSpec, TransferVolume, VolumeTransfer
from contracts.volume_records import REPLICA, REPORTS_ANNOTATION, Copy, Hold, VolumeRecord
from contracts.volumes import VOLUMES
from kubeclient.rest import JSON_PATCH
from kubelet.volumes import volume_copies
from kubelet.volumes.persistent_volumes import _check_is_current
from kubelet.volumes.projected_files import VolumeError
from skiff.backup.inventory import HOSTNAME
from skiff.errors import CommandError
from skiff.storage import transfer
from skiff.storage.agent.receiver import Receiver
from skiff.storage.agent.volumes import NodeVolumes, Session
from skiff.storage.cluster import NODES, Cluster, Volume
from skiff.storage.copying import GroupCopy
from skiff.storage.operation import ClaimedOperation
from tests.support.storage_agents import StorageHost
from tests.unit.skiff.backup.fakes import persistent_volume

NAMES = "pvc-1", "pvc-2"
MIGRATION = TransferSpec("Migrate", tuple(map(TransferVolume, NAMES)), "b")


class KilledError(Exception):
    """Nothing handles it, as nothing handles SIGKILL."""


class FakeCluster(Cluster):
    """After each step, a pod starts on each volume if its kubelet allows that, checks it, and writes to it."""

    def __init__(self, directory: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        monkeypatch.setattr("os.fsync", lambda _: None)
        self.hosts = {name: StorageHost(directory / name) for name in "ab"}
        client = Mock(find=self._find, get=self._list, patch=self._patch, create=self._create)
        super().__init__(self.hosts["a"].layout, client, lambda _: None)
        self.objects: dict[str, Obj] = {}
        self.written = dict.fromkeys(NAMES, "")
        self.steps_left, self.error = -1, Exception()
        for name in self.hosts:
            metadata = {"name": name, "labels": {HOSTNAME: name}, "annotations": {REPORTS_ANNOTATION: "{}"}}
            status = {"conditions": [{"type": "Ready", "status": "True"}]}
            self.objects[f"{NODES}/{name}"] = {"metadata": metadata, "spec": {}, "status": status}
        for name in NAMES:
            body = self.objects[f"{VOLUMES}/{name}"] = persistent_volume(name, f"shop/{name}", "a")
            body["metadata"] |= {"uid": name, "resourceVersion": "1"}
            self.hosts["a"].copies(name).live.mkdir()
            (self.hosts["a"].copies(name).live / "file").touch()
        for method in ("copy_live", "finish_stopped"):
            monkeypatch.setattr(GroupCopy, method, self._step)
        monkeypatch.setattr(GroupCopy, "seal", self._seal)

    def run_pods(self) -> list[str]:
        """Returns the nodes on which pods have started."""
        nodes = []
        for volume in (Volume(self.objects[f"{VOLUMES}/{name}"]) for name in NAMES):
            with suppress(VolumeError):
                _check_is_current(volume.body, self.hosts[volume.node].store, volume.node)
                file = self.hosts[volume.node].copies(volume.name).live / "file"
                assert file.read_text() == self.written[volume.name]
                self.written[volume.name] += "x"
                file.write_text(self.written[volume.name])
                nodes.append(volume.node)
        return nodes

    async def _step(self) -> None:
        self.run_pods()
        self.steps_left -= 1
        if self.steps_left == 0:
            raise self.error

    async def _seal(self, generations: Mapping[str, int]) -> dict[str, str]:
        copies = {name: Copy(REPLICA, generations[name], len(self.written[name])) for name in NAMES}
        for name, copy in copies.items():
            shutil.copytree(self.hosts["a"].copies(name).live, self.hosts["b"].copies(name).path(copy))
            await self._step()
        return {name: str(copy) for name, copy in copies.items()}

    @asynccontextmanager
    async def agent(self, name: str, node: Obj | None, report: object = None) -> AsyncIterator[Any]:
        async def call(method: Callable[..., object], *arguments: object) -> object:
            await self._step()
            return None if method is Receiver.check_space else method(service, *arguments)

        with ExitStack() as cleanup:
            service = NodeVolumes(Session(self.hosts[name].layout, Mock(), cleanup))
            yield Mock(node=name, call=call)

    async def _find(self, path: str) -> Obj | None:
        return self.objects.get(path, {} if "?" in path else None)

    async def _list(self, path: str, params: object = None) -> Obj:
        return {"items": [body for key, body in self.objects.items() if key.startswith(f"{path}/")]}

    async def _create(self, path: str, body: Obj) -> Obj:
        self.objects[f"{path}/t"] = msgspec.to_builtins(body) | {"metadata": {"name": "t", "uid": "u"}}
        return self.objects[f"{path}/t"]

    async def _patch(self, path: str, patch: Any, content_type: str) -> Obj:
        apply = json_patch.apply if content_type == JSON_PATCH else merge_patch.apply
        self.objects[path] = apply(self.objects[path], msgspec.json.decode(msgspec.json.encode(patch)))
        await self._step()  # so a write can succeed without its response
        return self.objects[path]

    async def take_over(self, cancel: bool) -> None:
        body = self.objects[f"{TRANSFERS}/t"]
        if not Phase(body["status"]["phase"]).is_final:
            body["status"] |= {"coordinator": "successor", "attempts": 2}
            body["metadata"] |= {"deletionTimestamp": "2027-01-01T00:00:00Z"} if cancel else {}
            with suppress(CommandError):
                await transfer.coordinate(ClaimedOperation(self, msgspec.convert(body, VolumeTransfer)), Mock())


@pytest.mark.parametrize("error", [KilledError(), StatusError(403, "Forbidden", "denied"), asyncio.CancelledError()])
async def test_no_write_is_lost_wherever_a_migration_is_interrupted(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, error: Exception
) -> None:
    for step in itertools.count(1):
        cluster = FakeCluster(tmp_path / str(step), monkeypatch)
        cluster.steps_left, cluster.error = step, error
        with suppress(type(error), CommandError):
            await transfer.start(cluster, MIGRATION)
        await cluster.take_over(cancel=isinstance(error, StatusError))
        node = {"Succeeded": "b", "Failed": "a"}[cluster.objects[f"{TRANSFERS}/t"]["status"]["phase"]]
        assert cluster.run_pods() == [node, node], step
        assert not any(volume.record.transfer for volume in await cluster.volumes())
        assert [entry.reason for entry in cluster.hosts["a"].store.trashed()] == ["migrated"] * 2 * (node == "b")
        if cluster.steps_left > 0:
            assert (node, step > 20) == ("b", True)
            return


async def test_the_old_node_starts_no_pod_by_an_earlier_record(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = FakeCluster(tmp_path, monkeypatch)
    earlier = dict(cluster.objects)
    await transfer.start(cluster, MIGRATION)
    cluster.objects = earlier
    assert cluster.run_pods() == []
    await transfer.start(cluster, TransferSpec("Select", (TransferVolume("pvc-1", "live"),), "b"))
    assert cluster.run_pods() == ["b"]


@pytest.mark.parametrize("record", [VolumeRecord(generation=1), VolumeRecord(hold=Hold.UNVERIFIED)])
async def test_a_volume_that_is_not_current_is_neither_used_nor_migrated(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, record: VolumeRecord
) -> None:
    cluster = FakeCluster(tmp_path, monkeypatch)
    cluster.objects[f"{VOLUMES}/pvc-1"]["metadata"]["annotations"] |= record.annotations()
    with pytest.raises(CommandError, match=r"on hold|not current"):
        await transfer.start(cluster, MIGRATION)
    assert cluster.run_pods() == ["a"]


@pytest.mark.parametrize("renames", range(3))
def test_a_promotion_continues_after_a_crash(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, renames: int) -> None:
    host = StorageHost(tmp_path)
    copies, record = host.copies("pvc-1"), VolumeRecord(2, "replica.1.6")
    for path in (copies.live / "diverged", copies.directory / "replica.1.5/old", copies.directory / "replica.1.6/new"):
        path.mkdir(parents=True)
    allowed = iter([Path.rename] * renames)
    with monkeypatch.context() as patch:
        patch.setattr(volume_copies, "rename", lambda *paths: next(allowed)(*paths))
        with pytest.raises(StopIteration):
            copies.promote(record, "", 0)
    assert copies.mismatch(record)
    copies.promote(record, "", 0)
    assert (copies.mismatch(record), copies.copies(), (copies.live / "new").exists()) == ("", [], True)
    assert [(entry.path / entry.reason).exists() for entry in host.store.trashed()] == [True]
