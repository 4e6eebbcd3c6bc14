"""Plugins that start again, are killed or hang: each one's socket in `plugins_registry` is its own affair."""

import asyncio
import os
import socket
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from component_base.http2.server import GrpcServer
from component_base.rpc import CallContext, RpcService
from kubelet.devices.dra_manager import DraDriverRegistry, ResourceClaimError
from kubelet.volumes.csi import registry
from kubelet.volumes.csi.registry import CsiNodeInfoManager, PluginManager
from skiff_pb.csi import registration_pb2 as registration
from tests.support.csi_driver import NAME
from tests.support.manual_clock import ManualClock
from tests.support.waiting import until
from tests.unit.kubelet.csi_harness import Make
from tests.unit.kubelet.fake_api import FakeApi


class Node:
    """A kubelet's registry, and a driver of devices that can start on any number of sockets."""

    def __init__(self, root: Path) -> None:
        api, self.clock = FakeApi(), ManualClock()
        api.put("/api/v1/nodes/n", {"metadata": {"name": "n"}})
        self.devices = DraDriverRegistry(api, "n", self.clock, lambda: None)
        self.drivers = PluginManager(root, CsiNodeInfoManager(api, "n"), self.clock, lambda: None, self.devices)
        self.directory, self.registrations = self.drivers.directory, 0
        self.hosts: list[GrpcServer] = []
        self.directory.mkdir()

    async def get_info(self, _: registration.Empty, __: CallContext) -> registration.PluginInfo:
        return registration.PluginInfo(type="DRAPlugin", name="x.dev", supported_versions=["v1.DRAPlugin"])

    async def notify_registration_status(
        self, _: registration.RegistrationStatus, __: CallContext
    ) -> registration.Empty:
        self.registrations += 1
        return registration.Empty()

    async def listen(self, path: Path) -> None:
        host = GrpcServer([RpcService(registration.DESCRIPTOR.services_by_name["Registration"], self)])
        host.add_listener(f"unix://{path}")
        self.hosts.append(host)
        await host.start()

    def knows_driver(self) -> bool:
        try:
            return bool(self.devices.find("x.dev"))
        except ResourceClaimError:
            return False


@pytest.fixture
async def node(tmp_path: Path) -> AsyncIterator[Node]:
    created = Node(tmp_path)
    task = asyncio.create_task(created.drivers.run())
    yield created
    task.cancel()
    await asyncio.wait([task])
    for host in created.hosts:
        await host.stop(0)


async def test_a_driver_that_starts_again_in_its_place_stays_registered(node: Node, tmp_path: Path) -> None:
    await node.listen(node.directory / "x.sock")
    await until(lambda: node.registrations == 1)
    await node.listen(tmp_path / "new")
    (tmp_path / "new").replace(node.directory / "x.sock")
    await until(lambda: node.registrations == 2)
    await node.listen(node.directory / "later.sock")  # by then the kubelet is done with the old socket
    await until(lambda: node.registrations == 3)
    assert str(node.directory / "x.sock") in node.devices._by_socket
    for path in node.directory.iterdir():
        path.unlink()
    await until(lambda: not node.knows_driver())


async def test_a_new_socket_is_new_also_with_the_inode_of_the_old_one(node: Node) -> None:
    """ext4 gives it that. Other file systems do not, so here only the time changes."""
    await node.listen(node.directory / "x.sock")
    await until(lambda: node.registrations == 1)
    os.utime(node.directory / "x.sock", (1, 1))
    (node.directory / "wake").touch()
    await until(lambda: node.registrations == 2)


async def test_a_plugin_that_hangs_holds_up_no_other(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(registry, "TIMEOUT", 3600.0)
    with socket.socket(socket.AF_UNIX) as silent:
        silent.bind(str(node.directory / "a.sock"))
        silent.listen()
        await node.listen(node.directory / "x.sock")
        await until(node.knows_driver)


async def test_stale_socket_is_reported_once(node: Node, caplog: pytest.LogCaptureFixture) -> None:
    with socket.socket(socket.AF_UNIX) as killed:
        killed.bind(str(node.directory / "a.sock"))
    await until(lambda: caplog.records)
    for _ in range(5):
        node.clock.advance(30)
        await asyncio.sleep(0.02)
    assert caplog.text.count("cannot register the plugin") == 1


async def test_a_csi_driver_whose_sidecar_starts_again_stays_on_the_node(make: Make, tmp_path: Path) -> None:
    bench = make()
    await bench.register()
    first = bench.drivers.find(NAME)
    host = GrpcServer([RpcService(registration.DESCRIPTOR.services_by_name["Registration"], bench.driver)])
    host.add_listener(f"unix://{tmp_path / 'new'}")
    bench.hosts.append(host)
    await host.start()
    (tmp_path / "new").replace(bench.drivers.directory / "reg.sock")
    await until(lambda: bench.drivers.find(NAME) is not first)
    assert [driver["name"] for driver in bench.listed] == [NAME]
