"""CSI drivers: their registration, the calls to them, and that no volume stays half-mounted."""

from __future__ import annotations

import asyncio
import json
from pathlib import Path

import pytest

from apimachinery.errors import StatusError
from component_base.rpc import Code
from contracts.volumes import CSI_NODES, CsiVolume
from kubelet.containers.config_inputs import NodeProperties
from kubelet.pod import Pod
from kubelet.volumes import mounts, usage
from kubelet.volumes.csi import driver, volume_records
from kubelet.volumes.csi.driver import source_from_inline_volume, source_from_pv
from kubelet.volumes.csi.mounting import ATTACH_LIMIT_TIMEOUT, REPUBLISH_PERIOD
from kubelet.volumes.csi.registry import NODE_ID_ANNOTATION, CsiNodeInfoManager, VolumeLimitUpdater
from kubelet.volumes.csi.release import release_volumes
from kubelet.volumes.csi.volume_records import CsiVolumeRecord
from kubelet.volumes.disks import VolumeMounter
from kubelet.volumes.persistent_volumes import ClaimedVolume, mount_claimed_volumes
from kubelet.volumes.projected_files import AttachLimitError, VolumeError, VolumeNotAttachedError
from kubelet.volumes.usage import VolumeStats, VolumeStatsCollector
from kubelet.volumes.volume_manager import VolumeManager
from skiff_pb.csi import csi_pb2 as csi
from tests.support.csi_driver import NAME
from tests.support.fake_nas import fake_nas
from tests.support.waiting import until
from tests.unit.kubelet.csi_harness import DRIVERS, NODE, Make, pod, volume
from tests.unit.kubelet.fake_api import FakeApi
from tests.unit.kubelet.pods import make_pod

CAN = csi.NodeServiceCapability.RPC
CLAIM = "/api/v1/namespaces/default/persistentvolumeclaims/data"


async def test_a_driver_is_known_while_its_socket_is_there(make: Make) -> None:
    bench = make()
    bench.driver.topology = {"zone": "a", "rack": "7"}
    await bench.register()
    assert bench.driver.registered is not None
    assert bench.driver.registered.plugin_registered
    entry = {"name": NAME, "nodeID": "disk-7", "topologyKeys": ["rack", "zone"], "allocatable": {"count": 5}}
    assert bench.listed == [entry]
    meta = bench.api.objects[NODE]["metadata"]
    assert (json.loads(meta["annotations"][NODE_ID_ANNOTATION]), meta["labels"]["rack"]) == ({NAME: "disk-7"}, "7")
    await until(lambda: bench.woken == 1)
    (bench.drivers.directory / "reg.sock").unlink()
    await until(lambda: not bench.listed)
    with pytest.raises(VolumeError, match=f"driver name {NAME} not found in the list of registered CSI drivers"):
        bench.drivers.find(NAME)


async def test_unsupported_plugin_types_are_notified(make: Make) -> None:
    bench = make(kind="DevicePlugin")
    await bench.register()
    assert bench.driver.registered is not None
    assert bench.driver.registered.error == "no handler registered for plugin type: DevicePlugin"
    assert not bench.listed


async def test_a_volume_is_staged_once_and_published_to_each_pod(make: Make) -> None:
    bench = make(CAN.STAGE_UNSTAGE_VOLUME)
    await bench.register()
    source = source_from_pv("pv", volume(fsType="ext4"), read_only=False)
    path, ours = await bench.volumes.mount_volume(pod(fsGroup=7), source)
    assert (path, ours) == (str(bench.root / "pods/uid-1/volumes/kubernetes.io~csi/pv/mount"), True)
    await bench.volumes.mount_volume(pod(), source)
    await bench.volumes.mount_volume(pod("uid-2"), source)
    assert bench.driver.names == ["Stage", "Publish", "Stage", "Publish"], "asked again, nothing is done"
    assert bench.volumes.in_use() == [], "it is not attached"
    await bench.volumes.unmount_pod_volumes("uid-1")
    assert bench.driver.names[4:] == ["Unpublish"], "the other pod still has it"
    await bench.volumes.unmount_pod_volumes("uid-2")
    assert bench.driver.names[5:] == ["Unpublish", "Unstage"]
    assert bench.mounts.points == {}
    await bench.volumes.unmount_pod_volumes("uid-2")
    assert len(bench.driver.calls) == 7


async def test_driver_crash_triggers_cleanup(make: Make) -> None:
    bench = make(CAN.STAGE_UNSTAGE_VOLUME)
    await bench.register()
    bench.driver.fail["Publish"] = Code.UNAVAILABLE
    source = source_from_pv("pv", volume(), read_only=False)
    with pytest.raises(VolumeError, match="rpc error: code = Unavailable desc = as the test wants it"):
        await bench.volumes.mount_volume(pod(), source)
    assert bench.mounts.points, "it is staged"
    bench.driver.fail = {"Unpublish": Code.INTERNAL}
    with pytest.raises(VolumeError):
        await bench.volumes.unmount_pod_volumes("uid-1")
    bench.driver.fail.clear()
    await bench.restarted().unmount_pod_volumes("uid-1")
    assert bench.mounts.points == {}


@pytest.mark.parametrize(("capabilities", "first"), [((CAN.STAGE_UNSTAGE_VOLUME,), "Stage"), ((), "Publish")])
async def test_unknown_volume_needs_no_cleanup(make: Make, capabilities: tuple[int, ...], first: str) -> None:
    bench = make(*capabilities)
    await bench.register()
    bench.driver.fail = dict.fromkeys(("Stage", "Publish", "Unpublish", "Unstage"), Code.NOT_FOUND)
    with pytest.raises(VolumeError, match="code = NotFound"):
        await bench.volumes.mount_volume(pod(), source_from_pv("pv", volume(), read_only=False))
    await bench.volumes.unmount_pod_volumes("uid-1")
    assert (bench.driver.names, bench.volumes.writable_volumes()) == ([first], [])


async def test_volume_is_unmounted_after_later_failure(make: Make) -> None:
    bench = make(CAN.STAGE_UNSTAGE_VOLUME)
    await bench.register()
    source = source_from_pv("pv", volume(), read_only=False)
    volumes = bench.volumes
    for refused in ("Publish", "Stage"):
        bench.driver.fail = {refused: Code.INTERNAL}
        with pytest.raises(VolumeError, match="code = Internal"):
            await volumes.mount_volume(pod(), source)
    volumes = bench.restarted()
    with pytest.raises(VolumeError, match="code = Internal"):
        await volumes.mount_volume(pod(), source)
    assert bench.mounts.points, "it is staged"
    bench.driver.fail.clear()
    await volumes.unmount_pod_volumes("uid-1")
    assert bench.mounts.points == {}


async def test_pod_terminates_despite_unstage_failure(make: Make) -> None:
    bench = make(CAN.STAGE_UNSTAGE_VOLUME)
    await bench.register()
    source = source_from_pv("pv", volume(), read_only=False)
    await bench.volumes.mount_volume(pod(), source)
    bench.driver.fail = {"Unstage": Code.INTERNAL}
    await bench.volumes.unmount_pod_volumes("uid-1")
    assert bench.volumes.writable_volumes() == []
    bench.driver.fail.clear()
    unstager = bench.restarted().unstager
    retries = asyncio.create_task(unstager.run())
    while unstager.pending:
        await asyncio.sleep(0.001)
        bench.clock.advance(1.0)
    retries.cancel()
    assert bench.driver.names == ["Stage", "Publish", "Unpublish", "Unstage", "Unstage"]
    assert bench.mounts.points == {}
    assert list((bench.root / "plugins/kubernetes.io/csi").rglob("*.json")) == []


async def test_the_next_pod_stages_a_volume_again_that_could_not_be_unstaged(make: Make) -> None:
    bench = make(CAN.STAGE_UNSTAGE_VOLUME)
    await bench.register()
    source = source_from_pv("pv", volume(), read_only=False)
    await bench.volumes.mount_volume(pod(), source)
    bench.driver.fail = {"Unstage": Code.INTERNAL}
    await bench.volumes.unmount_pod_volumes("uid-1")
    bench.driver.fail = {"Stage": Code.INTERNAL}
    with pytest.raises(VolumeError):
        await bench.volumes.mount_volume(pod("uid-2"), source)
    assert bench.volumes.unstager.pending == {}
    bench.driver.fail.clear()
    await bench.volumes.unmount_pod_volumes("uid-2")
    assert bench.mounts.points == {}, "the refusal does not mean that nothing is staged"


async def test_a_volume_that_was_deleted_while_mounted_is_unmounted(make: Make) -> None:
    bench = make(CAN.STAGE_UNSTAGE_VOLUME)
    await bench.register()
    await bench.volumes.mount_volume(pod(), source_from_pv("pv", volume(), read_only=False))
    assert bench.mounts.points
    bench.driver.fail = dict.fromkeys(("Unpublish", "Unstage"), Code.NOT_FOUND)
    await bench.volumes.unmount_pod_volumes("uid-1")
    assert (bench.mounts.points, bench.volumes.writable_volumes(), bench.volumes.unstager.pending) == ({}, [], {})


async def test_driver_timeout_triggers_cleanup(make: Make, monkeypatch: pytest.MonkeyPatch) -> None:
    bench = make(CAN.STAGE_UNSTAGE_VOLUME)
    await bench.register()
    bench.driver.hang = {"Stage"}
    monkeypatch.setattr(driver, "TIMEOUT", 0.05)
    with pytest.raises(VolumeError, match="rpc error: code = DeadlineExceeded desc = context deadline exceeded"):
        await bench.volumes.mount_volume(pod(), source_from_pv("pv", volume(), read_only=False))
    monkeypatch.undo()
    await bench.volumes.unmount_pod_volumes("uid-1")
    assert bench.driver.names == ["Stage", "Unpublish", "Unstage"]
    assert [entry for entry in bench.root.rglob("*") if entry.name == "pv"] == []


async def test_driver_error_names_volume(make: Make) -> None:
    bench = make(CAN.STAGE_UNSTAGE_VOLUME)

    async def told(user: Pod) -> str:
        with pytest.raises(VolumeError) as error:
            await mount_claimed_volumes(
                bench.api, user, NodeProperties("n"), bench.volumes, VolumeMounter(Path("unused"), mounts)
            )
        return str(error.value)

    source = {"name": "data", "persistentVolumeClaim": {"claimName": "data"}}
    claimed = make_pod("a", volumes=[source])
    raw = make_pod("a", extra={"a": {"volumeDevices": [{"name": "data", "devicePath": "/dev/x"}]}}, volumes=[source])
    bound = {"metadata": {"name": "data", "uid": "c"}, "spec": {"volumeName": "pv"}, "status": {"phase": "Bound"}}
    bench.api.put(CLAIM, bound)
    spec = {**volume(), "claimRef": {"uid": bench.api.objects[CLAIM]["metadata"]["uid"]}}
    bench.api.put("/api/v1/persistentvolumes/pv", {"metadata": {"name": "pv"}, "spec": spec})
    missing = f"driver name {NAME} not found in the list of registered CSI drivers"
    assert await told(claimed) == f'MountVolume.SetUp failed for volume "pv" : {missing}'
    await bench.register()
    error_message = "rpc error: code = Internal desc = as the test wants it"
    bench.driver.fail = {"Publish": Code.INTERNAL, "Stage": Code.INTERNAL}
    bench.about(volumeLifecycleModes=["Ephemeral", "Persistent"])
    assert await told(pod()) == f'MountVolume.SetUp failed for volume "own" : {error_message}'
    assert await told(claimed) == f'MountVolume.SetUp failed for volume "pv" : {error_message}'
    bench.api.put("/api/v1/persistentvolumes/pv", {"metadata": {"name": "pv"}, "spec": {**spec, "volumeMode": "Block"}})
    assert await told(raw) == f'MapVolume.SetUp failed for volume "pv" : {error_message}'


async def test_a_volume_that_has_to_be_attached_waits_for_it(make: Make) -> None:
    bench = make()
    bench.about(attachRequired=True)
    await bench.register()
    source = source_from_pv("pv", volume(), read_only=True)
    name = CsiVolume(NAME, "v1").attachment_name("n")
    with pytest.raises(VolumeNotAttachedError, match=f"volume v1 has GET error for volume attachment {name}: "):
        await bench.volumes.mount_volume(pod(), source)
    path = f"/apis/storage.k8s.io/v1/volumeattachments/{name}"
    bench.api.put(path, {"metadata": {"name": name}, "status": {"attached": False}})
    with pytest.raises(VolumeNotAttachedError, match="volume v1 is not attached"):
        await bench.volumes.mount_volume(pod(), source)
    status = {"attached": True, "attachmentMetadata": {"device": "/dev/x"}}
    bench.api.put(path, {"metadata": {"name": name}, "status": status})
    await bench.volumes.mount_volume(pod(), source)
    (publish,) = bench.driver.calls
    assert (dict(publish.publish_context), publish.readonly) == ({"device": "/dev/x"}, True)


async def test_read_write_once_pod_is_exclusive(make: Make) -> None:
    bench = make()
    await bench.register()
    alone = {**volume(), "accessModes": ["ReadWriteOncePod"]}
    source = source_from_pv("pv", alone, read_only=False)
    await bench.volumes.mount_volume(pod(), source)
    with pytest.raises(VolumeError, match="already in use by another pod"):
        await bench.volumes.mount_volume(pod("uid-2"), source)
    await bench.volumes.unmount_pod_volumes("uid-1")
    await bench.volumes.mount_volume(pod("uid-2"), source)


async def test_pods_keep_a_volume_for_one_pod_that_an_earlier_version_gave_to_both(make: Make) -> None:
    bench = make()
    await bench.register()
    for uid in ("uid-1", "uid-2"):
        await bench.volumes.mount_volume(pod(uid), source_from_pv("pv", volume(), read_only=False))
    alone = source_from_pv("pv", {**volume(), "accessModes": ["ReadWriteOncePod"]}, read_only=False)
    later = bench.restarted()
    for uid in ("uid-1", "uid-2"):
        await later.mount_volume(pod(uid), alone)


@pytest.mark.parametrize(("zone", "count"), [("a", 4), ("b", 5)], ids=["usual", "driver-contradicts-the-node"])
async def test_a_pod_leaves_a_node_that_stays_full(make: Make, zone: str, count: int) -> None:
    bench = make()
    bench.about(attachRequired=True, nodeAllocatableUpdatePeriodSeconds=10)
    await bench.register()
    path = f"/apis/storage.k8s.io/v1/volumeattachments/{CsiVolume(NAME, 'v1').attachment_name('n')}"
    failed_status = {
        "attached": False,
        "attachError": {"message": "no slot left", "errorCode": Code.RESOURCE_EXHAUSTED},
    }
    bench.api.put(path, {"metadata": {"name": "a"}, "status": failed_status})
    source = source_from_pv("pv", volume(), read_only=False)
    with pytest.raises(VolumeNotAttachedError):
        await bench.volumes.mount_volume(pod(), source)
    bench.clock.advance(ATTACH_LIMIT_TIMEOUT)
    bench.driver.most, bench.driver.topology = 4, {"zone": zone}
    with pytest.raises(AttachLimitError, match="Node has reached its volume attachment limit"):
        await bench.volumes.mount_volume(pod(), source)
    assert bench.listed[0]["allocatable"] == {"count": count}, "so that the scheduler sends no more pods"


async def test_unchanged_drivers_cause_no_node_write() -> None:
    api, response = FakeApi(), csi.NodeGetInfoResponse(node_id="7", max_volumes_per_node=5)
    api.put(NODE, {"metadata": {"name": "n"}})
    info, names = CsiNodeInfoManager(api, "n"), ("a.example.com", "b.example.com")
    for name in names:
        await info.install(name, response)
    for entry in api.objects[f"{CSI_NODES}/n"]["spec"]["drivers"]:
        entry["topologyKeys"] = None  # as the server shows it
    api.calls.clear()
    for name in names:
        await info.install(name, response)
    assert {method for method, _ in api.calls} == {"GET"}


async def test_attach_limit_is_refreshed(make: Make) -> None:
    bench = make()
    limits = VolumeLimitUpdater(bench.drivers, bench.api, bench.clock)
    task = asyncio.create_task(limits.run())
    await bench.register()
    limits.drivers_changed()
    bench.driver.most = 4
    bench.about(nodeAllocatableUpdatePeriodSeconds=10)
    async with asyncio.timeout(30):
        while bench.listed[0]["allocatable"] != {"count": 4}:
            await asyncio.sleep(0.001)
            bench.clock.advance(1.0)
    task.cancel()


async def test_mount_waits_for_volumes_in_use(make: Make) -> None:
    bench = make()
    bench.about(attachRequired=True)
    await bench.register()
    bench.reports = False
    path = f"/apis/storage.k8s.io/v1/volumeattachments/{CsiVolume(NAME, 'v1').attachment_name('n')}"
    attachment = {"metadata": {"name": "a"}, "status": {"attached": True}}
    bench.api.put(path, attachment)
    source = source_from_pv("pv", volume(), read_only=False)

    task = asyncio.create_task(bench.volumes.mount_volume(pod(), source))
    await until(bench.volumes.in_use)
    assert bench.volumes.in_use() == [f"kubernetes.io/csi/{NAME}^v1"]
    bench.api.drop(path)  # the controller had decided so before the node said anything
    bench.volumes.mark_reported_in_use(bench.volumes.in_use())
    with pytest.raises(VolumeError, match="GET error for volume attachment"):
        await task
    bench.api.put(path, attachment)
    bench.volumes.mark_reported_in_use([])
    task = asyncio.create_task(bench.volumes.mount_volume(pod(), source))
    while not task.done():
        bench.clock.advance(1.0)
        await asyncio.sleep(0.001)
    with pytest.raises(VolumeError, match="has not been added to the list of VolumesInUse"):
        await task
    assert not bench.driver.calls
    bench.reports = True
    await bench.volumes.mount_volume(pod(), source)
    assert bench.driver.names == ["Publish"]


async def test_stale_volumes_in_use_is_ignored(make: Make) -> None:
    bench = make()
    bench.about(attachRequired=True)
    await bench.register()
    path = f"/apis/storage.k8s.io/v1/volumeattachments/{CsiVolume(NAME, 'v1').attachment_name('n')}"
    bench.api.put(path, {"metadata": {"name": "a"}, "status": {"attached": True}})
    source = source_from_pv("pv", volume(), read_only=False)
    await bench.volumes.mount_volume(pod(), source)
    bench.reports = False
    await bench.volumes.unmount_pod_volumes("uid-1")
    task = asyncio.create_task(bench.volumes.mount_volume(pod("uid-2"), source))
    await until(bench.volumes.in_use)
    bench.volumes.mark_reported_in_use([])  # this was on its way
    while not task.done():
        bench.clock.advance(1.0)
        await asyncio.sleep(0.001)
    with pytest.raises(VolumeError, match="has not been added to the list of VolumesInUse"):
        await task


async def test_pod_can_terminate_before_staging(make: Make) -> None:
    bench = make(CAN.STAGE_UNSTAGE_VOLUME)
    bench.about(attachRequired=True)
    await bench.register()
    bench.reports = False
    path = f"/apis/storage.k8s.io/v1/volumeattachments/{CsiVolume(NAME, 'v1').attachment_name('n')}"
    bench.api.put(path, {"metadata": {"name": "a"}, "status": {"attached": True}})
    task = asyncio.create_task(bench.volumes.mount_volume(pod(), source_from_pv("pv", volume(), read_only=False)))
    await until(bench.volumes.in_use)
    task.cancel()
    await asyncio.wait([task])
    await bench.volumes.unmount_pod_volumes("uid-1")
    assert bench.volumes.in_use() == []


async def test_half_of_a_record_is_not_read(make: Make) -> None:
    bench = make()
    staged = CsiVolumeRecord(NAME, "v1", "", str(bench.root / "plugins/kubernetes.io/csi/volumeDevices/staging/pv"))
    with pytest.MonkeyPatch.context() as full_disk:
        full_disk.setattr(Path, "replace", lambda *_: None)
        volume_records.write_staging_record(staged)
    assert volume_records.load_orphaned_staged_volumes(bench.root, {}) == {}
    volume_records.write_staging_record(staged)
    assert volume_records.load_orphaned_staged_volumes(bench.root, {}) == {staged.staging: staged}
    damaged = (
        bench.root / "pods/u/volumes" / volume_records.PLUGIN_DIR / "v" / volume_records.RECORD_FILE
    )  # as by a power cut
    for file in (damaged, Path(f"{staged.staging}.json")):
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(b"")
    assert (
        volume_records.load_published_volumes(bench.root),
        volume_records.load_orphaned_staged_volumes(bench.root, {}),
    ) == ({}, {})


async def test_a_block_volume_is_a_device(make: Make) -> None:
    bench = make(CAN.STAGE_UNSTAGE_VOLUME)
    await bench.register()
    source = source_from_pv("pv", {**volume(), "volumeMode": "Block"}, read_only=False)
    path, ours = await bench.volumes.mount_volume(pod(fsGroup=7), source)
    devices = bench.root / "plugins/kubernetes.io/csi/volumeDevices"
    assert (path, ours) == (str(devices / "publish/pv/uid-1"), False)
    assert bench.mounts.points == {path: "/dev/v1"}
    assert all(call.volume_capability.HasField("block") for call in bench.driver.calls)
    await bench.volumes.unmount_pod_volumes("uid-1")
    assert (bench.mounts.points, bench.detached) == ({}, "v1")
    assert [entry for entry in devices.rglob("*") if entry.name not in ("publish", "staging")] == []


class Prepared(VolumeManager):
    """One volume, without a VolumeManager."""

    def __init__(self, path: str) -> None:
        self._path = path

    def volume_paths(self, uid: str) -> dict[str, str]:
        return {"own": self._path}

    def claimed_volumes(self, uid: str) -> dict[str, ClaimedVolume]:
        return {}


async def test_a_driver_measures_its_volumes_once_a_minute(make: Make) -> None:
    bench, owner = make(CAN.GET_VOLUME_STATS), pod()
    await bench.register()
    path, _ = await bench.volumes.mount_volume(owner, source_from_pv("pv", volume(), read_only=False))
    meter = VolumeStatsCollector(Prepared(path), bench.volumes, bench.clock)
    for _ in range(2):
        assert await meter.collect([owner]) == {(owner.uid, "own"): VolumeStats(100, 40, 60, 10, 7, 3)}
    assert bench.driver.names == ["Publish", "GetVolumeStatsRequest"]
    bench.clock.advance(60.0)
    bench.driver.fail["GetVolumeStatsRequest"] = Code.UNAVAILABLE
    await meter.collect([owner])  # begins to measure again
    await asyncio.sleep(0.1)
    assert await meter.collect([owner]) == {}


async def test_statistics_do_not_wait_for_a_driver_that_hangs(make: Make, monkeypatch: pytest.MonkeyPatch) -> None:
    bench, owner = make(CAN.GET_VOLUME_STATS), pod()
    await bench.register()
    path, _ = await bench.volumes.mount_volume(owner, source_from_pv("pv", volume(), read_only=False))
    monkeypatch.setattr(driver.CsiNodeClient, "has_capability", lambda self, _: asyncio.Event().wait())
    monkeypatch.setattr(usage, "CSI_TIMEOUT", 0.01)
    async with asyncio.timeout(10):
        assert await VolumeStatsCollector(Prepared(path), bench.volumes, bench.clock).collect([owner]) == {}


async def test_inline_volume_passes_pod_info(make: Make) -> None:
    bench = make()
    await bench.register()
    owner = pod()
    own = source_from_inline_volume(owner, (owner.spec.volumes or [])[0])
    with pytest.raises(VolumeError, match=r'volume mode "Ephemeral" not supported by driver .* \["Persistent"\]'):
        await bench.volumes.mount_volume(owner, own)
    requests = [{"audience": "vault"}]
    bench.about(volumeLifecycleModes=["Ephemeral"], podInfoOnMount=True, tokenRequests=requests)
    await bench.volumes.mount_volume(owner, own)
    context = dict(bench.driver.calls[-1].volume_context)
    assert context["csi.storage.k8s.io/pod.name"] == "web"
    assert context["csi.storage.k8s.io/ephemeral"] == "true"
    assert json.loads(context["csi.storage.k8s.io/serviceAccount.tokens"])["vault"]["token"] == "a-token"
    bench.api.drop(f"{DRIVERS}/{NAME}")
    with pytest.raises(VolumeError, match="no CSIDriver object"):
        await bench.volumes.mount_volume(pod("uid-2"), own)


@pytest.mark.parametrize(
    ("policy", "fs_type", "capabilities", "ours"),
    [
        ("File", "", (), True),
        ("None", "ext4", (), False),
        ("ReadWriteOnceWithFSType", "ext4", (), True),
        ("ReadWriteOnceWithFSType", "", (), False),
        ("File", "ext4", (CAN.VOLUME_MOUNT_GROUP,), False),
    ],
)
async def test_fs_group_policy(
    make: Make, policy: str, fs_type: str, capabilities: tuple[int, ...], ours: bool
) -> None:
    bench = make(*capabilities)
    bench.about(fsGroupPolicy=policy)
    await bench.register()
    source = source_from_pv("pv", volume(fsType=fs_type), read_only=False)
    assert (await bench.volumes.mount_volume(pod(fsGroup=7), source))[1] == ours
    reported = bench.driver.calls[-1].volume_capability.mount.volume_mount_group
    assert reported == ("7" if capabilities else "")


async def test_a_volume_that_fails_does_not_keep_the_next_one_waiting(make: Make) -> None:
    bench = make()
    bench.about(volumeLifecycleModes=["Ephemeral"])
    await bench.register()
    listed = [{"name": name, "csi": {"driver": driver}} for name, driver in (("a", "absent"), ("b", NAME))]
    disks = VolumeMounter(bench.root, bench.mounts)
    with pytest.raises(VolumeError, match="driver name absent not found"):
        await mount_claimed_volumes(
            bench.api, make_pod("a", volumes=listed), NodeProperties("n", ()), bench.volumes, disks
        )
    assert bench.driver.names == ["Publish"]


async def test_secrets_are_the_volumes_own(make: Make) -> None:
    bench = make()
    await bench.register()
    reference = {"namespace": "disks", "name": "key"}
    source = source_from_pv("pv", volume(nodePublishSecretRef=reference), read_only=False)
    with pytest.raises(StatusError):
        await bench.volumes.mount_volume(pod(), source)
    bench.api.put("/api/v1/namespaces/disks/secrets/key", {"metadata": {"name": "key"}, "data": {"a": "Yg=="}})
    await bench.volumes.mount_volume(pod(), source)
    assert dict(bench.driver.calls[-1].secrets) == {"a": "b"}


async def test_requires_republish(make: Make) -> None:
    bench = make()
    bench.about(requiresRepublish=True)
    await bench.register()
    first, second = (source_from_pv(name, volume(volumeHandle=name), read_only=False) for name in ("a", "b"))
    for turn in (1, 2):
        assert bench.volumes.needs_republish("uid-1") == (turn == 2)
        for source in (first, second, first):
            await bench.volumes.mount_volume(pod(), source)
        assert bench.driver.names == ["Publish"] * 2 * turn
        assert not bench.volumes.needs_republish("uid-1")
        bench.clock.advance(REPUBLISH_PERIOD)


@pytest.mark.parametrize("restarts", [False, True])
async def test_a_volume_is_not_ready_only_because_its_driver_has_mounted_something(make: Make, restarts: bool) -> None:
    """Drivers for secrets mount an empty file system first, and then fetch its files."""
    bench = make()
    await bench.register()
    source = source_from_pv("pv", volume(), read_only=False)
    bench.driver.fail["Publish"] = Code.DEADLINE_EXCEEDED
    with pytest.raises(VolumeError):
        await bench.volumes.mount_volume(pod(), source)
    bench.mounts.bind("empty", bench.driver.calls[-1].target_path)
    volumes = bench.restarted() if restarts else bench.volumes
    with pytest.raises(VolumeError):
        await volumes.mount_volume(pod(), source)
    bench.driver.fail.clear()
    for _ in range(2):
        await volumes.mount_volume(pod(), source)
    assert bench.driver.names == ["Publish"] * 3


async def test_only_a_call_of_the_driver_puts_its_next_renewal_off(make: Make) -> None:
    """While another volume of the pod fails, all are requested every few seconds."""
    bench = make()
    bench.about(requiresRepublish=True)
    await bench.register()
    for _ in range(3):
        await bench.volumes.mount_volume(pod(), source_from_pv("pv", volume(), read_only=False))
        bench.clock.advance(REPUBLISH_PERIOD / 2)
    assert bench.driver.names == ["Publish"] * 2


async def test_a_driver_that_wants_no_more_renewals_gets_none(make: Make) -> None:
    bench = make()
    await bench.register()
    for wants in (True, False):
        bench.about(requiresRepublish=wants)
        await bench.volumes.mount_volume(pod(), source_from_pv("pv", volume(), read_only=False))
        bench.clock.advance(REPUBLISH_PERIOD)
    assert not bench.volumes.needs_republish("uid-1")


@pytest.mark.root
async def test_the_driver_is_asked_to_stage_over_a_broken_mount(make: Make, tmp_path: Path) -> None:
    bench = make(CAN.STAGE_UNSTAGE_VOLUME)
    await bench.register()
    source = source_from_pv("pv", volume(), read_only=False)
    await bench.volumes.mount_volume(pod(), source)
    [staging] = bench.root.glob("plugins/*/csi/*/*/globalmount")
    with fake_nas(tmp_path / "files", tmp_path / "nas"):
        mounts.bind(str(tmp_path / "nas"), str(staging))
    bench.driver.fail["Stage"] = Code.UNAVAILABLE  # this driver repairs nothing
    try:
        with pytest.raises(VolumeError):
            await bench.volumes.mount_volume(pod("uid-2"), source)
    finally:
        mounts.unmount(str(staging))
    assert bench.driver.names == ["Stage", "Publish", "Stage"]


async def test_a_stopping_node_releases_the_volumes_of_stopped_pods(make: Make) -> None:
    bench = make(CAN.STAGE_UNSTAGE_VOLUME)
    await bench.register()
    (bench.drivers.directory / "left-by-a-dead-driver.sock").touch()
    sources = {handle: source_from_pv(handle, volume(volumeHandle=handle), read_only=False) for handle in ("v1", "v2")}
    for uid, handle in (("uid-1", "v1"), ("uid-2", "v1"), ("uid-2", "v2"), ("running", "v2")):
        kept, _ = await bench.volumes.mount_volume(pod(uid), sources[handle])
    assert await release_volumes(bench.root, {"uid-1", "uid-2"}) == []
    assert bench.driver.names[8:] == ["Unpublish"] * 3 + ["Unstage"]
    assert bench.mounts.points.keys() == {kept, bench.mounts.points[kept]}
    path, _ = await bench.restarted().mount_volume(pod(), sources["v1"])
    assert bench.mounts.points[path] in bench.mounts.points


async def test_a_stopping_node_reports_a_driver_that_fails(make: Make) -> None:
    bench = make(CAN.STAGE_UNSTAGE_VOLUME)
    await bench.register()
    await bench.volumes.mount_volume(pod(), source_from_pv("pv", volume(), read_only=False))
    bench.driver.fail["Unpublish"] = Code.INTERNAL
    [error] = await release_volumes(bench.root, {"uid-1"})
    assert error.startswith(f"CSI driver {NAME} has not unmounted")
    assert "Unstage" not in bench.driver.names
