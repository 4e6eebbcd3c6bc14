"""Updates of a replica that cannot be read, or for which a node lacks inodes, space or memory."""

import errno
import os
import tracemalloc
from collections.abc import Iterator
from contextlib import closing, suppress
from itertools import count
from pathlib import Path

import pytest

from component_base import sparse_files
from component_base.sparse_files import PAGE_BYTES
from kubelet.volumes.replica_journal import Journal
from kubelet.volumes.tree_updates import Metadata
from skiff.backup.capture.scan import CaptureError
from skiff.errors import CommandError
from skiff.volumes.agent import delta_receiver, outgoing_delta
from skiff.volumes.agent.blocks import KEY_BYTES, MIN_BLOCK_BYTES, Hasher
from skiff.volumes.agent.delta_messages import Batch, Item
from skiff.volumes.agent.pending_update import PendingUpdate
from tests.support.file_operations import overwrite
from tests.support.local_transfers import LocalTransfers
from tests.support.loop_disks import LoopDisk
from tests.support.storage_agents import describe_tree

pytestmark = pytest.mark.root
INODES = 128


@pytest.fixture
def site(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[LocalTransfers]:
    with closing(LoopDisk(tmp_path / "b", megabytes=32, inodes=INODES)):
        site = LocalTransfers(tmp_path, monkeypatch)
        (site.live / "file").write_bytes(os.urandom(100_000))
        yield site


async def test_too_many_directories_are_refused_before_the_commit(site: LocalTransfers) -> None:
    await site.replicate_idle()
    before = describe_tree(site.replica)
    for number in range(INODES):
        (site.live / str(number)).mkdir()
    with pytest.raises(CommandError, match="too few free inodes"):
        await site.replicate()
    assert describe_tree(site.replica) == before


async def test_a_first_copy_does_not_take_the_last_inodes(site: LocalTransfers) -> None:
    for number in range(INODES):
        (site.live / str(number)).mkdir()
    with pytest.raises(CommandError, match="too few free inodes"):
        await site.replicate()


async def test_the_inodes_run_out_after_the_commit(site: LocalTransfers, monkeypatch: pytest.MonkeyPatch) -> None:
    commit = Journal.commit

    def commit_and_fill(copies: Path, names: dict[str, tuple[str, str]]) -> None:
        commit(copies, names)
        with suppress(OSError):
            for number in count():
                (copies.parent / f"filler{number}").touch()

    await site.replicate_idle()
    (site.live / "a/b/c/d/e").mkdir(parents=True)
    monkeypatch.setattr(Journal, "commit", commit_and_fill)
    await site.replicate_idle()


async def test_an_unreadable_file_is_replaced(site: LocalTransfers, monkeypatch: pytest.MonkeyPatch) -> None:
    await site.replicate_idle()
    damaged, read = (site.replica / "file").stat(), sparse_files.read

    def read_or_fail(file: int, offset: int, length: int) -> bytes:
        if os.path.samestat(os.fstat(file), damaged):
            raise OSError(errno.EIO, os.strerror(errno.EIO))
        return read(file, offset, length)

    monkeypatch.setattr(sparse_files, "read", read_or_fail)
    monkeypatch.setattr(delta_receiver, "boot_id", lambda: "second")
    assert (await site.replicate_idle()).outcomes["pvc-1"].difference == "'/file'"
    assert (site.replica / "file").stat().st_ino != damaged.st_ino


def test_holes_take_no_memory_on_the_destination(tmp_path: Path) -> None:
    def peak_bytes(holes: int) -> int:
        with (tmp_path / "file").open("wb") as file:
            for number in range(holes):
                os.pwrite(file.fileno(), b"x", 2 * number * PAGE_BYTES)
        item = Item("1", [b"file"], Metadata.read(file.name), b"file", MIN_BLOCK_BYTES)
        update = PendingUpdate(tmp_path, tmp_path / "data", tmp_path, Hasher(bytes(KEY_BYTES)))
        tracemalloc.start()
        try:
            update.compare(Batch([item]))
            return tracemalloc.get_traced_memory()[1]
        finally:
            tracemalloc.stop()

    assert peak_bytes(2200) - peak_bytes(200) < 2000 * 30  # the digests, which have a limit


async def test_the_source_limits_the_ranges_of_a_file(site: LocalTransfers, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(outgoing_delta, "MAX_FILE_RANGES", 3)
    for number in range(5):
        overwrite(site.live / "file", number << 20, b"data")
    with pytest.raises(CaptureError, match="too many holes"):
        await site.replicate()
