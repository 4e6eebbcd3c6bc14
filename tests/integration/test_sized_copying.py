"""Two real agents copy a `sized` volume: from a snapshot of its image, and into a new image."""

import asyncio
import mmap
import os
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
from msgspec.structs import replace

from contracts.sized_volumes import LOG_BYTES, MIN_CAPACITY
from contracts.volume_records import VolumeRecord
from kubelet.volumes.local_path_store import ClaimRecord
from skiff.backup.capture.scan import SETTLE_NS
from skiff.node.config import settings
from skiff.operations.agent_client import AgentError, start_local
from skiff.sized_volumes import pool_file, provisioning
from skiff.volumes.agent.volumes import NodeVolumes
from skiff.volumes.copying import GroupCopy
from tests.integration.test_pool import (
    directory_on_disk,  # noqa: F401 - a fixture
    start,
)
from tests.integration.test_volume_copying import VOLUME, fill
from tests.support.file_operations import overwrite
from tests.support.storage_agents import StorageHost, describe_tree

pytestmark = [pytest.mark.slow, pytest.mark.root]
CLAIM = ClaimRecord("shop", "data", "256Mi", "sized", is_sized=True)
Hosts = tuple[StorageHost, StorageHost]


@pytest.fixture
def hosts(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Hosts]:
    monkeypatch.setenv("SKIFF_HOST_RECORD_DIR", str(tmp_path / "records"))
    hosts = StorageHost(tmp_path / "a"), StorageHost(tmp_path / "b")
    for host in hosts:
        start(replace(settings.require(host.layout), pool_size="1Gi"), host.layout)
    yield hosts
    for host in hosts:
        pool_file.delete(host.layout, pytest.fail)


@pytest.fixture
def live(hosts: Hosts) -> Iterator[Path]:
    """The source's volume, as a pod has it."""
    pool = pool_file.pool_of(hosts[0].layout)
    provisioning.create_volume(pool, hosts[0].layout.kubelet, VOLUME, MIN_CAPACITY, "", "")
    with pool.files(VOLUME) as root:
        fill(root)
        yield root


@asynccontextmanager
async def transfer(hosts: Hosts, output: list[str]) -> AsyncIterator[GroupCopy]:
    source, destination = (start_local(host.layout, host.name, output.append) for host in hosts)
    async with source as sender, destination as receiver:
        yield GroupCopy(sender, receiver, {VOLUME: CLAIM}, output.append)


async def test_a_replica_is_of_a_snapshot_and_the_next_one_sends_only_changes(hosts: Hosts, live: Path) -> None:
    await asyncio.sleep(SETTLE_NS / 1e9)
    with (live / "mapped").open("r+b") as file, mmap.mmap(file.fileno(), 0) as mapping:
        for content in (b"first", b"later"):
            mapping[:5] = b"early"
            output: list[str] = []
            async with transfer(hosts, output) as copy:
                await copy.copy_live()
                mapping[:5] = content
                await copy.finish_running()
                await copy.seal({VOLUME: 0})
            copies = hosts[1].copies(VOLUME)
            assert describe_tree(copies.path(copies.replicas()[0])) == describe_tree(live)
            assert any("took a snapshot" in line for line in output)
            assert any("copying 5." in line for line in output) == (content == b"first")


async def test_a_migration_has_the_last_changes_in_its_image_even_if_they_leave_no_trace(
    hosts: Hosts, live: Path
) -> None:
    async with transfer(hosts, []) as copy:
        await copy.copy_live()
        await copy.update_images()
        before = (live / "hard").stat()
        (live / "hard").write_bytes(os.urandom(before.st_size))
        os.utime(live / "hard", ns=(before.st_atime_ns, before.st_mtime_ns))
        before = (live / "large").stat()
        overwrite(live / "large", 0, b"in place")
        os.utime(live / "large", ns=(before.st_atime_ns, before.st_mtime_ns))
        os.link(live / "sparse", live / "dir/sparse")
        (live / "fifo").unlink()
        (live / "dir/empty").rmdir()
        (live / "dir/empty").symlink_to("/etc")
        await copy.finish_stopped()
        await copy.update_images()
        record = VolumeRecord(1, origin=(await copy.seal({VOLUME: 0}))[VOLUME])
        await copy.destination.call(NodeVolumes.promote, VOLUME, record, "", CLAIM)
        await copy.destination.call(NodeVolumes.import_files, VOLUME, CLAIM)
    pool = pool_file.pool_of(hosts[1].layout)
    assert pool.image(VOLUME)
    with pool.files(VOLUME) as root:
        assert describe_tree(root) == describe_tree(live)


def test_an_import_does_not_read_holes(hosts: Hosts) -> None:
    """Reading them would take longer than the test may."""
    files, pool = hosts[1].copies(VOLUME).live, pool_file.pool_of(hosts[1].layout)
    (files / "a").mkdir(parents=True)
    (files / "z").touch()
    overwrite(files / "z", 1 << 41, b"end")
    os.link(files / "z", files / "a/link")
    pool.import_files(VOLUME, MIN_CAPACITY)
    with pool.files(VOLUME) as root, (root / "a/link").open("rb") as file:
        assert (os.pread(file.fileno(), 9, 1 << 41), (root / "z").stat().st_nlink) == (b"end", 2)


async def test_a_reservation_keeps_other_transfers_out_and_takes_the_promoted_files(hosts: Hosts) -> None:
    host, large = hosts[1], replace(CLAIM, size="400Mi")
    pool, replica = pool_file.pool_of(host.layout), host.copies(VOLUME).directory / "replica.0.1"
    replica.mkdir(parents=True)
    (replica / "file").write_text("replicated")
    expected = describe_tree(replica)
    async with start_local(host.layout, "b", print) as first, start_local(host.layout, "b", print) as second:
        await first.call(NodeVolumes.reserve, {VOLUME: large})
        available = pool.available()
        with pytest.raises(AgentError, match="the pool has only"):
            await second.call(NodeVolumes.reserve, {"pvc-a": CLAIM, "pvc-b": CLAIM})
        assert pool.available() == available > MIN_CAPACITY + LOG_BYTES
        await first.call(NodeVolumes.promote, VOLUME, VolumeRecord(1, origin=replica.name), "", large)
        await first.call(NodeVolumes.import_files, VOLUME, large)
    assert pool.image(VOLUME)
    with pool.files(VOLUME) as root:
        assert describe_tree(root) == expected
