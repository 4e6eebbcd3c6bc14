"""Root's copies end with the object that they are for: the kubelet's provisioner, gRPC, the driver, rsync and XFS."""

import asyncio
import os
from collections.abc import AsyncIterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from unittest.mock import Mock

import pytest

from component_base.clock import SystemClock
from component_base.grpcio.server import serve_unix
from contracts import sized_volumes
from contracts.local_path_volumes import DISCARD, GONE, PREFIX, REMOVE, parse_path
from contracts.sized_volumes import MIN_CAPACITY, CreateSnapshot, CreateVolume, DeleteSnapshot, ExpandVolume, Request
from kubelet.volumes.csi.driver import CsiNodeClient
from kubelet.volumes.local_provisioner import LocalProvisioner
from kubelet.volumes.sized_requests import SizedRequests
from skiff.sized_volumes.pool import Pool
from skiff.sized_volumes.services import services
from skiff_pb.csi import csi_pb2 as csi
from tests.integration.test_pool import A, B, C, create, directory_on_disk, layout, pool
from tests.support.waiting import until
from tests.unit.kubelet.fake_api import FakeApi
from tests.unit.kubelet.test_volumes import Unmounted

__all__ = ["directory_on_disk", "layout", "pool"]
pytestmark = [pytest.mark.slow, pytest.mark.root]
NODE = "/api/v1/nodes/n"


@dataclass
class Site:
    pool: Pool
    api: FakeApi
    kubelet: LocalProvisioner
    driver: CsiNodeClient

    async def request(self, name: str, request: Request | str) -> None:
        text = request if isinstance(request, str) else sized_volumes.encode(request)
        await self.api.patch(NODE, {"metadata": {"annotations": {PREFIX + name: text}}})
        self.kubelet.on_node_update(self.api.objects[NODE])

    def response(self, name: str) -> str:
        return str(self.api.objects[NODE]["metadata"]["annotations"].get(PREFIX + name, ""))

    def is_copying(self) -> bool:
        for file in Path("/proc").glob("[0-9]*/cmdline"):
            with suppress(OSError):
                program, *arguments = file.read_bytes().split(b"\0")
                if program.endswith(b"rsync") and bytes(self.pool.directory) in b" ".join(arguments):
                    return True
        return False

    def is_idle(self) -> bool:
        return not self.is_copying() and not any((self.pool.directory / "work").iterdir())


@pytest.fixture
async def site(pool: Pool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Site]:
    """Volume A is a directory, as if `standard` or just restored, whose sparse file takes many minutes to copy."""
    monkeypatch.setattr("kubelet.volumes.local_provisioner.RETRY", 0.05)
    monkeypatch.setattr("skiff.sized_volumes.pool.MIN_SKIPPED_HOLE_BYTES", 1 << 40)  # so that rsync reads the hole
    (pool.store.directory / A).mkdir()
    with (pool.store.directory / A / "sparse").open("wb") as file:
        file.truncate(1 << 39)
    api, driver = FakeApi(), CsiNodeClient(sized_volumes.DRIVER, str(tmp_path / "csi.sock"))
    api.put(NODE, {"metadata": {"name": "n"}})
    requests = SizedRequests(pool.store, Mock(find=lambda _: driver))
    kubelet = LocalProvisioner(pool.store, "n", api, SystemClock(), Unmounted(), lambda _: False, requests)
    async with serve_unix(driver.socket, services(pool, tmp_path, "n")):
        running = asyncio.create_task(kubelet.run())
        yield Site(pool, api, kubelet, driver)
        running.cancel()
        await driver.close()


async def test_a_clone_ends_with_its_pvc(site: Site) -> None:
    available = site.pool.available()
    await site.request(B, CreateVolume(MIN_CAPACITY, volume=A, claim="x/copy"))
    await until(site.is_copying)
    assert site.pool.available() < available
    await site.request(B, DISCARD)
    await until(lambda: site.response(B) == GONE)
    assert site.is_idle()
    assert (site.pool.available(), site.pool.images()) == (available, [])
    assert (site.pool.store.directory / A / "sparse").exists()


@pytest.mark.parametrize(
    ("name", "work", "withdrawal"),
    [("snapshot-1", CreateSnapshot(A, 0, MIN_CAPACITY), DeleteSnapshot()), (A, ExpandVolume(MIN_CAPACITY), REMOVE)],
)
async def test_an_import_ends_with_its_request_and_no_other(
    site: Site, name: str, work: Request, withdrawal: Request | str
) -> None:
    await site.request(name, work)
    await until(site.is_copying)
    await site.request(C, CreateVolume(MIN_CAPACITY))
    await until(lambda: parse_path(site.response(C)))
    assert site.is_copying()
    await site.request(name, withdrawal)
    await until(lambda: site.response(name) == GONE and site.is_idle())
    assert (site.pool.snapshots(), site.pool.images()) == ([], [site.pool.image(C)])


async def test_an_import_outlasts_the_kubelets_call_but_not_its_pod(site: Site, tmp_path: Path) -> None:
    target = str(tmp_path / "mount")
    context = {sized_volumes.CAPACITY_ATTRIBUTE: str(MIN_CAPACITY)}
    request = csi.NodePublishVolumeRequest(
        volume_id=A, target_path=target, volume_context=context, volume_capability={"mount": {}}
    )
    call = asyncio.create_task(site.driver.call("NodePublishVolume", request))
    await until(site.is_copying)
    call.cancel()
    await asyncio.sleep(1)
    assert site.is_copying()
    await site.driver.call("NodeUnpublishVolume", csi.NodeUnpublishVolumeRequest(volume_id=A, target_path=target), 30)
    assert site.is_idle()
    assert (site.pool.store.directory / A / "sparse").exists()


@pytest.mark.parametrize(("snapshot", "source"), [("snapshot-1", ""), ("", A)])
def test_a_reflink_copy_that_is_cancelled_late_leaves_nothing(
    pool: Pool, snapshot: str, source: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    create(pool, A)
    pool.create_snapshot("snapshot-1", A)
    available = pool.available()
    monkeypatch.setattr("skiff.sized_volumes.pool.failpoint", lambda _: pool.cancellation.set())
    with pytest.raises(OSError, match="cancelled"):
        create(pool, B, snapshot=snapshot, source=source)
    assert not os.path.lexists(pool.store.directory / B)
    assert pool.available() == available
