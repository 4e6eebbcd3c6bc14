"""What an update of a replica costs, what it leaves alone, and what it reports."""

import asyncio
import os
import subprocess
from collections.abc import Callable
from pathlib import Path
from unittest.mock import Mock

import pytest

from component_base import sparse_files
from component_base.durability import sync_filesystem
from component_base.safe_paths import disk_usage
from contracts.local_path_volumes import ALL_COPIES
from kubelet.volumes import tree_updates, volume_copies
from kubelet.volumes.tree_updates import Metadata
from skiff.backup.capture.scan import CaptureError
from skiff.health import cluster_storage
from skiff.volumes.agent import delta_receiver, delta_sender, differing_files, outgoing_delta
from skiff.volumes.agent.blocks import MIN_BLOCK_BYTES
from skiff.volumes.agent.delta_messages import Batch, Item, Outcome, Written, encode
from skiff.volumes.agent.delta_receiver import DeltaReceiver
from tests.integration.test_replica_properties import site  # noqa: F401 - a fixture
from tests.support.file_operations import overwrite
from tests.support.hosts.block_io import drop_cached_pages
from tests.support.local_transfers import LocalTransfers
from tests.support.storage_agents import copy_tree, describe_tree

# ruff: noqa: F811
pytestmark = pytest.mark.root
VOLUME, FILE, SIZE = "pvc-1", "directory/large", 2_000_000


@pytest.fixture(autouse=True)
def large_file(site: LocalTransfers) -> None:
    (site.live / "directory").mkdir()
    (site.live / FILE).write_bytes(os.urandom(SIZE))


def damage(path: Path) -> None:
    before = path.stat()
    overwrite(path, 100_000, b"damaged")
    os.utime(path, ns=(before.st_atime_ns, before.st_mtime_ns))


async def test_only_the_changed_blocks_of_a_busy_file_are_staged_and_written(site: LocalTransfers) -> None:
    await site.replicate_idle()
    inode, untouched, staged = (site.replica / FILE).stat().st_ino, (site.replica / "kept").stat().st_ctime_ns, []
    site.before_call = lambda _: overwrite(site.live / FILE, 500_000, os.urandom(9))
    site.pods.after = lambda: staged.append(disk_usage(site.source.copies(VOLUME).work)[0])
    copy = await site.replicate()
    assert max(staged[0], site.sent_bytes, copy.written_bytes[VOLUME]) < 3 * MIN_BLOCK_BYTES
    assert ((site.replica / FILE).stat().st_ino, (site.replica / "kept").stat().st_ctime_ns) == (inode, untouched)


async def test_a_renamed_directory_sends_nothing(site: LocalTransfers) -> None:
    await site.replicate_idle()
    (site.live / "directory").rename(site.live / "renamed")
    copy = await site.replicate_idle()
    assert (site.sent_bytes, copy.written_bytes[VOLUME] < 50_000) == (0, True)


@pytest.mark.parametrize("change", [damage, lambda path: path.chmod(0o600)])
async def test_a_file_that_another_copy_shares_is_not_changed(
    site: LocalTransfers, change: Callable[[Path], None]
) -> None:
    await site.replicate_idle()
    copy_tree(site.replica, site.destination.store.trash, "--link")
    before = describe_tree(site.destination.store.trash)
    change(site.live / FILE)
    await site.replicate_idle()
    assert describe_tree(site.destination.store.trash) == before


@pytest.mark.slow
@pytest.mark.parametrize("node", [delta_sender, delta_receiver])
async def test_a_reboot_writes_only_what_differs(
    site: LocalTransfers, monkeypatch: pytest.MonkeyPatch, node: object
) -> None:
    await site.replicate_idle()
    monkeypatch.setattr(node, "boot_id", lambda: "second")
    copy = await site.replicate_idle()
    assert (site.sent_bytes, copy.written_bytes[VOLUME], copy.outcomes[VOLUME].difference) == (0, 0, "")
    assert "has rebooted" in copy.outcomes[VOLUME].fallback
    damage(site.replica / FILE)
    monkeypatch.setattr(node, "boot_id", lambda: "third")
    assert (await site.replicate_idle()).outcomes[VOLUME].difference == f"'/{FILE}'"
    assert (await site.replicate_idle()).outcomes[VOLUME] == Outcome()


@pytest.mark.slow
async def test_each_file_is_compared_now_and_then(site: LocalTransfers, monkeypatch: pytest.MonkeyPatch) -> None:
    await site.replicate_idle()
    damage(site.replica / FILE)
    monkeypatch.setattr(outgoing_delta, "SCRUB_SECONDS", 0)
    monkeypatch.setattr(outgoing_delta, "SCRUB_PARTS", 3)
    assert sorted([(await site.replicate()).outcomes[VOLUME].difference for _ in range(3)]) == ["", "", f"'/{FILE}'"]
    assert describe_tree(site.replica) == describe_tree(site.live)


@pytest.mark.slow
async def test_a_file_that_rots_at_the_source_survives_beside_the_replica(
    site: LocalTransfers, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    await site.replicate_idle()
    good, image = (site.live / FILE).read_bytes(), tmp_path / "disk.img"
    sync_filesystem(site.live)
    mapping = f"bmap <{(site.live / FILE).stat().st_ino}> 0"
    block = int(await asyncio.to_thread(lambda: subprocess.check_output(["debugfs", "-R", mapping, image])))
    for boot in ("second", "third"):
        overwrite(image, block * 4096, boot.encode())
        drop_cached_pages(site.live / FILE)
        monkeypatch.setattr(delta_sender, "boot_id", Mock(return_value=boot))
        copy = await site.replicate_idle()
        assert (copy.outcomes[VOLUME].difference, copy.kept_files) == (f"'/{FILE}'", {VOLUME: 1})
        assert [path.read_bytes() == good for path in site.copies.differed.iterdir()] == [True]
    [finding] = cluster_storage._diverged(site.destination.store)
    assert str(site.copies.differed) in finding.hint


async def test_only_files_of_the_replica_that_fit_are_kept(site: LocalTransfers, tmp_path: Path) -> None:
    (tmp_path / "marker").touch()
    (site.live / "link").symlink_to(tmp_path)
    await site.replicate_idle()
    site.copies.work.mkdir()
    paths = b"link/marker", b"link", b"../transfer.lock", b"", FILE.encode(), b"kept"
    assert differing_files.keep(site.copies, site.replica, paths, SIZE // 2) == 1


@pytest.mark.slow
@pytest.mark.parametrize("is_damaged", [True, False])
async def test_a_replica_whose_update_is_stuck_can_be_dropped(
    site: LocalTransfers, monkeypatch: pytest.MonkeyPatch, is_damaged: bool
) -> None:
    await site.replicate_idle()
    damage(site.live / FILE)
    monkeypatch.setattr(tree_updates, "apply", Mock(side_effect=OSError))
    with pytest.raises(OSError):
        await site.replicate()
    assert site.copies.drop(["restored.0.1"], 0)
    [stuck] = site.copies.copies()
    if is_damaged:
        (site.copies.journal.directory / "header").write_text("damaged")
    assert site.copies.drop([ALL_COPIES if is_damaged else str(stuck)], 0)
    assert not any(site.copies.directory.rglob("large"))
    assert (site.copies.copies(), site.destination.store.trashed()) == ([], []), "a torn tree is no copy"


async def test_a_damaged_record_costs_only_reading(site: LocalTransfers) -> None:
    await site.replicate_idle()
    record = site.source.copies(VOLUME).directory / delta_sender.SENT_RECORD
    os.truncate(record, record.stat().st_size - 1)
    copy = await site.replicate_idle()
    assert (copy.written_bytes[VOLUME], "no record" in copy.outcomes[VOLUME].fallback) == (0, True)


async def test_holes_are_not_read(site: LocalTransfers, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sparse_files, "read", read := Mock(wraps=sparse_files.read))
    for offset in (1 << 33, 1 << 32):
        overwrite(site.live / "kept", offset, b"data")
        await site.replicate()
        with (site.replica / "kept").open("rb") as file:
            assert os.pread(file.fileno(), 5, offset - 1) == b"\0data"
    assert sum(call.args[2] for call in read.call_args_list) < 10 * SIZE
    assert (site.replica / "kept").stat().st_blocks < 100


@pytest.mark.parametrize("is_within_file", [True, False])
async def test_an_interrupted_first_copy_continues(site: LocalTransfers, is_within_file: bool) -> None:
    def interrupt(method: object) -> None:
        if method is (DeltaReceiver.accept if is_within_file else DeltaReceiver.end_round):
            raise ConnectionError

    site.before_call = interrupt
    with pytest.raises(ConnectionError):
        await site.replicate()
    volume_copies.remove_abandoned_work(site.destination.store)
    assert site.copies.copies() == []
    [received] = (path for path in site.copies.partial.rglob("*") if path.stat().st_size == SIZE)
    os.truncate(received, SIZE * 3 // 4)
    damage(received)  # as by a power loss
    site.before_call = Mock()
    await site.replicate_idle()
    assert SIZE / 4 < site.sent_bytes < SIZE / 3
    assert not site.copies.partial.exists()


async def test_a_first_copy_that_is_not_continued_expires(site: LocalTransfers) -> None:
    with site.transfer() as copy:
        await copy.copy_live()
    os.utime(site.copies.partial, (0, 0))
    volume_copies.remove_abandoned_work(site.destination.store)
    assert not site.copies.partial.exists()


@pytest.mark.slow
async def test_changes_that_exceed_the_memory_leave_the_replica_alone(
    site: LocalTransfers, monkeypatch: pytest.MonkeyPatch
) -> None:
    await site.replicate_idle()
    before = describe_tree(site.replica)
    monkeypatch.setattr(delta_receiver, "memory_limit", lambda: 0)
    damage(site.live / FILE)
    with site.transfer() as copy:
        await copy.copy_live()
        assert describe_tree(site.copies.work / VOLUME) != describe_tree(site.replica) == before
    await site.replicate_idle()


@pytest.mark.slow
@pytest.mark.parametrize("is_dropped", [True, False])
async def test_the_kubelet_completes_a_committed_update(site: LocalTransfers, is_dropped: bool) -> None:
    await site.replicate_idle()
    damage(site.live / FILE)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(tree_updates, "apply", Mock(side_effect=OSError))
        with pytest.raises(OSError):
            await site.replicate()
    assert not any(site.copies.directory.glob("replica.*")), "an earlier version would promote it"
    if is_dropped:
        site.copies.drop([ALL_COPIES], 0)
    else:
        volume_copies.remove_abandoned_work(site.destination.store)
    tree = site.destination.store.trashed()[0].path if is_dropped else site.replica
    assert describe_tree(tree) == describe_tree(site.live)
    assert os.listdir(site.destination.store.copies) == [VOLUME]


@pytest.mark.slow
@pytest.mark.parametrize("path", [b"link/marker", b"../marker", b"/marker", b"missing/marker", b"kept/marker", b""])
async def test_a_forged_path_is_rejected_before_the_commit(site: LocalTransfers, path: bytes, tmp_path: Path) -> None:
    (site.live / "link").symlink_to(tmp_path)
    await site.replicate_idle()
    item = Item("1", [b"valid"], Metadata(0o100600, 0, 0, (0, 0)), b"", MIN_BLOCK_BYTES)
    item.paths = [path]

    async def forge() -> None:
        with site.transfer() as copy:
            await copy.copy_live()
            await copy.destination.call(DeltaReceiver.compare, VOLUME, encode(Batch([item])))
            await copy.destination.call(DeltaReceiver.accept, VOLUME, encode(Written()), False)
            await copy.seal({VOLUME: 0})

    with pytest.raises(CaptureError, match=r"malformed|without its directory"):
        await forge()
    assert not any("marker" in names for _, _, names in os.walk(tmp_path))
    assert describe_tree(site.replica) == describe_tree(site.live)
