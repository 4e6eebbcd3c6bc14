"""What a pod does while its volumes are missing, change, or cannot be had on this node."""

import asyncio
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock

import pytest

from kubelet.containers.cgroups import CgroupManager
from kubelet.devices.device_manager import DeviceAllocation
from kubelet.devices.plugins import DevicePlugin
from kubelet.pod import pod_from_dict
from kubelet.runtime_state import RuntimePod
from kubelet.sync.admit import PodFailure
from kubelet.sync.pod_setup import PodSetup
from kubelet.volumes.projected_files import AttachLimitError, VolumeError
from tests.unit.kubelet.event_loop import settled
from tests.unit.kubelet.harness import KubeletHarness
from tests.unit.kubelet.pods import make_pod
from tests.unit.kubelet.test_volumes import Unmounted


def give_device(bench: KubeletHarness, uid: str) -> None:
    devices = bench.agent.device_manager
    devices.plugins.by_resource["x.dev/y"] = DevicePlugin("x.dev/y")
    devices._allocated[uid, "a", "x.dev/y"] = DeviceAllocation(uid, "a", "x.dev/y", {"-1": ["1"]}, b"")


async def test_a_pod_that_can_get_no_volume_here_has_to_run_elsewhere(
    bench: KubeletHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def refuse(*_: object) -> None:
        raise AttachLimitError("the node is full")

    give_device(bench, "uid-web")
    monkeypatch.setattr(bench.agent.volumes, "set_up", refuse)
    path = bench.pod("a")
    await bench.until(lambda: bench.phase(path) == "Failed")
    assert bench.api.status(path)["reason"] == "VolumeAttachmentLimitExceeded"
    assert bench.runtime.calls == []
    assert bench.agent.prober._pods == {}
    assert not bench.agent.device_manager.container_devices("uid-web", "a"), "other pods can have its devices"


async def test_housekeeping_takes_nothing_from_a_pod_that_comes_meanwhile(
    bench: KubeletHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    fleet, cgroup = bench.agent.pod_workers, bench.agent.cgroups.mount / "pod"
    cgroup.mkdir()

    def find(*_: object) -> dict[str, Path]:
        fleet.on_change("uid-web", pod_from_dict(bench.api.objects[bench.pod("a")]))
        give_device(bench, "uid-web")
        return {"uid-web": cgroup}

    monkeypatch.setattr(CgroupManager, "list_pod_cgroups", find)
    await fleet._clean_up_orphans()
    assert cgroup.exists()
    assert bench.agent.device_manager.container_devices("uid-web", "a")


async def test_slowly_cancelled_sync_can_be_interrupted_again(
    bench: KubeletHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    begun, may_end = asyncio.Event(), asyncio.Event()

    async def format_disk(*_: object) -> None:
        begun.set()
        try:
            await asyncio.Event().wait()
        finally:
            await may_end.wait()

    monkeypatch.setattr(bench.agent.volumes, "set_up", format_disk)
    bench.pod("a")
    await bench.until(begun.is_set)
    (worker,) = bench.agent.pod_workers.workers.values()
    worker.kill(PodFailure("Evicted", "for a test"))
    await settled()
    worker.remove()
    may_end.set()
    await bench.until(lambda: not bench.agent.pod_workers.workers)


async def test_a_full_node_is_no_reason_once_volumes_fail_for_another(
    bench: KubeletHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    groundwork, pod = PodSetup(bench.agent), make_pod("a")
    errors: list[VolumeError] = [AttachLimitError("the node is full"), VolumeError("not found")]

    async def refuse(*_: object) -> None:
        raise errors.pop(0)

    monkeypatch.setattr(bench.agent.volumes, "set_up", refuse)
    assert not await groundwork.set_up(pod, RuntimePod(pod.uid))
    assert groundwork.rejection is not None
    assert not await groundwork.set_up(pod, RuntimePod(pod.uid))
    assert groundwork.rejection is None


async def test_config_map_created_during_setup_is_projected(
    bench: KubeletHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    volumes = bench.agent.volumes
    once = volumes.set_up
    created = False

    async def meanwhile(*args: Any) -> None:
        nonlocal created
        await once(*args)
        if not created:
            created = True
            body = {"kind": "ConfigMap", "metadata": {"name": "late"}, "data": {"key": "value"}}
            bench.api.put("/api/v1/namespaces/default/configmaps/late", body)
            await settled()

    monkeypatch.setattr(type(volumes), "set_up", lambda self, *args: meanwhile(*args))
    path = bench.pod("a", volumes=[{"name": "v", "configMap": {"name": "late", "optional": True}}])
    await bench.until(lambda: bench.phase(path) == "Running")
    directory = volumes.pod_dir("uid-web") / "volumes" / "kubernetes.io~configmap" / "v"
    await bench.until(lambda: (directory / "key").exists() and (directory / "key").read_text() == "value")


@pytest.mark.slow
@pytest.mark.root  # a Secret is in a tmpfs
async def test_missing_secret_reports_back_off(bench: KubeletHarness) -> None:
    path = bench.pod("a", volumes=[{"name": "keys", "secret": {"secretName": "absent"}}])
    began = bench.clock.now()
    await bench.until(lambda: bench.clock.now() - began > 45)
    reported = [text for _, reason, text in bench.events.seen if reason == "FailedMount"]
    assert set(reported) == {'MountVolume.SetUp failed for volume "keys" : secret "absent" not found'}
    assert len(reported) <= 6
    bench.api.put("/api/v1/namespaces/default/secrets/absent", {"kind": "Secret", "metadata": {"name": "absent"}})
    await bench.until(lambda: bench.phase(path) == "Running", 10)


async def test_a_container_starts_again_though_its_config_map_is_gone(bench: KubeletHarness) -> None:
    settings = "/api/v1/namespaces/default/configmaps/settings"
    bench.api.put(settings, {"kind": "ConfigMap", "metadata": {"name": "settings"}, "data": {"key": "value"}})
    path = bench.pod("a", volumes=[{"name": "v", "configMap": {"name": "settings"}}])
    await bench.until(lambda: bench.phase(path) == "Running")
    bench.api.drop(settings)
    await bench.until(lambda: "FailedMount" in bench.events.reasons)
    bench.runtime.exit("a", 1)
    await bench.until(lambda: "start a-1" in bench.runtime.calls)


async def test_an_image_is_mounted_as_a_volume(bench: KubeletHarness) -> None:
    container = {
        "name": "a",
        "image": "a:1",
        "volumeMounts": [{"name": "data", "mountPath": "/data", "subPath": "inner"}],
    }
    volumes = [{"name": "data", "image": {"reference": "data:1", "pullPolicy": "Always"}}]
    path = bench.api.pod("web", {"containers": [container], "volumes": volumes})
    await bench.until(lambda: bench.phase(path) == "Running")
    assert "pull data:1" in bench.runtime.calls
    (mount,) = [m for m in bench.runtime.find("a").config.mounts if m.container_path == "/data"]
    assert (mount.image.image, mount.image_sub_path, mount.readonly, mount.host_path) == (
        "sha256:data:1",
        "inner",
        True,
        "",
    )
    (shown,) = bench.api.status(path)["containerStatuses"][0]["volumeMounts"]
    assert shown["volumeStatus"] == {"image": {"imageRef": "sha256:data:1"}}


async def test_containers_belong_to_the_group_that_a_volume_names(bench: KubeletHarness, tmp_path: Path) -> None:
    """An administrator writes it to the PersistentVolume, and its users need not know it."""
    claims, volumes = "/api/v1/namespaces/default/persistentvolumeclaims", "/api/v1/persistentvolumes"
    for name, annotations in (("a", {"pv.beta.kubernetes.io/gid": "1234"}), ("b", {"pv.beta.kubernetes.io/gid": "x"})):
        claim = {"metadata": {"name": name}, "spec": {"volumeName": name}, "status": {"phase": "Bound"}}
        bench.api.put(f"{claims}/{name}", claim)
        spec = {
            "hostPath": {"path": str(tmp_path)},
            "claimRef": {"uid": bench.api.objects[f"{claims}/{name}"]["metadata"]["uid"]},
        }
        bench.api.put(f"{volumes}/{name}", {"metadata": {"name": name, "annotations": annotations}, "spec": spec})
    sources = [{"name": name, "persistentVolumeClaim": {"claimName": name}} for name in "ab"]
    mounts = [{"name": name, "mountPath": f"/{name}"} for name in "ab"]
    containers = [{"name": "a", "image": "a:1", "volumeMounts": mounts}]
    path = bench.pod(containers=containers, volumes=sources, securityContext={"supplementalGroups": [5]})
    await bench.until(lambda: bench.phase(path) == "Running")
    assert bench.runtime.find("a").config.linux.security_context.supplemental_groups == [5, 1234]


async def test_volumes_are_written_again_after_a_request_for_them_broke(
    bench: KubeletHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A new kubelet knows no token of a running pod, and so no time at which to renew it."""
    token = {"serviceAccountToken": {"path": "token"}}
    monkeypatch.setattr(bench.agent.volumes, "_mounter", Unmounted())
    path = bench.pod("a", volumes=[{"name": "v", "projected": {"sources": [token]}}])
    await bench.until(lambda: bench.phase(path) == "Running")
    responses = [ConnectionResetError(), {"status": {"token": "next", "expirationTimestamp": "2028-01-01T00:00:00Z"}}]
    monkeypatch.setattr(bench.api, "create", AsyncMock(side_effect=responses))
    bench.agent.volumes._credentials.forget("uid-web")
    await bench.restart()
    await bench.until(lambda: Path(bench.agent.volumes.volume_paths("uid-web")["v"], "token").read_text() == "next", 10)
