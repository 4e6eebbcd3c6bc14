"""Device plugins: a real one over gRPC offers devices, and pods get, keep and return them."""

from __future__ import annotations

import asyncio
import json
import socket
import threading
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import grpc
import pytest
from msgspec import structs

from component_base.clock import SystemClock
from component_base.http2.channel import Http2Channel
from component_base.rpc import RpcError
from kubelet.devices.cpu_manager import CpuTopology
from kubelet.devices.device_manager import CHECKPOINT_FILE, DeviceManager
from kubelet.devices.dra_manager import DraDriverRegistry, DraManager, PreparedClaim, PreparedDevice
from kubelet.devices.plugins import DeviceError, TopologyAffinityError
from kubelet.devices.pod_resources import SERVICES, PodResourcesServer
from kubelet.devices.topology import TopologyManager
from kubelet.pod import Pod, Resources
from kubelet.volumes.csi.registry import CsiNodeInfoManager, PluginManager
from skiff_pb.podresources import v1_pb2 as told
from tests.support.device_plugin import DevicePlugin
from tests.support.full_disk import no_space_for
from tests.support.waiting import until
from tests.unit.kubelet.fake_api import FakeApi
from tests.unit.kubelet.pods import make_pod

GPU = "example.com/gpu"


class DevicePluginHarness:
    def __init__(self, root: Path) -> None:
        self.root, self.directory = root, root / "device-plugins"
        self.topology = TopologyManager()
        self.changed: set[str] = set()
        self.plugins: list[DevicePlugin] = []
        self.start()

    def start(self) -> None:
        def changed(pods: set[str] | None) -> None:
            self.changed.update(pods or ())

        self.devices = DeviceManager(self.root, SystemClock(), changed, self.topology, CpuTopology({}))
        self.task = asyncio.create_task(self.devices.plugins.run())

    async def restart(self) -> None:
        await self.stop()
        self.start()

    async def stop(self) -> None:
        self.task.cancel()
        await asyncio.gather(self.task, return_exceptions=True)
        (self.directory / "kubelet.sock").unlink(missing_ok=True)

    async def plugin(self, *devices: str, **more: Any) -> DevicePlugin:
        created = DevicePlugin(self.directory, GPU, devices, **more)
        self.plugins.append(created)
        await until(lambda: (self.directory / "kubelet.sock").exists())
        await created.start()
        await until(lambda: self.devices.plugins.by_resource[GPU].disconnected_at is None)
        return created

    def ids(self, pod: Pod, container: str = "a") -> list[str]:
        return [name for device in self.devices.container_devices(pod.uid, container) for name in device.ids]


@pytest.fixture
async def bench(tmp_path: Path) -> AsyncIterator[DevicePluginHarness]:
    created = DevicePluginHarness(tmp_path)
    yield created
    for plugin in created.plugins:
        await plugin.stop()
    await created.stop()


def user(name: str, count: int = 1, *containers: str, **more: Any) -> Pod:
    wants = {container_name: {"resources": {"limits": {GPU: count}}} for container_name in ("a", "b", "setup", "side")}
    created = make_pod(*containers, extra=wants, **more)
    return structs.replace(created, metadata=structs.replace(created.metadata, uid=name, name=name))


async def test_devices_are_counted_and_given_once(bench: DevicePluginHarness) -> None:
    plugin = await bench.plugin("1", "2", "3")
    assert bench.devices.plugins.capacity_and_allocatable() == ({GPU: 3}, {GPU: 3})
    first, second = user("first"), user("second", 2)
    await asyncio.gather(bench.devices.allocate(first), bench.devices.allocate(second))
    assert sorted(bench.ids(first) + bench.ids(second)) == ["1", "2", "3"]
    with pytest.raises(DeviceError, match=r"unavailable for example.com/gpu\. Requested: 1, Available: 0"):
        await bench.devices.allocate(user("third"))
    await plugin.report({"1": "Unhealthy", "2": "Healthy", "3": "Healthy"})
    await until(lambda: bench.devices.plugins.capacity_and_allocatable() == ({GPU: 3}, {GPU: 2}))
    await until(lambda: bench.changed == {"first", "second"})  # their statuses tell the health of devices
    states = {device["resourceID"]: device["health"] for device in bench.devices.health(first)["a"][0]["resources"]}
    assert states == {"1": "Unhealthy"}
    await bench.devices.release("first")
    with pytest.raises(DeviceError, match="Available: 0"):
        await bench.devices.allocate(user("third"))


async def test_container_gets_allocate_response(bench: DevicePluginHarness) -> None:
    plugin = await bench.plugin("1", "2", prefers="2", resets=True)
    pod = user("p")
    await bench.devices.allocate(pod)
    needs = await bench.devices.prepare(pod, pod.spec.containers[0])
    assert needs.envs == {"GPUS": "2"}
    assert [device.name for device in needs.cdi_devices] == ["example.com/gpu=2"]
    assert plugin.calls == ["GetPreferredAllocation", "Allocate", "PreStartContainer"]


@pytest.mark.parametrize(("by_pod", "given"), [(False, ["1", "2"]), (True, ["2", "3"])])
async def test_topology_aligned_devices(bench: DevicePluginHarness, by_pod: bool, given: list[str]) -> None:
    near = {"1": 0, "2": 1, "3": 1}
    bench.topology = TopologyManager("single-numa-node", by_pod, nodes=0b11)
    await bench.restart()
    await bench.plugin(*near, nodes=near)
    pod = user("p", 1, "a", "b")
    await bench.devices.allocate(pod)
    assert bench.ids(pod) + bench.ids(pod, "b") == given
    await bench.devices.release("p")
    large = user("q", 2)
    await bench.devices.allocate(large)
    assert bench.ids(large) == ["2", "3"]
    with pytest.raises(TopologyAffinityError, match="Resources cannot be allocated with Topology locality"):
        await bench.devices.allocate(user("r", 2))


async def test_a_restart_of_either_side_changes_no_allocation(bench: DevicePluginHarness) -> None:
    plugin = await bench.plugin("1", "2")
    pod = user("p")
    await bench.devices.allocate(pod)
    had = bench.ids(pod)
    await bench.restart()
    assert bench.ids(pod) == had
    assert bench.devices.plugins.capacity_and_allocatable() == ({GPU: 0}, {GPU: 0}), (
        "no new pod may come before the plugin is back"
    )
    with pytest.raises(DeviceError, match="waiting for the device plugin"):
        await bench.devices.prepare(pod, pod.spec.containers[0])
    await plugin.stop()
    plugin = await bench.plugin("1", "2")
    assert (await bench.devices.prepare(pod, pod.spec.containers[0])).envs == {"GPUS": had[0]}
    await plugin.stop()
    await until(lambda: bench.devices.plugins.capacity_and_allocatable() == ({GPU: 2}, {GPU: 0}))
    assert bench.devices.health(pod)["a"][0]["resources"][0]["health"] == "Unknown"
    with pytest.raises(DeviceError, match="no healthy devices present"):
        await bench.devices.allocate(user("q"))
    await bench.devices.release_orphaned(["q"])
    assert json.loads((bench.directory / CHECKPOINT_FILE).read_text())["Data"]["PodDeviceEntries"] == []


async def test_plugin_may_exit_during_kubelet_start(
    bench: DevicePluginHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    await until(lambda: (bench.directory / "kubelet.sock").exists())
    await bench.stop()
    with socket.socket(socket.AF_UNIX) as ending:
        ending.bind(str(bench.directory / "gpu.sock"))

    def is_socket(path: Path) -> bool:
        path.unlink()  # by the plugin, right after it was seen
        return True

    monkeypatch.setattr(Path, "is_socket", is_socket)
    bench.start()
    await until(lambda: (bench.directory / "kubelet.sock").exists())


async def test_a_device_that_comes_back_under_another_name_is_given_again(bench: DevicePluginHarness) -> None:
    plugin, pod = await bench.plugin("1"), user("p")
    await bench.devices.allocate(pod)
    await plugin.report({"2": "Healthy"})
    await until(lambda: "2" in bench.devices.plugins.by_resource[GPU].devices)
    assert (await bench.devices.prepare(pod, pod.spec.containers[0])).envs == {"GPUS": "2"}


async def test_devices_of_exited_containers_are_reused(bench: DevicePluginHarness) -> None:
    await bench.plugin("1", "2", "3")
    pod = user("p", 1, "a", "b", init=("setup", "side"), sidecars=("side",))
    await bench.devices.allocate(pod)
    lasting = [bench.ids(pod, name)[0] for name in ("side", "a", "b")]
    assert sorted(lasting) == ["1", "2", "3"]
    assert bench.ids(pod, "setup")[0] in lasting


async def test_reused_devices_stay_allocated(bench: DevicePluginHarness) -> None:
    plugin = await bench.plugin("1", "2")
    pod = user("p", 1, "a", "b", init=("setup",))
    two: dict[str, str | int | float] = {GPU: 2}
    setup = structs.replace(pod.spec.initContainers[0], resources=Resources(limits=two, requests=two))  # type: ignore[index]
    pod = structs.replace(pod, spec=structs.replace(pod.spec, initContainers=[setup]))
    await bench.devices.allocate(pod)
    assert (bench.ids(pod, "a"), bench.ids(pod, "b")) == (["1"], ["2"])
    await plugin.report({"2": "Healthy", "3": "Healthy"})
    await until(lambda: "3" in bench.devices.plugins.by_resource[GPU].devices)
    await bench.devices.prepare(pod, pod.spec.containers[0])
    assert (bench.ids(pod, "a"), bench.ids(pod, "b")) == (["3"], ["2"])


async def test_full_disk_does_not_stop_plugin(bench: DevicePluginHarness, caplog: pytest.LogCaptureFixture) -> None:
    await until(lambda: (bench.directory / "kubelet.sock").exists())
    with no_space_for(bench.directory / CHECKPOINT_FILE):
        plugin = await bench.plugin("1")
        await until(lambda: "cannot write" in caplog.text)
        await plugin.report({"1": "Healthy", "2": "Healthy"})
        await until(lambda: bench.devices.plugins.capacity_and_allocatable() == ({GPU: 2}, {GPU: 2}))


async def test_checkpoint_writes_are_serialized_on_cancel(
    bench: DevicePluginHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    begun: list[int] = []
    may_end = threading.Event()

    def write(*_: object) -> None:
        begun.append(1)
        may_end.wait(10)

    monkeypatch.setattr("kubelet.devices.device_manager.write_private", write)
    first = asyncio.create_task(bench.devices.write_checkpoint())
    await until(lambda: begun)
    first.cancel()
    second = asyncio.create_task(bench.devices.write_checkpoint())
    await asyncio.sleep(0.05)
    alone = len(begun) == 1
    may_end.set()
    await asyncio.gather(first, second, return_exceptions=True)
    assert alone
    assert len(begun) == 2


async def test_concurrent_registration_is_watched_once(bench: DevicePluginHarness) -> None:
    plugin = await bench.plugin("1")
    await asyncio.gather(plugin.register(), plugin.register())
    followers = [task for task in asyncio.all_tasks() if task.get_name() == f"devices of {GPU}"]
    await until(lambda: sum(not task.done() for task in followers) == 1)


async def test_failed_allocation_leaks_no_devices(bench: DevicePluginHarness) -> None:
    plugin = await bench.plugin("1")
    plugin.refusal = "it is on fire"
    with pytest.raises(DeviceError, match="it is on fire"):
        await bench.devices.allocate(user("p"))
    plugin.refusal = ""
    await bench.devices.allocate(user("q"))


async def test_invalid_registrations_are_rejected(bench: DevicePluginHarness) -> None:
    await until(lambda: (bench.directory / "kubelet.sock").exists())
    for resource, version, why in (("gpu", "v1beta1", "ResourceName"), (GPU, "v1", "API version")):
        with pytest.raises(grpc.RpcError, match=why):
            await DevicePlugin(bench.directory, resource, ("1",)).register(version)


async def test_the_kubelet_finds_plugins_by_their_sockets(bench: DevicePluginHarness) -> None:
    """Those for network cards (SR-IOV, RDMA) do not call a kubelet that has a directory for such sockets."""
    api = FakeApi()
    api.put("/api/v1/nodes/n", {"metadata": {"name": "n"}})
    drivers = PluginManager(
        bench.root, CsiNodeInfoManager(api, "n"), SystemClock(), lambda: None, device_plugins=bench.devices.plugins
    )
    drivers.directory.mkdir()
    bench.plugins += [DevicePlugin(drivers.directory, name, ("1", "2")) for name in (GPU, "odd")]
    for plugin in bench.plugins:
        await plugin.listen()
    task = asyncio.create_task(drivers.run())
    await until(lambda: all(plugin.calls for plugin in bench.plugins))
    good, odd = bench.plugins
    assert good.calls == ["registered"]
    assert "'odd' is invalid" in odd.calls[0]
    await until(lambda: bench.devices.plugins.capacity_and_allocatable() == ({GPU: 2}, {GPU: 2}))
    task.cancel()


async def test_pod_resources_api_lists_devices(bench: DevicePluginHarness, tmp_path: Path) -> None:
    await bench.plugin("1", "2", nodes={"1": 1, "2": 1})
    pod = structs.replace(user("p"), spec=user("p").spec)
    await bench.devices.allocate(pod)
    claims = DraManager(tmp_path, FakeApi(), DraDriverRegistry(FakeApi(), "n", SystemClock(), lambda: None))
    prepared = "claim:c", PreparedClaim("c", "default", "u", []), [PreparedDevice([], ["x=1"], "x.dev", "n", "d")]
    claims.container_claims = lambda *_: iter([prepared])  # type: ignore[method-assign]
    server = asyncio.create_task(PodResourcesServer(tmp_path, lambda: [pod], bench.devices, claims).run())
    await until(lambda: (tmp_path / "pod-resources/kubelet.sock").exists())
    channel = Http2Channel(f"unix://{tmp_path}/pod-resources/kubelet.sock")

    async def ask(method: str, request: Any, version: int = 0) -> Any:
        return await channel.unary(SERVICES[version], method, request)

    listed = await ask("List", told.Empty())
    assert listed == await ask("List", told.Empty(), 1)
    (container,) = listed.pod_resources[0].containers
    (device,), (dynamic,) = container.devices, container.dynamic_resources
    assert (device.resource_name, device.device_ids, device.topology.nodes[0].ID) == (GPU, ["1"], 1)
    assert (dynamic.claim_name, dynamic.claim_resources[0].driver_name) == ("c", "x.dev")
    request = told.GetPodResourcesRequest(pod_name="p", pod_namespace="default")
    assert (await ask("Get", request)).pod_resources == listed.pod_resources[0]
    with pytest.raises(RpcError, match="pod q in namespace default not found"):
        await ask("Get", told.GetPodResourcesRequest(pod_name="q", pod_namespace="default"))
    offered = await ask("GetAllocatableResources", told.Empty())
    assert [device.device_ids for device in offered.devices] == [["1"], ["2"]]
    await channel.close()
    server.cancel()
    await asyncio.gather(server, return_exceptions=True)
