"""`local` and hostPath volumes with real mounts: missing disks, unresponsive filesystems, and cleanup."""

import asyncio
import contextlib
import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from apimachinery import Obj
from component_base import mounting
from component_base.safe_paths import disk_usage, remove_tree
from contracts.local_path_volumes import PROVISIONER
from contracts.volumes import PROVISIONED_BY
from kubelet.containers.config_inputs import ContainerConfigError
from kubelet.node import eviction_policy
from kubelet.pod import Pod
from kubelet.volumes import host_mounts, mounts, restored_directories, worker_directories
from kubelet.volumes.disks import VolumeMounter
from kubelet.volumes.projected_files import VolumeError
from kubelet.volumes.volume_manager import VolumeManager
from tests.support.fake_nas import fake_nas
from tests.support.waiting import SECONDS
from tests.unit.kubelet.pods import make_pod
from tests.unit.kubelet.test_volumes import pod, volumes

pytestmark = pytest.mark.root


def mount_disk(at: Path) -> None:
    at.mkdir(exist_ok=True)
    mounting.mount("tmpfs", str(at), "tmpfs", mounting.MS_NOSUID)
    (at / "data").mkdir()
    (at / "data/file").write_text("kept")


@pytest.fixture
def data(tmp_path: Path) -> Iterator[Path]:
    """A directory on a disk. Mounts are shared, as on hosts with systemd."""
    mounting.mount("tmpfs", str(tmp_path), "tmpfs")
    mounting.mount("none", str(tmp_path), "", 1 << 20)
    mount_disk(tmp_path / "disk")
    yield tmp_path / "disk/data"
    mounting.unmount(str(tmp_path))


async def start(manager: VolumeManager, owner: Pod) -> Path:
    """Returns the host path that the runtime would mount."""
    await manager.set_up(owner, ())
    await manager.verify(owner, owner.spec.containers[0])
    return Path(manager.mounts(owner, owner.spec.containers[0], {}, {})[0].host_path)


async def test_a_pod_keeps_its_data_when_the_disk_is_unmounted(tmp_path: Path, data: Path) -> None:
    first, restarted = (volumes(tmp_path, data, mounter=mounts) for _ in range(2))
    await start(first, pod())
    mounting.unmount(str(data.parent))
    for manager in (first, restarted):
        assert (await start(manager, pod()) / "file").read_text() == "kept"
        assert manager.in_use(str(data))
    await restarted.tear_down(pod().uid)
    with pytest.raises(VolumeError, match="does not exist"):
        await start(restarted, pod())


@pytest.mark.parametrize("kind", ["local", "hostPath"])
async def test_no_container_starts_until_a_lost_disk_is_back(kind: str, tmp_path: Path, data: Path) -> None:
    manager = volumes(tmp_path, data, kind, mounts, **{kind: {"path": str(data), "type": "Directory"}})
    mounting.unmount(str(await start(manager, pod())))
    mounting.unmount(str(data.parent))
    with pytest.raises(ContainerConfigError, match="not available"):
        await manager.verify(pod(), pod().spec.containers[0])
    mount_disk(data.parent)
    assert (await start(manager, pod()) / "file").read_text() == "kept"


@pytest.mark.parametrize("kind", ["local", "hostPath"])
async def test_no_container_starts_on_a_directory_that_is_being_restored(kind: str, tmp_path: Path, data: Path) -> None:
    manager = volumes(tmp_path, data, kind, mounts, **{kind: {"path": str(data)}})
    await manager.set_up(pod(), ())
    (root := tmp_path / "root").mkdir(exist_ok=True)
    for directory in (data, data.parent, data / "inner"):
        restored_directories.block(root, ["/other", str(directory)])
        with pytest.raises(ContainerConfigError, match="`skiff restore continue`"):
            await manager.verify(pod(), pod().spec.containers[0])
    restored_directories.block(root, [f"{data}2"])
    assert (await start(manager, pod()) / "file").read_text() == "kept"


@pytest.mark.parametrize("kind", ["local", "hostPath", "inline"])
@pytest.mark.parametrize("is_subpath", [False, True])
async def test_nothing_is_mounted_through_a_workers_link_out_of_its_directory(
    kind: str, is_subpath: bool, tmp_path: Path, data: Path
) -> None:
    (restored := data.with_name("restored")).mkdir()
    (restored / "www").symlink_to("../data")
    path, mount = restored / "www", {"name": "data", "mountPath": "/d"}
    if is_subpath:
        path, mount = data.parent, mount | {"subPath": "restored/www"}
    manager, owner = volumes(tmp_path, path, kind, mounts), pod({"a": {"volumeMounts": [mount]}})
    if kind == "inline":
        source = {"name": "data", "hostPath": {"path": str(path)}}
        owner = make_pod("a", extra={"a": {"volumeMounts": [mount]}}, volumes=[source])
    worker_directories.record(tmp_path / "root", str(restored), "w")
    with pytest.raises((VolumeError, ContainerConfigError), match="symbolic link from a worker's backup"):
        await start(manager, owner)
    worker_directories.record(tmp_path / "root", str(data), "w")
    assert (await start(manager, owner) / "file").read_text() == "kept"


@pytest.mark.parametrize("kind", ["local", "hostPath", "inline"])
@pytest.mark.parametrize("sub_path", ["", "inner", "restored/www"])
async def test_a_link_that_is_swapped_in_after_a_check_is_not_mounted(
    kind: str, sub_path: str, tmp_path: Path, data: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A container with the parent directory swaps it in: after each check in turn, and last before the runtime."""
    restored, mount = data.with_name("restored"), {"name": "data", "mountPath": "/d", "subPath": sub_path}
    path = data.parent if sub_path == "restored/www" else restored / "www"
    for directory in (restored / "www/inner", restored / "www", data / "inner"):
        directory.mkdir(parents=True, exist_ok=True)
        (directory / "file").write_text("own" if directory.is_relative_to(restored) else "foreign")
    (restored / "other").symlink_to(data)
    worker_directories.record(tmp_path / "root", str(restored), "w")
    owner = pod({"a": {"volumeMounts": [mount]}})
    if kind == "inline":
        source = {"name": "data", "hostPath": {"path": str(path)}}
        owner = make_pod("a", extra={"a": {"volumeMounts": [mount]}}, volumes=[source])
    resolve, checks_left = worker_directories.resolve, 0

    def swap() -> None:
        for old, new in (("www", "spare"), ("other", "www"), ("spare", "other")):
            (restored / old).rename(restored / new)

    def resolve_and_swap(root: Path, checked: str) -> Path | None:
        nonlocal checks_left
        result = resolve(root, checked)
        if (checks_left := checks_left - 1) == 0:
            swap()
        return result

    monkeypatch.setattr(worker_directories, "resolve", resolve_and_swap)
    (container := tmp_path / "container").mkdir()
    seen = []
    for attempt in range(1, 8):
        manager, checks_left = volumes(tmp_path, path, kind, mounts), attempt
        with contextlib.suppress(VolumeError, ContainerConfigError):
            host_path = await start(manager, owner)
            if checks_left > 0:
                swap()
            mounts.bind(str(host_path), str(container))
            seen.append((container / "file").read_text())
            mounts.unmount(str(container))
        await manager.tear_down(owner.uid)
        swap()
    assert set(seen) == {"own"}
    assert (restored / "www/file").read_text() == "own"


@pytest.mark.parametrize("path_type", ["", "DirectoryOrCreate", "FileOrCreate"])
@pytest.mark.parametrize("is_swapped", [False, True])
async def test_a_missing_host_path_is_not_created_behind_a_workers_link(
    path_type: str, is_swapped: bool, tmp_path: Path, data: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def resolve_and_swap(root: Path, checked: str) -> Path | None:
        result = resolve(root, checked)
        if is_swapped:
            path.symlink_to(data / "created")
        return result

    (restored := data.with_name("restored")).mkdir()
    path, resolve = restored / "new", worker_directories.resolve
    worker_directories.record(tmp_path / "root", str(restored), "w")
    monkeypatch.setattr(worker_directories, "resolve", resolve_and_swap)
    source = {"name": "data", "hostPath": {"path": str(path), "type": path_type}}
    owner = make_pod("a", extra={"a": {"volumeMounts": [{"name": "data", "mountPath": "/d"}]}}, volumes=[source])
    with pytest.raises((VolumeError, ContainerConfigError)) if is_swapped else contextlib.nullcontext():
        assert (await start(volumes(tmp_path, path, mounter=mounts), owner)).samefile(path)
        assert path.is_file() == (path_type == "FileOrCreate")
    assert not (data / "created").exists()


@pytest.mark.parametrize(
    ("target", "is_allowed"),
    [
        ("v2", True),
        ("{0}/w/v2", True),
        ("../w2/later", True),
        ("self/..", False),
        ("{0}/missing", False),
        ("../other-worker", False),
        ("/proc/self/root{0}/w/v2", False),
    ],
)
def test_a_workers_link_may_lead_only_to_its_own_directories(tmp_path: Path, target: str, is_allowed: bool) -> None:
    (tmp_path / "w/v2").mkdir(parents=True)
    for link, destination in (("alias", "w"), ("w/self", "."), ("w/www", target.format(tmp_path))):
        (tmp_path / link).symlink_to(destination)
    for name, worker in (("w", "w"), ("w2", "w"), ("other-worker", "v")):
        worker_directories.record(tmp_path, str(tmp_path / name), worker)
    worker_directories.resolve(tmp_path, f"{tmp_path}/alias/v2")
    with contextlib.nullcontext() if is_allowed else pytest.raises(PermissionError, match="w/www"):
        worker_directories.resolve(tmp_path, f"/{tmp_path}//alias/www/file")


async def test_mount_options_add_to_those_of_the_disk_and_leave_it_alone(tmp_path: Path, data: Path) -> None:
    path = await start(volumes(tmp_path, data, mounter=mounts, mountOptions=["ro", "noexec"]), pod())
    flags = os.ST_RDONLY | os.ST_NOEXEC | os.ST_NOSUID
    assert (os.statvfs(path).f_flag & flags, os.statvfs(data).f_flag & flags) == (flags, os.ST_NOSUID)


@pytest.mark.parametrize("kind", ["local", "hostPath"])
@pytest.mark.parametrize(("propagation", "where"), [("None", "."), ("None", "more"), ("Bidirectional", "more")])
async def test_cleanup_leaves_the_owners_mounts(
    kind: str, propagation: str, where: str, tmp_path: Path, data: Path
) -> None:
    manager = volumes(tmp_path, data.parent, kind, mounts)
    mount = {"name": "data", "mountPath": "/d", "subPath": "data", "mountPropagation": propagation}
    await start(manager, pod({"a": {"volumeMounts": [mount]}}))
    mount_disk(data / where)
    await manager.tear_down(pod().uid)
    assert (data / where / "data/file").read_text() == "kept"
    assert not manager.pod_uids_on_disk()


@pytest.mark.parametrize("removed", ["pod", "pod/volume"])
def test_nothing_is_deleted_through_a_bind_mount_of_the_same_disk(removed: str, data: Path) -> None:
    (data.parent / "pod/volume").mkdir(parents=True)
    mounts.bind(str(data), str(data.parent / "pod/volume"))
    remove_tree(data.parent / removed)
    assert (data / "file").read_text() == "kept"


@pytest.mark.parametrize("kind", ["local", "hostPath"])
async def test_an_unresponsive_volume_is_reported_and_its_pod_can_be_deleted(
    kind: str, tmp_path: Path, data: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    manager = volumes(tmp_path, tmp_path / "nas", kind, mounts)
    with fake_nas(data, tmp_path / "nas") as pause:
        async with asyncio.timeout(SECONDS):
            await start(manager, pod())
            pause(True)
            monkeypatch.setattr("component_base.isolated_io.PROBE_SECONDS", 0.05)
            with pytest.raises(ContainerConfigError, match="is not responding"):
                await start(manager, pod())
            await manager.tear_down(pod().uid)
    assert not manager.pod_uids_on_disk()
    assert (data / "file").read_text() == "kept"


@pytest.mark.parametrize("where", [".", "below"])
async def test_an_unresponsive_mount_in_an_empty_dir_is_not_touched(where: str, tmp_path: Path, data: Path) -> None:
    manager, owner = volumes(tmp_path, data, mounter=mounts), make_pod("a", volumes=[{"name": "v", "emptyDir": {}}])
    with fake_nas(data, await start(manager, owner) / where) as pause:
        pause(True)
        async with asyncio.timeout(SECONDS):
            await manager.set_up(owner, ())
            await asyncio.to_thread(
                eviction_policy.measure_disk_usage, owner, manager.pod_dir(owner.uid), tmp_path / "logs", ()
            )
            await asyncio.to_thread(disk_usage, manager.pod_dir(owner.uid))
            await manager.tear_down(owner.uid)
    assert (data / "file").read_text() == "kept"


def list_in_fstab(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, *points: Path) -> None:
    (fstab := tmp_path / "fstab").write_text("".join(f"none {point} auto nofail 0 0\n" for point in points))
    monkeypatch.setattr("kubelet.volumes.host_mounts.FSTAB", fstab)


@pytest.mark.parametrize(
    ("kind", "path", "path_type"),
    [
        ("local", "disk", ""),
        ("local", "link", ""),
        ("hostPath", "disk", ""),
        ("hostPath", "disk/d", "DirectoryOrCreate"),
    ],
)
async def test_no_pod_gets_the_bare_mount_point_of_a_filesystem_in_fstab(
    kind: str, path: str, path_type: str, tmp_path: Path, data: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    list_in_fstab(tmp_path, monkeypatch, tmp_path, tmp_path / "dis", data.parent)
    (tmp_path / "link").symlink_to("disk")
    mounting.unmount(str(data.parent))
    manager = volumes(tmp_path, data, kind, mounts, **{kind: {"path": str(tmp_path / path), "type": path_type}})
    with pytest.raises(VolumeError, match=r"/disk is in .*fstab but is not mounted"):
        await start(manager, pod())
    assert not os.listdir(data.parent)
    mount_disk(data.parent)
    assert os.stat(await start(manager, pod())).st_dev == os.stat(data).st_dev


async def test_after_an_unmount_only_a_pod_with_its_own_mount_restarts(
    tmp_path: Path, data: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    list_in_fstab(tmp_path, monkeypatch, data.parent)
    host_path = volumes(tmp_path, data, "hostPath", mounts)
    for manager in (host_path, volumes(tmp_path, data, mounter=mounts)):
        await start(manager, pod())
    mounting.unmount(str(data.parent))
    with pytest.raises(ContainerConfigError, match="is not mounted"):
        await start(host_path, pod())
    assert (await start(volumes(tmp_path, data, mounter=mounts), pod()) / "file").read_text() == "kept"


@pytest.mark.parametrize("sub_path", ["", "data"])
async def test_a_container_gets_the_new_mount_of_a_dead_filesystem_but_not_the_bare_mount_point(
    sub_path: str, tmp_path: Path, data: Path
) -> None:
    manager = volumes(tmp_path, tmp_path / "nas", mounter=mounts, mountOptions=["noexec"])
    owner = pod({"a": {"volumeMounts": [{"name": "data", "mountPath": "/d", "subPath": sub_path}]}})
    with fake_nas(data.parent, tmp_path / "nas"):
        await start(manager, owner)
    with pytest.raises(ContainerConfigError, match="not connected"):
        await start(manager, owner)
    with fake_nas(data.parent, tmp_path / "nas"):
        path = await start(manager, owner)
        assert (path / ("file" if sub_path else "data/file")).read_text() == "kept"
        assert os.statvfs(path).f_flag & os.ST_NOEXEC


async def test_fstab_does_not_hold_back_standard_volumes(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """After `skiff up --accept-storage-changes`, the lost disk may still be listed."""
    list_in_fstab(tmp_path, monkeypatch, tmp_path)
    volume: Obj = {"metadata": {"name": "v"}, "spec": {"local": {"path": str(tmp_path)}}}
    with pytest.raises(VolumeError, match="is not mounted"):
        await host_mounts.check_persistent_volume(volume, "uid", VolumeMounter(tmp_path, mounts))
    volume["metadata"]["annotations"] = {PROVISIONED_BY: PROVISIONER}
    await host_mounts.check_persistent_volume(volume, "uid", VolumeMounter(tmp_path, mounts))
