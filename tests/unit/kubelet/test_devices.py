"""Devices of ResourceClaims: drivers are called before a pod starts, and again after its end."""

from __future__ import annotations

import asyncio
import os
import socket
from collections.abc import AsyncIterator
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from msgspec import structs

from component_base.http2.server import GrpcServer
from component_base.processes import unix_listener_pid
from component_base.rpc import CallContext, RpcService
from contracts.devices import SLICES
from kubelet.devices.dra_manager import (
    CHECKPOINT_FILE,
    DRIVER_GRACE_SECONDS,
    SERVICES,
    DraDriverRegistry,
    DraManager,
    ResourceClaimError,
)
from kubelet.devices.health import SERVICES as HEALTH
from kubelet.pod import Pod
from skiff_pb.csi import registration_pb2 as registration
from skiff_pb.dra import health_pb2 as health
from skiff_pb.dra import v1_pb2 as dra
from tests.support.manual_clock import ManualClock
from tests.support.waiting import until
from tests.unit.kubelet.event_loop import settled
from tests.unit.kubelet.fake_api import FakeApi
from tests.unit.kubelet.pods import make_pod

CLAIMS = "/apis/resource.k8s.io/v1/namespaces/default/resourceclaims"
DRIVER = "x.dev"


class FakeDriver:
    """Gives each claim the devices `one` and `two`, for the requests of these names."""

    def __init__(self) -> None:
        self.prepared: set[str] = set()
        self.calls = 0
        self.refusal = ""
        self.told: asyncio.Queue[list[health.DeviceHealth]] = asyncio.Queue()

    async def node_watch_resources(
        self, _: health.NodeWatchResourcesRequest, __: CallContext
    ) -> AsyncIterator[health.NodeWatchResourcesResponse]:
        while True:
            yield health.NodeWatchResourcesResponse(devices=await self.told.get())

    async def node_prepare_resources(self, request: dra.Claims, _: CallContext) -> dra.NodePrepareResourcesResponse:
        self.calls += 1
        response = dra.NodePrepareResourcesResponse()
        for claim in request.claims:
            response.claims[claim.uid].error = self.refusal
            if not self.refusal:
                self.prepared.add(claim.name)
                for name in ("one", "two"):
                    response.claims[claim.uid].devices.add(
                        request_names=[name], cdi_device_ids=[f"x.dev/gpu={name}"], device_name=name
                    )
        return response

    async def node_unprepare_resources(self, request: dra.Claims, _: CallContext) -> dra.NodeUnprepareResourcesResponse:
        response = dra.NodeUnprepareResourcesResponse()
        for claim in request.claims:
            response.claims[claim.uid].error = self.refusal
            if not self.refusal:
                self.prepared.discard(claim.name)
        return response


class DraHarness:
    def __init__(self, directory: Path) -> None:
        self.changed = asyncio.Event()
        self.directory, self.api, self.clock = directory, FakeApi(), ManualClock(1000.0)
        self.drivers = DraDriverRegistry(self.api, "n", self.clock, self.changed.set)
        self.claims = self.restarted()
        self.driver = FakeDriver()

    def restarted(self) -> DraManager:
        return DraManager(self.directory, self.api, self.drivers)

    def register(self, *versions: str) -> str:
        info = registration.PluginInfo(
            name=DRIVER, endpoint=str(self.directory / "x.sock"), supported_versions=versions
        )
        return self.drivers.register_plugin("reg.sock", info)

    def allocate(self, name: str, *users: str, uid: str = "") -> None:
        result = {"driver": DRIVER, "request": "one", "pool": "n", "device": "d"}
        reserved = [{"resource": "pods", "name": user, "uid": f"uid-{user}"} for user in users]
        status = {"allocation": {"devices": {"results": [result]}}, "reservedFor": reserved}
        meta = {"name": name, "namespace": "default", "uid": uid or f"uid-{name}"}
        self.api.put(f"{CLAIMS}/{name}", {"metadata": meta, "status": status})


@pytest.fixture
async def bench(tmp_path: Path) -> AsyncIterator[DraHarness]:
    created = DraHarness(tmp_path)
    host = GrpcServer(
        [RpcService(service, created.driver) for service in (SERVICES["v1beta1.DRAPlugin"], *HEALTH.values())]
    )
    host.add_listener(f"unix://{tmp_path / 'x.sock'}")
    await host.start()
    yield created
    created.drivers.deregister_plugin("reg.sock")
    await host.stop(0)


def user(name: str, *containers: dict[str, Any], claim: str = "c") -> Pod:
    own = [{"name": f"c{n}", "image": "i", "resources": {"claims": [one]}} for n, one in enumerate(containers)]
    more: dict[str, Any] = {"containers": own} if own else {}
    created = make_pod(name, resourceClaims=[{"name": "gpu", "resourceClaimName": claim}], **more)
    return structs.replace(created, metadata=structs.replace(created.metadata, uid=f"uid-{name}"))


async def test_containers_get_the_devices_of_their_requests(bench: DraHarness) -> None:
    assert bench.register("v1beta1.DRAPlugin") == ""
    bench.allocate("c", "p")
    pod = user("p", {"name": "gpu"}, {"name": "gpu", "request": "two"}, {"name": "other"})
    await bench.claims.prepare(pod)
    cdi_devices = [bench.claims.cdi_devices(pod, container) for container in pod.spec.containers]
    assert cdi_devices == [["x.dev/gpu=one", "x.dev/gpu=two"], ["x.dev/gpu=two"], []]
    assert bench.restarted().cdi_devices(pod, pod.spec.containers[1]) == ["x.dev/gpu=two"], "a kubelet may start again"


@pytest.mark.parametrize("version", HEALTH)
async def test_a_pod_shows_the_health_of_its_devices(bench: DraHarness, version: str) -> None:
    bench.register("v1beta1.DRAPlugin", version)
    bench.allocate("c", "p")
    pod = user("p", {"name": "gpu", "request": "one"})
    await bench.claims.prepare(pod)

    async def shown(*reported: health.DeviceHealth) -> Any:
        if reported:
            bench.changed.clear()
            bench.driver.told.put_nowait(list(reported))
            async with asyncio.timeout(10):
                await bench.changed.wait()
        ((name, (status,)),) = bench.claims.health(pod).items()
        assert (name, status["name"]) == ("c0", "claim:gpu/one")
        (device,) = status["resources"]
        assert device.pop("resourceID") == "x.dev/gpu=one"
        return device

    which = health.DeviceIdentifier(device_name="one")
    assert await shown() == {"health": "Unknown"}
    assert await shown(health.DeviceHealth(device=which, health="HEALTHY")) == {"health": "Healthy"}
    hot = health.DeviceHealth(device=which, health="UNHEALTHY", message="too hot", health_check_timeout_seconds=60)
    assert await shown(hot) == {"health": "Unhealthy", "message": "too hot"}
    bench.clock.advance(61.0)
    assert await shown() == {"health": "Unknown"}, "the driver has said nothing for too long"


async def test_extended_resources_from_a_class(bench: DraHarness) -> None:
    """The scheduler has made a claim for them, and says which containers its requests serve."""
    bench.register("v1beta1.DRAPlugin")
    bench.allocate("made", "p")
    containers = [{"name": name, "image": "i"} for name in ("c0", "c1")]
    plain = make_pod("p", containers=containers)
    serves = {"containerName": "c1", "resourceName": "x.dev/gpu", "requestName": "two"}
    status = {"extendedResourceClaimStatus": {"resourceClaimName": "made", "requestMappings": [serves]}}
    pod = structs.replace(plain, metadata=structs.replace(plain.metadata, uid="uid-p"), status=status)
    await bench.claims.prepare(pod)
    cdi_devices = [bench.claims.cdi_devices(pod, container) for container in pod.spec.containers]
    assert cdi_devices == [[], ["x.dev/gpu=two"]]


async def test_the_last_pod_gives_the_devices_back(bench: DraHarness) -> None:
    bench.register("v1beta1.DRAPlugin")
    bench.allocate("c", "p", "q")
    await bench.claims.prepare(user("p"))
    await bench.claims.prepare(user("q"))
    assert bench.driver.calls == 1
    await bench.claims.release("uid-p")
    assert bench.driver.prepared == {"c"}
    bench.driver.refusal = "busy"
    with pytest.raises(ResourceClaimError, match="NodeUnprepareResources failed for ResourceClaim c: busy"):
        await bench.claims.release("uid-q")
    bench.driver.refusal = ""
    await bench.restarted().release_orphaned(["uid-other"])
    assert not bench.driver.prepared, "also for a pod that was deleted while no kubelet ran"


async def test_concurrent_pod_exits_release_shared_devices(bench: DraHarness) -> None:
    bench.register("v1beta1.DRAPlugin")
    bench.allocate("c", "p", "q")
    bench.allocate("own", "p")
    for pod in (user("p"), user("p", claim="own"), user("q")):
        await bench.claims.prepare(pod)
    assert bench.driver.prepared == {"c", "own"}
    await asyncio.gather(bench.claims.release("uid-p"), bench.claims.release("uid-q"))
    assert not bench.driver.prepared


async def test_a_driver_that_is_gone_keeps_no_others_devices(bench: DraHarness) -> None:
    """Its pods were deleted by force."""
    bench.register("v1beta1.DRAPlugin")
    for number in range(8):
        bench.allocate(f"c{number}", f"p{number}")
        await bench.claims.prepare(user(f"p{number}", claim=f"c{number}"))
    bench.claims._checkpoint.entries["default", "c3"].drivers = ["gone.dev"]
    with pytest.raises(ResourceClaimError, match=r"DRA driver gone\.dev is not registered"):
        await bench.claims.release_orphaned([])
    assert bench.driver.prepared == {"c3"}


def test_a_pod_whose_claim_does_not_exist_yet_has_no_devices(bench: DraHarness) -> None:
    """It was sent to the node by name. Its status, and the list for exporters, are made nevertheless."""
    wants = {"name": "gpu", "resourceClaimTemplateName": "t"}
    containers = [{"name": "c", "image": "i", "resources": {"claims": [{"name": "gpu"}]}}]
    assert bench.claims.health(make_pod("p", resourceClaims=[wants], containers=containers)) == {}


async def test_devices_being_released_are_prepared_again(bench: DraHarness) -> None:
    bench.register("v1beta1.DRAPlugin")
    bench.allocate("c", "p", "q")
    await bench.claims.prepare(user("p"))
    releasing = asyncio.ensure_future(bench.claims.release("uid-p"))
    await asyncio.sleep(0)
    with pytest.raises(ResourceClaimError, match="still being unprepared"):
        await bench.claims.prepare(user("q"))
    await releasing
    await bench.claims.prepare(user("q"))
    assert bench.driver.prepared == {"c"}


async def test_corrupt_checkpoint_does_not_block_termination(bench: DraHarness) -> None:
    (bench.directory / CHECKPOINT_FILE).write_bytes(b"")
    await bench.restarted().release("uid-p")


async def test_device_preparation_errors(bench: DraHarness) -> None:
    assert "none of services supported" in bench.register("v7.DRAPlugin")
    bench.allocate("c", "p")
    with pytest.raises(ResourceClaimError, match=r"DRA driver x\.dev is not registered"):
        await bench.claims.prepare(user("p"))
    bench.register("v1beta1.DRAPlugin")
    bench.driver.refusal = "no more"
    with pytest.raises(ResourceClaimError, match="NodePrepareResources failed for ResourceClaim c: no more"):
        await bench.claims.prepare(user("p"))
    bench.allocate("c", "p", uid="another")
    with pytest.raises(ResourceClaimError, match="different UID uid-c still exists"):
        await bench.claims.prepare(user("p"))


def test_unreachable_driver_does_not_block(tmp_path: Path) -> None:
    path = str(tmp_path / "x.sock")
    with socket.socket(socket.AF_UNIX) as hanging:
        hanging.bind(path)
        hanging.listen(0)  # one connection may wait
        assert [unix_listener_pid(path) for _ in range(2)] == [os.getpid(), 0]


async def test_without_its_driver_a_node_offers_no_devices(bench: DraHarness) -> None:
    spec = {"driver": DRIVER, "nodeName": "n"}
    bench.api.put(f"{SLICES}/s", {"metadata": {"name": "s"}, "spec": spec})
    bench.register("v1beta1.DRAPlugin")
    task = asyncio.create_task(bench.drivers.run())

    async def listed() -> bool:
        for _ in range(20):
            await asyncio.sleep(0)
        return f"{SLICES}/s" in bench.api.objects

    assert await listed(), "the driver is back after the kubelet's start"
    bench.clock.advance(DRIVER_GRACE_SECONDS / 2)
    bench.drivers.deregister_plugin("reg.sock")
    bench.clock.set(bench.clock.now() + 8 * 3600)  # the host has slept
    bench.clock.advance(DRIVER_GRACE_SECONDS / 2)
    assert await listed(), "it may only be starting again"
    for _ in range(14):
        bench.clock.advance(DRIVER_GRACE_SECONDS / 6)
        await listed()
    assert not await listed()
    task.cancel()


async def test_devices_stay_healthy_during_driver_rollout(bench: DraHarness) -> None:
    """During a rolling update both run, each with sockets of its own."""
    successor, endpoint = FakeDriver(), str(bench.directory / "new.sock")
    host = GrpcServer([RpcService(service, successor) for service in HEALTH.values()])
    host.add_listener(f"unix://{endpoint}")
    await host.start()
    versions = ["v1beta1.DRAPlugin", *HEALTH]
    bench.register(*versions)
    info = registration.PluginInfo(name=DRIVER, endpoint=endpoint, supported_versions=versions)
    bench.drivers.register_plugin("new-reg.sock", info)
    which, shown = (
        health.DeviceIdentifier(device_name="one"),
        partial(bench.drivers.health.device_status, DRIVER, "", "one"),
    )
    bench.driver.told.put_nowait([health.DeviceHealth(device=which, health="UNHEALTHY")])
    await until(lambda: shown() == {"health": "Unhealthy"})
    successor.told.put_nowait([health.DeviceHealth(device=which, health="HEALTHY")])
    await until(lambda: shown() == {"health": "Healthy"})
    bench.drivers.deregister_plugin("reg.sock")
    await settled()
    assert shown() == {"health": "Healthy"}
    bench.drivers.deregister_plugin("new-reg.sock")
    await settled()
    assert shown() == {"health": "Unknown"}
    await host.stop(0)
