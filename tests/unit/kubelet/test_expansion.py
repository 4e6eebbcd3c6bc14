"""File systems that grow with the storage behind them."""

from __future__ import annotations

import asyncio

import pytest

from component_base.clock import SystemClock
from component_base.rpc import Code
from kubelet.volumes.csi.driver import source_from_pv
from kubelet.volumes.expansion import NODE_EXPANSION_NOT_REQUIRED, VolumeExpander
from kubelet.volumes.persistent_volumes import ClaimedVolume
from kubelet.volumes.projected_files import VolumeError
from skiff_pb.csi import csi_pb2 as csi
from tests.support.waiting import until
from tests.unit.kubelet.csi_harness import Make, pod, volume
from tests.unit.kubelet.fake_api import RecordedEvents

EXPANDS = csi.NodeServiceCapability.RPC.EXPAND_VOLUME


@pytest.mark.parametrize("mode", ["Filesystem", "Block"])
async def test_a_volume_grows_on_the_node_when_its_storage_has(make: Make, mode: str) -> None:
    bench = make(EXPANDS)
    await bench.register()
    spec = {**volume(), "volumeMode": mode, "claimRef": {"namespace": "x", "name": "c"}, "capacity": {"storage": "2Gi"}}
    path, _ = await bench.volumes.mount_volume(pod(), source_from_pv("pv", spec, read_only=False))
    ((name, record),) = bench.volumes.writable_volumes()
    bench.api.put("/api/v1/persistentvolumes/pv", {"metadata": {"name": "pv"}, "spec": spec})
    claim = "/api/v1/namespaces/x/persistentvolumeclaims/c"
    bench.api.put(claim, {"metadata": {"name": "c"}, "status": {"capacity": {"storage": "2Gi"}}})
    events = RecordedEvents()
    expander = VolumeExpander(bench.api, bench.volumes, events, SystemClock())
    await expander.expand_if_needed(name, record)
    assert bench.driver.names == ["Publish"], "nobody has enlarged the storage"
    pending = {"capacity": {"storage": "1Gi"}, "allocatedResourceStatuses": {"storage": "NodeResizePending"}}
    requested = {"resources": {"requests": {"storage": "2Gi"}}}
    bench.api.put(claim, {"metadata": {"name": "c"}, "spec": requested, "status": pending})
    bench.driver.fail["Expand"] = Code.INTERNAL
    await expander.expand_if_needed(name, record)
    bench.driver.fail.clear()
    await expander.expand_if_needed(name, record)
    assert events.reasons == ["FileSystemResizeFailed", "FileSystemResizeSuccessful"]
    requested = bench.driver.calls[-1]
    assert (requested.capacity_range.required_bytes, requested.volume_path) == (2 << 30, path)
    assert requested.volume_capability.HasField("block") == (mode == "Block")
    status = bench.api.objects[claim]["status"]
    assert (status["capacity"], status["allocatedResourceStatuses"]) == ({"storage": "2Gi"}, {})


async def test_a_size_that_a_node_cannot_give_is_marked(make: Make) -> None:
    bench, claim = make(EXPANDS), "/api/v1/namespaces/x/persistentvolumeclaims/c"
    await bench.register()
    spec = {**volume(), "claimRef": {"namespace": "x", "name": "c"}, "capacity": {"storage": "2Gi"}}
    await bench.volumes.mount_volume(pod(), source_from_pv("pv", spec, read_only=False))
    ((name, record),) = bench.volumes.writable_volumes()
    bench.api.put("/api/v1/persistentvolumes/pv", {"metadata": {"name": "pv"}, "spec": spec})
    requested = {"resources": {"requests": {"storage": "2Gi"}}}
    pending = {"capacity": {"storage": "1Gi"}, "allocatedResourceStatuses": {"storage": "NodeResizePending"}}
    bench.api.put(claim, {"metadata": {"name": "c"}, "spec": requested, "status": pending})
    expander = VolumeExpander(bench.api, bench.volumes, RecordedEvents(), SystemClock())

    async def state(code: Code) -> tuple[str, list[str]]:
        bench.driver.fail["Expand"] = code
        await expander.expand_if_needed(name, record)
        status = bench.api.objects[claim]["status"]
        conditions = [cond["type"] for cond in status.get("conditions", [])]
        return status["allocatedResourceStatuses"]["storage"], conditions

    assert await state(Code.UNAVAILABLE) == ("NodeResizeInProgress", [])
    assert await state(Code.INTERNAL) == ("NodeResizeInProgress", ["NodeResizeError"])
    assert await state(Code.OUT_OF_RANGE) == ("NodeResizeInfeasible", ["NodeResizeError"])


async def test_volume_expands_without_resizer_status(make: Make) -> None:
    """As external-resizer before its version 1.12."""
    bench, claim = make(EXPANDS), "/api/v1/namespaces/x/persistentvolumeclaims/c"
    await bench.register()
    spec = {**volume(), "claimRef": {"namespace": "x", "name": "c"}, "capacity": {"storage": "2Gi"}}
    await bench.volumes.mount_volume(pod(), source_from_pv("pv", spec, read_only=False))
    ((name, record),) = bench.volumes.writable_volumes()
    bench.api.put("/api/v1/persistentvolumes/pv", {"metadata": {"name": "pv"}, "spec": spec})
    bench.api.put(claim, {"metadata": {"name": "c"}, "status": {"capacity": {"storage": "1Gi"}}})
    await VolumeExpander(bench.api, bench.volumes, RecordedEvents(), SystemClock()).expand_if_needed(name, record)
    assert bench.driver.calls[-1].capacity_range.required_bytes == 2 << 30
    assert bench.api.objects[claim]["status"]["capacity"] == {"storage": "2Gi"}


@pytest.mark.parametrize(("notes", "calls"), [({}, 1), ({NODE_EXPANSION_NOT_REQUIRED: "yes"}, 0)])
async def test_a_shared_volume_grows_on_each_node(make: Make, notes: dict[str, str], calls: int) -> None:
    bench, claim = make(EXPANDS), "/api/v1/namespaces/x/persistentvolumeclaims/c"
    await bench.register()
    spec = {**volume(), "claimRef": {"namespace": "x", "name": "c"}, "accessModes": ["ReadWriteMany"]}
    await bench.volumes.mount_volume(pod(), source_from_pv("pv", spec, read_only=False))
    ((name, record),) = bench.volumes.writable_volumes()
    expander = VolumeExpander(bench.api, bench.volumes, RecordedEvents(), SystemClock())
    for size in ("1Gi", "2Gi", "2Gi"):  # another node was faster
        bench.api.put(
            "/api/v1/persistentvolumes/pv",
            {"metadata": {"name": "pv"}, "spec": {**spec, "capacity": {"storage": size}}},
        )
        bench.api.put(
            claim, {"metadata": {"name": "c", "annotations": notes}, "status": {"capacity": {"storage": size}}}
        )
        await expander.expand_if_needed(name, record)
    assert bench.driver.names.count("Expand") == calls


async def test_a_volume_that_pods_only_read_does_not_grow(make: Make) -> None:
    bench = make(EXPANDS)
    await bench.register()
    await bench.volumes.mount_volume(pod(), source_from_pv("pv", volume(), read_only=True))
    assert bench.volumes.writable_volumes() == []


async def test_directory_expansion_updates_pvc(make: Make) -> None:
    bench, claim = make(), "/api/v1/namespaces/x/persistentvolumeclaims/c"
    spec = {"claimRef": {"namespace": "x", "name": "c"}, "capacity": {"storage": "2Gi"}}
    pending = {"capacity": {"storage": "1Gi"}, "allocatedResourceStatuses": {"storage": "NodeResizePending"}}
    bench.api.put("/api/v1/persistentvolumes/pv", {"metadata": {"name": "pv"}, "spec": spec})
    bench.api.put(claim, {"metadata": {"name": "c"}, "status": pending})
    directory = ClaimedVolume("/data", True, "kubernetes.io/local-volume", local_pv_name="pv")
    await VolumeExpander(bench.api, bench.volumes, RecordedEvents(), SystemClock()).expand_if_needed("pv", directory)
    assert bench.api.objects[claim]["status"]["capacity"] == {"storage": "2Gi"}


async def test_offline_expansion_completes_on_mount(make: Make) -> None:
    """As after a move to another node: a full database cannot wait for the next minute."""
    bench, claim = make(), "/api/v1/namespaces/x/persistentvolumeclaims/c"
    spec = {"claimRef": {"namespace": "x", "name": "c"}, "capacity": {"storage": "2Gi"}}
    pending = {"capacity": {"storage": "1Gi"}, "allocatedResourceStatuses": {"storage": "NodeResizePending"}}
    bench.api.put("/api/v1/persistentvolumes/pv", {"metadata": {"name": "pv"}, "spec": spec})
    bench.api.put(claim, {"metadata": {"name": "c"}, "status": pending})
    held, news = dict[str, ClaimedVolume](), asyncio.Event()
    running = asyncio.create_task(
        VolumeExpander(bench.api, bench.volumes, RecordedEvents(), bench.clock, lambda: held, news).run()
    )
    held["pv"] = ClaimedVolume("/data", True, "kubernetes.io/local-volume", local_pv_name="pv")
    news.set()
    await until(lambda: bench.api.objects[claim]["status"]["capacity"] == {"storage": "2Gi"})
    news.set()
    await until(lambda: not news.is_set())
    assert bench.api.calls.count(("GET", claim)) == 1, "once, and then every minute"
    bench.api.put(claim, {"metadata": {"name": "c"}, "status": pending})  # while the next pod is on its way
    held["pv"] = ClaimedVolume("/next", True, "kubernetes.io/local-volume", local_pv_name="pv")
    news.set()
    await until(lambda: bench.api.objects[claim]["status"]["capacity"] == {"storage": "2Gi"})
    running.cancel()


async def test_a_volume_that_was_released_while_in_use_does_not_grow(make: Make) -> None:
    bench = make()
    bench.api.put("/api/v1/persistentvolumes/pv", {"metadata": {"name": "pv"}, "spec": {"capacity": {}}})
    directory = ClaimedVolume("/data", True, "kubernetes.io/local-volume", local_pv_name="pv")
    await VolumeExpander(bench.api, bench.volumes, RecordedEvents(), SystemClock()).expand_if_needed("pv", directory)
    assert "PATCH" not in {method for method, _ in bench.api.calls}


async def test_a_volume_does_not_grow_before_it_is_mounted(make: Make) -> None:
    """Its driver would return NotFound, which marks the size as impossible for good."""
    bench = make(EXPANDS)
    await bench.register()
    bench.driver.fail["Publish"] = Code.UNAVAILABLE
    with pytest.raises(VolumeError):
        await bench.volumes.mount_volume(pod(), source_from_pv("pv", volume(), read_only=False))
    assert bench.volumes.writable_volumes() == []
