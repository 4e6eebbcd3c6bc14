"""A node goes on while the apiserver or a driver is away or rejects requests, and catches up afterwards."""

from __future__ import annotations

import asyncio
import base64
import errno
import json
import os
from dataclasses import replace
from unittest.mock import AsyncMock

import httpx
import pytest

from apimachinery.errors import StatusError
from kubelet.devices.health import HEALTH_TIMEOUT
from kubelet.images.credentials import DOCKER_CONFIG
from kubelet.pod import pod_from_dict
from kubelet.sync.status_publisher import MAX_DELAY, StatusPublisher
from kubelet.volumes.csi.driver import source_from_pv
from kubelet.volumes.csi.mounting import REPUBLISH_PERIOD
from kubelet.volumes.projected_files import VolumeError
from tests.support.csi_driver import NAME
from tests.support.manual_clock import ManualClock
from tests.unit.kubelet.csi_harness import DRIVERS, Make, pod, volume
from tests.unit.kubelet.event_loop import settled
from tests.unit.kubelet.fake_api import FakeApi
from tests.unit.kubelet.harness import KubeletHarness


@pytest.mark.parametrize("code", [400, 422])
async def test_failed_status_is_retried_without_blocking_deletion(code: int, monkeypatch: pytest.MonkeyPatch) -> None:
    """Webhooks and admission policies reject with these codes, and somebody may correct them."""
    api, clock = FakeApi(), ManualClock()
    path = api.pod("web", {"containers": []})
    publisher = StatusPublisher(api, clock, pod_from_dict(api.objects[path]))
    monkeypatch.setattr(api, "patch", AsyncMock(side_effect=StatusError(code, "Invalid", "a policy denies it")))
    for phase in ("Pending", "Running"):
        publisher.publish({"phase": phase, "podIP": "10.0.0.1"})
        flushing = asyncio.create_task(publisher.flush())
        clock.advance(MAX_DELAY)
        await settled()
        assert flushing.done()
    monkeypatch.undo()
    clock.advance(MAX_DELAY)
    await settled()
    assert api.status(path) == {"phase": "Running", "podIP": "10.0.0.1"}


async def restarts_without_the_apiserver(bench: KubeletHarness, path: str, monkeypatch: pytest.MonkeyPatch) -> None:
    await bench.until(lambda: bench.phase(path) == "Running")
    first = bench.runtime.find("a")
    monkeypatch.setattr(bench.api, "get", AsyncMock(side_effect=httpx.ConnectError("connection refused")))
    bench.clock.advance(REPUBLISH_PERIOD)
    bench.runtime.exit("a", 1)
    await bench.until(lambda: bench.runtime.find("a") is not first)


async def test_a_container_restarts_though_its_volume_cannot_be_renewed(
    bench: KubeletHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    about = {"requiresRepublish": True, "volumeLifecycleModes": ["Ephemeral"]}
    bench.api.put(f"{DRIVERS}/{NAME}", {"metadata": {"name": NAME}, "spec": about})
    driver = AsyncMock(**{"has_capability.return_value": False, "volume_capability.return_value": None})
    driver.call.side_effect = lambda method, request: os.makedirs(request.target_path, exist_ok=True)
    monkeypatch.setattr(bench.agent.plugin_manager, "find", lambda name: driver)
    path = bench.pod("a", volumes=[{"name": "keys", "csi": {"driver": NAME}}])
    await restarts_without_the_apiserver(bench, path, monkeypatch)


async def test_a_container_restarts_though_the_secret_for_its_image_cannot_be_read(
    bench: KubeletHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    login = json.dumps({"auths": {"registry.example.com": {"username": "ada", "password": "right"}}})
    data = {".dockerconfigjson": base64.b64encode(login.encode()).decode()}
    secret = {"metadata": {"name": "pull"}, "type": DOCKER_CONFIG, "data": data}
    bench.api.put("/api/v1/namespaces/default/secrets/pull", secret)
    containers = [{"name": "a", "image": "registry.example.com/team/app:1"}]
    path = bench.pod(containers=containers, imagePullSecrets=[{"name": "pull"}])
    await restarts_without_the_apiserver(bench, path, monkeypatch)


async def test_a_driver_that_is_away_keeps_no_volume_of_another_driver_mounted(
    make: Make, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Otherwise the pod's successor on another node cannot get that volume."""
    bench = make()
    await bench.register()
    own = source_from_pv("pv", volume(), read_only=False)
    other = replace(own, driver="other.example.com", name="other")
    bench.api.put(f"{DRIVERS}/{other.driver}", bench.api.objects[f"{DRIVERS}/{NAME}"])
    driver = bench.drivers.find(NAME)
    monkeypatch.setattr(bench.drivers, "find", lambda name: driver)
    stays, _ = await bench.volumes.mount_volume(pod(), other)
    await bench.volumes.mount_volume(pod(), own)
    monkeypatch.undo()
    with pytest.raises(VolumeError, match="not found in the list of registered CSI drivers"):
        await bench.volumes.unmount_pod_volumes("uid-1")
    assert list(bench.mounts.points) == [stays]


async def test_a_pod_shows_soon_that_the_driver_of_its_devices_has_fallen_silent(
    bench: KubeletHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Nothing wakes the pod then, nor when the driver says again what it had said before."""
    device = {"resourceID": "one", "health": "Healthy"}
    claims = bench.agent.dra_manager
    monkeypatch.setattr(claims, "prepare", AsyncMock())
    monkeypatch.setattr(claims, "health", lambda pod: {"a": [{"name": "claim:gpu", "resources": [dict(device)]}]})
    path = bench.pod("a", resourceClaims=[{"name": "gpu", "resourceClaimName": "c"}])
    await bench.until(lambda: bench.phase(path) == "Running")
    for health in ("Unknown", "Healthy"):
        device["health"] = health
        bench.clock.advance(HEALTH_TIMEOUT)
        await settled()
        assert bench.api.status(path)["containerStatuses"][0]["allocatedResourcesStatus"][0]["resources"] == [device]


async def test_a_pod_with_a_runtime_class_gets_a_new_sandbox_without_the_apiserver(
    bench: KubeletHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    bench.api.put("/apis/node.k8s.io/v1/runtimeclasses/quick", {"metadata": {"name": "quick"}, "handler": "crun"})
    path = bench.pod("a", runtimeClassName="quick")
    await bench.until(lambda: bench.phase(path) == "Running")
    first, (worker,) = bench.runtime.find("a"), bench.agent.pod_workers.workers.values()
    monkeypatch.setattr(bench.api, "get", AsyncMock(side_effect=httpx.ConnectError("connection refused")))
    await bench.runtime.stop_sandbox(worker.runtime_pod.sandboxes[0].id)
    await bench.until(lambda: bench.runtime.find("a") is not first)
    assert (worker.runtime_pod.sandboxes[0].ready, worker.runtime_pod.sandboxes[0].handler) == (True, "crun")


async def test_filesystem_timeout_is_reported_and_backed_off(
    bench: KubeletHarness, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """Python raises TimeoutError for it, as for a round that is interrupted."""
    set_up = AsyncMock(side_effect=[OSError(errno.ETIMEDOUT, "Connection timed out"), None])
    monkeypatch.setattr(bench.agent.volumes, "set_up", set_up)
    path = bench.pod("a")
    await settled()
    assert set_up.await_count == 1
    assert "Connection timed out" in caplog.text
    monkeypatch.undo()
    await bench.until(lambda: bench.phase(path) == "Running")


async def test_transient_forbidden_is_not_pod_deletion(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    api, clock = FakeApi(), ManualClock()
    path = api.pod("web", {"containers": []})
    publisher = StatusPublisher(api, clock, pod_from_dict(api.objects[path]))
    for verb in ("patch", "get"):
        monkeypatch.setattr(api, verb, AsyncMock(side_effect=StatusError(403, "Forbidden", "an authorizer denies it")))
    publisher.publish({"phase": "Running"})
    await settled()
    monkeypatch.undo()
    clock.advance(MAX_DELAY)
    await settled()
    assert api.status(path) == {"phase": "Running"}
