"""Volumes that the kubelet mounts itself, on real loop devices: disks, their file systems, and NFS."""

from __future__ import annotations

import asyncio
import os
import shutil
import stat
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from msgspec import structs

from component_base import mount_table
from kubelet.pod import Pod
from kubelet.volumes import disks, mounts
from kubelet.volumes.projected_files import VolumeError
from kubelet.volumes.volume_manager import VolumeManager
from skiff_pb.cri import runtime_pb2 as cri
from tests.support.waiting import until
from tests.unit.kubelet.event_loop import settled
from tests.unit.kubelet.pods import make_pod
from tests.unit.kubelet.test_volumes import mode, pod, protect, volumes

#: The types of file systems that the kernel can mount.
KNOWN = Path("/proc/filesystems").read_text().split()


@pytest.fixture
def disk(tmp_path: Path) -> Iterator[Path]:
    if shutil.which("mkfs.ext4") is None:
        pytest.skip("this host has no mkfs.ext4")
    file = tmp_path / "disk"
    file.touch()
    os.truncate(file, 8 << 20)
    result = subprocess.run(["losetup", "--find", "--show", file], capture_output=True, text=True, check=False)
    if result.returncode:
        pytest.skip(f"this host has no loop device: {result.stderr}")
    try:
        yield Path(result.stdout.strip())
    finally:
        subprocess.run(["losetup", "--detach", result.stdout.strip()], check=True)


def is_mounted(disk: Path) -> bool:
    return mount_table.is_device_mounted(disk.stat().st_rdev, mount_table.read())


def enlarge(disk: Path, file: Path, size: int) -> None:
    os.truncate(file, size)
    subprocess.run(["losetup", "--set-capacity", disk], check=True)


@pytest.mark.parametrize(("kind", "size"), [("ext4", 8 << 20), ("xfs", 320 << 20)])
async def test_a_file_system_fills_its_disk_when_that_has_grown(
    tmp_path: Path, disk: Path, kind: str, size: int
) -> None:
    if kind not in KNOWN:
        pytest.skip(f"this host has no {kind}")
    enlarge(disk, tmp_path / "disk", size)
    created = volumes(tmp_path, disk, mounter=mounts, local={"path": str(disk), "fsType": kind})
    await created.set_up(pod(), ())
    try:
        at = created.writable_local_volumes()["v"].path
        before = shutil.disk_usage(at).total
        enlarge(disk, tmp_path / "disk", 3 * size)
        try:
            await disks.resize_filesystem(str(disk), at)
        except VolumeError as error:
            if kind == "ext4" and "Permission denied" in str(error):
                pytest.skip("this host has no right to grow mounted ext4 (CAP_SYS_RESOURCE)")
            raise
        assert shutil.disk_usage(at).total > 2 * before
    finally:
        await created.tear_down(pod().uid)


async def test_a_blank_disk_becomes_the_volume_of_several_pods(tmp_path: Path, disk: Path) -> None:
    def kubelet() -> VolumeManager:
        return volumes(tmp_path, disk, mounter=mounts, mountOptions=["noatime"])

    async def bring(made: VolumeManager, owner: Pod) -> Path:
        await made.set_up(owner, ())
        return Path(made.volume_paths(owner.uid)["data"])

    created, owners = kubelet(), [pod(), structs.replace(pod(), metadata=structs.replace(pod().metadata, uid="uid-2"))]
    first = await bring(created, owners[0])
    try:
        (first / "file").write_text("kept")
        protect(first / "file")
        second = await bring(created, owners[1])
        assert (second / "file").read_text() == "kept"
        assert mode(second / "file") == 0o600, "another pod works with it"
    finally:
        for owner in owners:
            await kubelet().tear_down(owner.uid)  # as after a restart
    assert not is_mounted(disk)
    created = kubelet()
    again = await bring(created, owners[0])
    try:
        assert (again / "file").read_text() == "kept"
    finally:
        await created.tear_down(owners[0].uid)


@pytest.mark.parametrize("inline", [True, False])
async def test_nfs_volume(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, inline: bool) -> None:
    program = tmp_path / "mount.nfs"
    program.write_text('#!/bin/sh\necho "$@" >"$0.asked"\n')
    program.chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    server = {"server": "2001:db8::7", "path": "/films"}
    created = volumes(tmp_path, tmp_path, nfs=server, mountOptions=["nfsvers=4.2"], local=None)
    owner = make_pod("a", volumes=[{"name": "data", "nfs": {**server, "readOnly": True}}]) if inline else pod()
    await created.set_up(owner, ())
    chosen = "ro" if inline else "nfsvers=4.2"
    at = created.volume_paths(owner.uid)["data"]
    assert (tmp_path / "mount.nfs.asked").read_text() == f"[2001:db8::7]:/films {at} -o {chosen}\n"
    assert created.claimed_volumes(owner.uid)["data"].read_only == inline


async def test_same_nfs_export_is_mounted_once_per_pod(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The kernel rejects the second one."""
    program, known = tmp_path / "mount.nfs", tmp_path / "mount.nfs.mounted"
    program.write_text('#!/bin/sh\necho "$2" >>"$0.mounted"\n')
    program.chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    monkeypatch.setattr(mounts, "mount_points", lambda _: known.read_text().splitlines() if known.exists() else [])
    created = disks.VolumeMounter(tmp_path, mounts)
    places = await asyncio.gather(*(created.mount_nfs("uid-1", "films", "nas:/films", ()) for _ in range(2)))
    assert known.read_text().splitlines() == places[:1] == places[1:]


async def test_a_disk_that_cannot_be_read_is_not_taken_for_a_blank_one(tmp_path: Path) -> None:
    unreadable = "/proc/self/mem"  # nothing is at its beginning
    with pytest.raises(OSError, match="Input/output error"):
        await disks.VolumeMounter(tmp_path, mounts).format_and_mount("uid-1", "v", unreadable, "none", (), False)


SLOW_FORMAT = """#!/bin/sh
touch "$0.begun"
while [ ! -e "$0.go" ]; do sleep 0.01; done
touch "$0.done"
"""


async def test_format_completes_despite_pod_deletion(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A disk with half of a file system is not blank, so nobody would format it again."""
    program, disk = tmp_path / "mkfs.slow", tmp_path / "disk"
    program.write_text(SLOW_FORMAT)
    program.chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    disk.write_bytes(bytes(1 << 20))
    bringing = asyncio.create_task(
        disks.VolumeMounter(tmp_path, mounts).format_and_mount("uid-1", "v", str(disk), "slow", (), False)
    )
    await until((tmp_path / "mkfs.slow.begun").exists)
    bringing.cancel()
    await settled()
    (tmp_path / "mkfs.slow.go").touch()
    with pytest.raises(asyncio.CancelledError):
        await bringing
    assert (tmp_path / "mkfs.slow.done").exists()
    assert not (tmp_path / "pods").exists(), "nor is it mounted"


@pytest.mark.parametrize(("reads", "options"), [(True, []), (False, ["ro"])])
async def test_a_blank_disk_is_not_formatted_for_a_reader(
    tmp_path: Path, disk: Path, reads: bool, options: list[str]
) -> None:
    source = {"name": "data", "persistentVolumeClaim": {"claimName": "c", "readOnly": reads}}
    with pytest.raises(VolumeError, match="blank"):
        await volumes(tmp_path, disk, mountOptions=options).set_up(make_pod("a", volumes=[source]), ())
    with open(disk, "rb") as content:  # noqa: ASYNC230 - nobody waits for this test
        assert content.read() == bytes(8 << 20)


async def test_a_block_volume_becomes_a_device(tmp_path: Path) -> None:
    disk = tmp_path / "disk"
    try:
        os.mknod(disk, stat.S_IFBLK | 0o600, os.makedev(7, 200))
    except PermissionError:
        pytest.skip("device files are made by root only")
    created = volumes(tmp_path, disk, volumeMode="Block")
    wants = pod(extra={"a": {"volumeDevices": [{"name": "data", "devicePath": "/dev/data"}]}})
    await created.set_up(wants, ())
    assert created.devices(wants, wants.spec.containers[0]) == [
        cri.Device(container_path="/dev/data", host_path=str(disk), permissions="mrw")
    ]
    root = tmp_path / "root"
    of_pod = root / "pods" / wants.uid / "volumeDevices/kubernetes.io~local-volume/v"
    of_volume = root / "plugins/kubernetes.io~local-volume/volumeDevices/v" / wants.uid
    assert (of_pod.readlink(), of_volume.readlink()) == (disk, disk)
    await volumes(tmp_path, disk).tear_down(wants.uid)  # as after a restart
    assert [
        entry for entry in root.rglob("*") if entry.name not in ("pods", "plugins", "kubernetes.io~local-volume")
    ] == []
