"""The unattended checks on a real ext4 data disk: they cause no I/O while it is idle, and still notice its faults."""

import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from component_base import disk_activity
from component_base.disk_activity import DAY_SECONDS, SETTLE_SECONDS, PollGate
from component_base.durability import sync_filesystem
from component_base.safe_paths import disk_usage
from skiff.health import cluster_storage, disks, local, volume_usage
from skiff.node.config import settings
from skiff.node.host import idle_disks, storage_checks
from tests.support.hosts.block_io import BlockIo, block_io, drop_cached_blocks
from tests.support.manual_clock import ManualClock

pytestmark = [pytest.mark.slow, pytest.mark.root]


class Node:
    def __init__(self, state: Path, disk: Path) -> None:
        self.disk, self.volume = disk, disk / "volumes/pvc-1"
        self.layout, self.clock = settings.Layout.of(state), ManualClock(1000 * DAY_SECONDS)
        self.settings = settings.ClusterSettings(node_name="a", volumes_dir=str(self.volume.parent))
        self.layout.run.mkdir(parents=True)
        self.volume.mkdir(parents=True)
        settings.save(self.layout.settings, self.settings)
        storage_checks.accept_current_storage(self.layout)
        self.used: list[int | None] = []

    def check(self, after: float = 120) -> str:
        """Runs a round, and returns what it says about the data disk."""
        self.clock.advance(after)
        arguments = self.settings, self.layout, self.clock
        with idle_disks.spared(self.clock.now()):
            self.used = [usage.usedBytes for usage in volume_usage.measure(self.layout, self.clock, 1, 60).values()]
            findings = [*disks.check_disks(*arguments), *cluster_storage.check_diverged_copies(*arguments)]
            findings += local.inspect_node(self.layout)
        return "".join(str(finding) for finding in findings if not finding.ok and str(self.disk) in str(finding))

    def settle(self) -> None:
        for _ in range(5):
            sync_filesystem(self.disk)
            assert not self.check()

    def run(self, *command: str) -> None:
        subprocess.run([*command, self.disk], check=True)


@pytest.fixture
def node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Node]:
    monkeypatch.setenv("SKIFF_HOST_RECORD_DIR", str(tmp_path / "records"))
    image, disk = tmp_path / "image", tmp_path / "disk"
    subprocess.run(["mkfs.ext4", "-q", "-b4096", "-Elazy_itable_init=0", image, "32M"], check=True)
    subprocess.run(["mount", "-o", "loop,X-mount.mkdir", image, disk], check=True)
    try:
        created = Node(tmp_path / "state", disk)
        created.settle()
        yield created
    finally:
        subprocess.run(["umount", "--lazy", "--quiet", disk], check=False)


def test_an_idle_disk_is_left_alone_until_it_is_written_or_the_day_ends(node: Node) -> None:
    drop_cached_blocks(node.disk)
    before = block_io(node.disk)
    assert not node.check(after=DAY_SECONDS / 2)
    assert block_io(node.disk).since(before)[:2] == BlockIo()[:2]  # any sync(2) of this machine flushes it
    assert node.used == [4096]
    node.check(after=DAY_SECONDS / 2)
    assert block_io(node.disk).since(before).written_bytes
    (node.volume / "file").write_bytes(b"x" * 4096)
    node.check()
    assert node.used == [8192]


@pytest.mark.parametrize(
    ("script", "message"),
    [
        ("umount --lazy $0", "is not mounted"),
        ("mount -o remount,bind,ro $0", "Read-only"),
        ("fallocate -l 32M $0/volumes/pvc-1/fill || true", "0% free"),
        ("rm -r $0/volumes", "are missing"),
    ],
)
def test_each_round_reports_a_fault(node: Node, script: str, message: str) -> None:
    node.run("sh", "-c", script)
    assert message in node.check(after=1)
    assert message in node.check()


def test_a_frozen_disk_is_noticed_without_a_write(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(disks, "WRITE_SECONDS", 2)
    node.run("fsfreeze", "--freeze")
    try:
        assert "a test write failed" in node.check(after=1)
    finally:
        node.run("fsfreeze", "--unfreeze")


def test_polling_stops_after_the_last_write_but_never_on_the_system_disk(node: Node) -> None:
    gates = [PollGate(path, node.layout.state, node.clock) for path in (node.volume, node.layout.run)]
    for expected in (False, True):
        assert [gate.is_idle() for gate in gates] == [expected, False]
        node.clock.advance(SETTLE_SECONDS)
    node.volume.rename(node.volume.with_name("pvc-2"))  # the free space stays the same
    sync_filesystem(node.disk)
    assert not gates[0].is_idle()


def reject_writes(directory: Path) -> None:
    """Causes a fault that only a real write finds."""
    subprocess.run(["chattr", "+i", directory], check=True)
    sync_filesystem(directory)


def test_each_directory_of_a_disk_gets_a_test_write(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    (second := node.disk / "second").mkdir()
    monkeypatch.setattr(storage_checks, "data_directories", lambda _: [node.volume.parent, second])
    node.clock.advance(disks.OWN_WRITE_SECONDS)
    node.settle()
    before = block_io(node.disk)
    assert not node.check(after=disks.OWN_WRITE_SECONDS)
    assert not block_io(node.disk).since(before).written_bytes, "their test writes do not cause each other"
    reject_writes(second)
    assert "a test write failed" in node.check()


def test_a_test_write_follows_the_last_write_of_others(node: Node) -> None:
    (node.volume / "file").touch()
    assert not node.check(after=disks.OWN_WRITE_SECONDS)
    reject_writes(node.volume.parent)
    node.check()
    assert "a test write failed" in node.check()


def test_a_failed_write_is_repeated(node: Node) -> None:
    reject_writes(node.volume.parent)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(disk_activity, "_IN_FLIGHT_FIELD", 0)  # as if requests were pending
        assert "a test write failed" in node.check()
    assert "a test write failed" in node.check()


@pytest.mark.parametrize("fault", ["rm -r sda", "echo offline > sda/device/state"])
def test_a_lost_disk_below_another_device_is_not_idle(
    node: Node, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, fault: str
) -> None:
    device = node.disk.stat().st_dev
    sysfs = """mkdir -p $0/slaves sda/sda1 sda/device; cp /sys/dev/block/$0/stat $0; ln -s ../../sda/sda1 $0/slaves
        touch sda/sda1/partition; echo running > sda/device/state"""
    subprocess.run(["sh", "-ec", sysfs, f"{os.major(device)}:{os.minor(device)}"], cwd=tmp_path, check=True)
    monkeypatch.setattr(disk_activity, "_BLOCK_DEVICES", tmp_path)
    activity = disk_activity.observe(node.volume, tmp_path)
    assert activity.is_unchanged()
    subprocess.run(["sh", "-c", fault], cwd=tmp_path, check=True)
    assert not activity.is_unchanged()
    assert not disk_activity.observe(node.volume, tmp_path).is_unchanged()


@pytest.mark.parametrize("link", ["first", "second"])
def test_a_link_to_an_idle_disk_is_read_again(node: Node, tmp_path: Path, link: str) -> None:
    (tmp_path / "first").symlink_to("second")
    (tmp_path / "second").symlink_to(node.disk)
    activity = disk_activity.observe(tmp_path / "first/volumes", tmp_path)
    assert activity.is_unchanged()
    (tmp_path / link).unlink()
    assert not activity.is_unchanged()
    (tmp_path / link).symlink_to(tmp_path)
    assert not activity.is_unchanged()


def test_a_slow_volume_is_measured_before_its_disk_sleeps(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    def walk_slowly(path: Path) -> tuple[int, int]:
        node.clock.advance(2)
        return disk_usage(path)

    def size() -> int | None:
        sync_filesystem(node.disk)
        node.clock.advance(120)
        with idle_disks.spared(node.clock.now()):
            return volume_usage.measure(node.layout, node.clock, 900, 60)["pvc-1"].usedBytes

    monkeypatch.setattr(volume_usage, "disk_usage", walk_slowly)
    (node.volume / "file").touch()
    assert size() == 4096
    (node.volume / "file").write_bytes(b"x" * 4096)
    assert [size(), size()] == [4096, 8192]
