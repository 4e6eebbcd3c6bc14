"""A CSI driver and the kubelet's part that works with it, without mounts."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Any

from msgspec import structs

from component_base.clock import SystemClock
from component_base.http2.server import GrpcServer
from contracts.volumes import CSI_NODES
from kubelet.pod import Pod
from kubelet.volumes.csi.mounting import CsiMounter
from kubelet.volumes.csi.registry import CsiNodeInfoManager, PluginManager
from tests.support.csi_driver import NAME, DirectoryDriver, serve
from tests.support.manual_clock import ManualClock
from tests.support.waiting import until
from tests.unit.kubelet.fake_api import FakeApi
from tests.unit.kubelet.pods import make_pod

DRIVERS = "/apis/storage.k8s.io/v1/csidrivers"
NODE = "/api/v1/nodes/n"


class Recorded:
    """Records mounts without making them."""

    def __init__(self) -> None:
        self.points: dict[str, str] = {}

    def bind(self, source: str, target: str, bidirectional: bool = False) -> None:
        self.points[target] = source

    def unmount(self, target: str) -> None:
        del self.points[target]

    def mount_points(self, below: Path) -> list[str]:
        return [point for point in self.points if Path(point).is_relative_to(below)]


class CsiVolumeHarness:
    def __init__(self, directory: Path, *capabilities: int, kind: str = "CSIPlugin") -> None:
        self.api, self.mounts, self.directory = FakeApi(), Recorded(), directory
        self.api.put(NODE, {"metadata": {"name": "n", "labels": {"zone": "a"}}})
        self.api.put(f"{DRIVERS}/{NAME}", {"metadata": {"name": NAME}, "spec": {"attachRequired": False}})
        self.root = directory / "k"
        self.woken = 0
        #: Whether the Node's status says at once which volumes are in use.
        self.reports = True
        self.clock = ManualClock(1_800_000_000.0)
        self.drivers = PluginManager(self.root, CsiNodeInfoManager(self.api, "n"), SystemClock(), self._wake)
        self.driver = DirectoryDriver(
            directory / "data", self.mounts, str(directory / "csi.sock"), *capabilities, kind=kind, devices=self
        )
        self.volumes = self.restarted()
        self.hosts: list[GrpcServer] = []

    def restarted(self) -> CsiMounter:
        """As by a kubelet that was started again."""
        return CsiMounter(self.root, "n", self.api, self.drivers, self.mounts, self.clock, self._report)

    def _report(self) -> None:
        if self.reports:
            self.volumes.mark_reported_in_use(self.volumes.in_use())

    def attach(self, file: Path) -> str:
        return f"/dev/{file.stem}"

    def detach(self, file: Path) -> None:
        self.detached = file.stem

    def _wake(self) -> None:
        self.woken += 1

    def about(self, **spec: Any) -> None:
        self.api.put(f"{DRIVERS}/{NAME}", {"metadata": {"name": NAME}, "spec": {"attachRequired": False, **spec}})

    async def register(self) -> None:
        self.drivers.directory.mkdir(parents=True, exist_ok=True)
        before = self.woken
        self.hosts += await serve(self.driver, self.drivers.directory / "reg.sock")
        await until(lambda: self.woken > before)

    @property
    def listed(self) -> list[dict[str, Any]]:
        drivers: list[dict[str, Any]] = self.api.objects[f"{CSI_NODES}/n"]["spec"]["drivers"]
        return drivers


Make = Callable[..., CsiVolumeHarness]


def pod(uid: str = "uid-1", **security: Any) -> Pod:
    created = make_pod("a", securityContext=security, volumes=[{"name": "own", "csi": {"driver": NAME}}])
    return structs.replace(created, metadata=structs.replace(created.metadata, uid=uid))


def volume(**source: Any) -> dict[str, Any]:
    return {"csi": {"driver": NAME, "volumeHandle": "v1", **source}, "accessModes": ["ReadWriteOnce"]}
