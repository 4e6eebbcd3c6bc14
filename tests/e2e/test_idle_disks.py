"""`make test SUITE=idle-disks`: a data disk with volumes, a pool, trash and backups gets no I/O while pods idle.

The tests share the node, and run in order. One drops this machine's caches of directory entries and inodes.
"""

import json
import os
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from contracts import problems
from tests.e2e.cluster import eventually
from tests.e2e.nodes import system_lan, up
from tests.e2e.volume_client import VolumeClient
from tests.support.hosts.block_io import BlockIo, block_io, drop_cached_blocks, drop_cached_pages

pytestmark = [pytest.mark.opt_in, pytest.mark.timeout(2400)]
DISK = "/var/lib/disk"
#: Includes a round of health checks, and the kubelet's polls.
ROUND_SECONDS = problems.INTERVAL_SECONDS + 20


@pytest.fixture(scope="module")
def site() -> Iterator[VolumeClient]:
    with system_lan("10.89.67") as lan:
        host = lan.add_host("a", disks={"data": DISK}, inodes=1_400_000)
        host.run("mount", "-o", "remount,noinit_itable", DISK)  # or ext4 would write its tables meanwhile
        storage = f"--volumes-dir={DISK}/volumes", "--pool-size=2Gi", f"--pool-file={DISK}/pool.img"
        up(host, *storage)
        yield populate(VolumeClient(host))


def populate(site: VolumeClient) -> VolumeClient:
    names = "standard", "sized", "standard-deleted", "sized-deleted"
    for name in names:
        site.claim(name, storage_class=name.partition("-")[0])
        site.pod(name)
    for name in names:
        site.sh(name, "mkdir /data/photos; echo photo > /data/photos/1; sync -f /data")
    site.snapshot("snapshot", "sized")
    site.remove(*names[2:])
    site.host.write("/etc/password", "only for this test", "0600")
    site.host.skiff("backup", "schedule", "files", f"{DISK}/files", "--every=24h")
    site.host.sh(f"mkdir {DISK}/documents; echo letter > {DISK}/documents/1")
    repository = f"--repository={DISK}/repository", "--password-file=/etc/password"
    site.host.skiff("backup", "schedule", "set", *repository, f"--include-path=a:{DISK}/documents")
    return site


def report(site: VolumeClient) -> problems.NodeReport:
    stored = site.get("configmap", f"{problems.REPORT_PREFIX}a", f"--namespace={problems.REPORT_NAMESPACE}")
    decoded = problems.decode(stored, problems.NodeReport)
    assert decoded
    return decoded


def check(site: VolumeClient) -> str:
    """Runs one round, and returns the messages of the node's problems."""
    site.host.skiff("alerts", "check")
    return json.dumps([f"{problem.subject}: {problem.message} {problem.details}" for problem in report(site).problems])


def test_an_idle_disk_gets_no_io_even_with_cold_caches(site: VolumeClient) -> None:
    disk = site.host.path(DISK)
    first_seen: dict[BlockIo, float] = {}

    def is_quiet() -> bool:
        drop_cached_blocks(disk)  # also writes those that the kernel has put off
        # One round sees the last write, and the next one makes the last test write.
        return time.monotonic() - first_seen.setdefault(block_io(disk), time.monotonic()) > 2 * ROUND_SECONDS

    eventually(is_quiet, "the filesystems have written their journals", seconds=1200, pause=2)
    drop_cached_pages(disk / "pool.img")
    for _ in range(5):  # XFS gives its buffers several chances
        Path("/proc/sys/vm/drop_caches").write_text("2")
    drop_cached_blocks(disk)
    before, started = block_io(disk), time.time()
    print("counting", flush=True)
    site.kubectl("get", "--raw=/api/v1/nodes/a/proxy/stats/summary")
    time.sleep(ROUND_SECONDS)
    eventually(lambda: report(site).checkedAt > started, "a scheduled round", pause=5)
    assert DISK not in check(site)
    assert block_io(disk).since(before) == BlockIo()
    assert [bool(usage.usedBytes) for usage in report(site).volumes.values()] == [True, True]
    os.listdir(disk / "volumes")
    assert block_io(disk).since(before).read_bytes, "the caches were cold"


def test_the_next_round_reports_a_full_frozen_or_missing_disk(site: VolumeClient) -> None:
    host, space = site.host, os.statvfs(site.host.path(DISK))
    faults = {
        "its largest PVCs: default/standard": (
            f"fallocate -l {space.f_bavail * space.f_frsize} {DISK}/fill",
            f"rm {DISK}/fill",
        ),
        "a test write failed": (f"fsfreeze --freeze {DISK}", f"fsfreeze --unfreeze {DISK}"),
        "this node cannot start": (f"mount -t tmpfs none {DISK}", f"umount {DISK}"),
    }
    for message, (cause, repair) in faults.items():
        host.sh(cause)
        try:
            assert message in check(site)
        finally:
            host.sh(repair)
        assert message not in check(site)


def test_a_volume_of_a_million_files_gets_a_size(site: VolumeClient) -> None:
    volume = "pvc-00000000-0000-0000-0000-000000000000"
    site.host.sh(
        f"for n in $(seq 100); do mkdir -p {DISK}/new/$n; cd {DISK}/new/$n; seq 10000 | xargs touch; done", timeout=900
    )
    site.host.sh(f"mv {DISK}/new {DISK}/volumes/{volume}; sync -f {DISK}")
    used = eventually(lambda: report(site).volumes[volume].usedBytes, "its size", seconds=900, pause=10)
    assert used == int(site.host.sh(f"du -sB1 {DISK}/volumes/{volume}").split()[0])
