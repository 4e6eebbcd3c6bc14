"""Two real agents copy a volume, and the copy is compared with the original."""

import asyncio
import mmap
import os
import random
import shutil
import subprocess
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from unittest.mock import AsyncMock

import pytest

from kubelet.volumes.local_path_store import DIVERGED, MIGRATED, ClaimRecord, LocalPathVolumeStore
from skiff.backup.capture.scan import SETTLE_NS
from skiff.node.config.component_processes import storage_agent_command
from skiff.operations import agent_client, protocol
from skiff.operations.agent_client import AgentError, start_local
from skiff.volumes import copying
from skiff.volumes.agent.file_list import Round
from skiff.volumes.agent.receiver import Receiver
from skiff.volumes.agent.sender import Sender
from skiff.volumes.agent.volumes import NodeVolumes
from skiff.volumes.copying import GroupCopy
from tests.support.file_operations import ACL, NET_BIND_SERVICE
from tests.support.storage_agents import StorageHost, describe_tree

pytestmark = [pytest.mark.slow, pytest.mark.root]
VOLUME = "pvc-1"


class Pair:
    def __init__(self, directory: Path) -> None:
        self.source, self.destination = StorageHost(directory / "a"), StorageHost(directory / "b")
        self.live, self.copies = self.source.copies(VOLUME).live, self.destination.copies(VOLUME)
        self.live.mkdir()
        self.output: list[str] = []

    @property
    def replica(self) -> Path:
        [replica] = self.copies.copies()
        return self.copies.path(replica)

    @asynccontextmanager
    async def transfer(self) -> AsyncIterator[GroupCopy]:
        self.output.clear()
        source, destination = (start_local(host.layout, host.name, print) for host in (self.source, self.destination))
        async with source as sender, destination as receiver:
            yield GroupCopy(sender, receiver, {VOLUME: ClaimRecord("shop", "data")}, self.output.append)

    async def finish(self, copy: GroupCopy) -> None:
        await copy.finish_stopped()
        copy.check_complete()
        await copy.seal({VOLUME: 0})
        assert describe_tree(self.replica) == describe_tree(self.live)

    async def replicate(self) -> None:
        async with self.transfer() as copy:
            await copy.copy_live()
            await self.finish(copy)


@pytest.fixture
def pair(tmp_path: Path) -> Iterator[Pair]:
    """The destination has a small disk of its own, so that the host's free space does not matter."""
    disk = tmp_path / "b"
    disk.mkdir()
    subprocess.run(["mkfs.ext4", "-q", "-I256", "-b1024", tmp_path / "image", "64M"], check=True, capture_output=True)
    subprocess.run(["mount", "-o", "loop", tmp_path / "image", disk], check=True)
    yield Pair(tmp_path)
    subprocess.run(["umount", "-l", disk], check=True)


def fill(live: Path) -> None:
    (live / "dir/empty").mkdir(parents=True)
    for name in (
        "dir/file",
        "#comment",
        "-option",
        "new\nline",
        "*",
        "back\\#012slash",
        os.fsdecode(b"\xff"),
        "mapped",
    ):
        (live / name).write_bytes(os.urandom(4096))
    (live / "large").write_bytes(os.urandom(5_000_000))
    os.link(live / "dir/file", live / "hard")
    (live / "absolute").symlink_to("/etc/hostname")
    (live / "up").symlink_to("../..")
    os.mkfifo(live / "fifo")
    os.mknod(live / "null", 0o20600, os.makedev(1, 3))
    for path in (live, live / "dir/file", live / "absolute"):
        os.lchown(path, 70, 100_000)
    (live / "dir/file").chmod(0o6711)
    for key in ("user.note", "trusted.overlay.opaque", "user.rsync.%note"):
        os.setxattr(live / "dir", key, b"y" * 40)
    for name in ("", "dir/empty", "dir/file", "absolute", "null", "new\nline"):
        for key in ("trusted.note", "security.note"):
            os.setxattr(live / name, key, b"z" * 40, follow_symlinks=False)
    os.setxattr(live / "dir/file", "security.capability", NET_BIND_SERVICE)
    os.setxattr(live / "*", "system.posix_acl_access", ACL)
    os.setxattr(live / "dir", "system.posix_acl_default", ACL)
    with (live / "sparse").open("wb") as file:
        file.seek(70_000_000)
        file.write(b"end")


def force_rsync(monkeypatch: pytest.MonkeyPatch) -> None:
    """Makes transfers use rsync, as they do for a volume that has too many files to list."""
    monkeypatch.setattr(GroupCopy, "_begin_blocks", AsyncMock(return_value="the test asks for it"))


@pytest.mark.parametrize("transport", ["blocks", "rsync"])
async def test_everything_survives_also_writes_that_leave_no_trace(
    pair: Pair, monkeypatch: pytest.MonkeyPatch, transport: str
) -> None:
    if transport == "rsync":
        force_rsync(monkeypatch)
    live = pair.live
    fill(live)
    with (live / "mapped").open("r+b") as file, mmap.mmap(file.fileno(), 0) as mapping:
        mapping[:5] = b"first"  # later writes to the dirty page change no timestamp
        await asyncio.sleep(SETTLE_NS / 1e9 + 0.1)
        async with pair.transfer() as copy:
            await copy.copy_live()
            mapping[:5] = b"later"
            mapping.close()
            before = (live / "-option").stat()
            (live / "-option").write_bytes(os.urandom(4096))
            os.utime(live / "-option", ns=(before.st_atime_ns, before.st_mtime_ns))
            await pair.finish(copy)
    assert pair.output[-1].startswith("copying 0.0 MB"), "unchanged files are not read while the pods are stopped"
    assert (pair.replica / "sparse").stat().st_blocks < 100

    complete = describe_tree(pair.replica)
    (live / "dir/file").chmod(0o600)
    (live / "#comment").unlink()
    (live / "up").unlink()
    (live / "up").mkdir()
    (live / "up/marker").write_text("not through the link")
    with (live / "large").open("r+b") as file:
        file.write(b"changed")
    async with pair.transfer() as copy:
        await copy.copy_live()
        assert copy.source.relayed_bytes < 500_000, "only differences are sent"
        assert describe_tree(pair.replica) == complete, "an interruption here would leave the last replica intact"
        await pair.finish(copy)
    assert bool(copy.outcomes[VOLUME].fallback) == (transport == "rsync")


@pytest.mark.long
async def test_an_idle_volume_sends_nothing_and_a_damaged_replica_is_repaired(pair: Pair) -> None:
    fill(pair.live)
    await asyncio.sleep(SETTLE_NS / 1e9 + 0.1)
    await pair.replicate()
    first = pair.replica
    await pair.replicate()
    assert (pair.output, first.exists()) == ([], False)
    (pair.replica / "large").unlink()
    (pair.replica / "surplus").touch()
    await pair.replicate()


async def test_a_full_disk_and_an_emptied_source_leave_the_replica_alone(pair: Pair) -> None:
    (pair.live / "file").write_text("saved")
    await pair.replicate()
    complete = describe_tree(pair.replica)
    async with pair.transfer() as copy:
        (pair.live / "file").write_bytes(b"x" * 60_000_000)
        with pytest.raises(AgentError, match=r"node b: .* is too full"):
            await copy.copy_live()
        (pair.live / "file").unlink()
        with pytest.raises(AgentError, match="is empty, unlike its replica"):
            await copy.copy_live()
        pair.live.rmdir()
        with pytest.raises(AgentError, match="is missing"):
            await copy.copy_live()
    assert describe_tree(pair.replica) == complete
    assert not pair.copies.work.exists()


@pytest.mark.long
async def test_a_source_that_sends_more_than_it_announced_is_stopped(pair: Pair) -> None:
    (pair.live / "file").write_text("small")
    async with pair.transfer() as copy:
        await copy.source.call(Sender.begin, VOLUME, "", False)
        planned = (await copy.source.call(Sender.plan_round, False))[VOLUME]
        (pair.live / "file").write_bytes(os.urandom(80_000_000))
        calls = copy.destination.call(Receiver.receive, VOLUME, planned), copy.source.call(Sender.send, VOLUME)
        with pytest.raises(AgentError, match=r"too full|No space left"):
            await copying.relay(copy.source, copy.destination, 0, print, *calls)
    assert not pair.copies.work.exists()


@pytest.mark.long
async def test_blocks_that_do_not_fit_are_stopped_and_removed(pair: Pair) -> None:
    (pair.live / "file").write_bytes(b"x" * 35_000_000)
    await pair.replicate()
    complete = describe_tree(pair.replica)
    (pair.live / "file").write_bytes(os.urandom(35_000_000))
    with pytest.raises(AgentError, match="too full"):
        await pair.replicate()
    assert (describe_tree(pair.replica), pair.copies.partial.exists()) == (complete, False)


@pytest.mark.long
async def test_a_whole_tree_is_streamed_and_compared_by_content(pair: Pair) -> None:
    async with pair.transfer() as copy:
        await copy.source.call(Receiver.begin, VOLUME, ClaimRecord())
        fill(tree := pair.source.copies(VOLUME).work / VOLUME)
        for _ in range(2):
            whole = Round(None, True, 0, True)
            assert not await copying.send_round(
                copy.source, copy.destination, Sender.send_extracted, VOLUME, whole, 0, print
            )
            assert describe_tree(pair.copies.work / VOLUME) == describe_tree(tree)
            (tree / "large").unlink(missing_ok=True)
            with suppress(OSError):
                os.removexattr(tree / "dir", "trusted.overlay.opaque")


@pytest.mark.long
async def test_what_the_destination_cannot_store_marks_its_replica(pair: Pair, monkeypatch: pytest.MonkeyPatch) -> None:
    """It may not create devices, as in a container, and ext4 has only one block for a file's attributes."""
    prefix = "setpriv", "--bounding-set=-mknod", "--inh-caps=-mknod"
    monkeypatch.setattr(agent_client, "storage_agent_command", lambda layout: [*prefix, *storage_agent_command(layout)])
    (pair.live / "file").write_text("old")
    await pair.replicate()
    complete, described = pair.replica, describe_tree(pair.replica)
    (pair.live / "file").write_text("new")
    os.mknod(pair.live / "device", 0o20600, os.makedev(1, 3))
    for name in ("trusted", "user"):
        (pair.live / name).mkdir()
        os.setxattr(pair.live / name, f"{name}.large", b"x" * 3000)
    for expected in ("special file '/device' and 2 more", "attribute 'trusted.large' of '/trusted' .* and 1 more"):
        async with pair.transfer() as copy:
            for step in (copy.copy_live(), copy.finish_stopped()):
                await step
                with pytest.raises(AgentError, match=f"node b cannot store the {expected}"):
                    copy.check_complete()
            name = (await copy.seal({VOLUME: 0}))[VOLUME]
            found = await copy.destination.call(NodeVolumes.inspect, VOLUME)
        assert (found.gaps, found.report.copies) == ({name: copy.gaps[VOLUME]}, (complete.name, name))
        assert (pair.copies.directory / name / "file").read_text() == "new"
        assert describe_tree(complete) == described
        (pair.live / "device").unlink(missing_ok=True)
    for name in ("trusted", "user"):
        os.removexattr(pair.live / name, f"{name}.large")
    await pair.replicate()


@pytest.mark.parametrize("key", ["trusted.note", "security.note"])
async def test_nothing_is_dropped_if_a_node_cannot_check_attributes(
    pair: Pair, monkeypatch: pytest.MonkeyPatch, key: str
) -> None:
    force_rsync(monkeypatch)
    monkeypatch.setitem(protocol.METHODS, Receiver.expect_attributes, protocol.Method("unknown", None))
    os.setxattr(pair.live, key, b"kept")
    with pytest.raises(AgentError, match="run `skiff upgrade` there"):
        await pair.replicate()


def change_randomly(live: Path, rng: random.Random) -> None:
    first, second = (live.joinpath(*rng.choices("abc", k=rng.randint(1, 3))) for _ in range(2))
    with suppress(OSError):
        match rng.randrange(10):
            case 0 | 1:
                first.mkdir(parents=True)
            case 2 | 3 | 4:
                first.write_bytes(rng.randbytes(rng.choice((10, 10, 300_000))))
            case 5:
                first.rename(second)
            case 6:
                os.link(first, second)
            case 7:
                os.setxattr(first, rng.choice(("user.a", "trusted.a")), rng.randbytes(50))
            case 8:
                first.unlink()
            case 9:
                shutil.rmtree(first)


@pytest.mark.long
@pytest.mark.timeout(900)
@pytest.mark.parametrize("seed", range(2))
async def test_a_volume_that_changes_randomly_during_its_transfers(pair: Pair, seed: int) -> None:
    rng = random.Random(seed)
    (pair.live / "kept").touch()
    for _ in range(8):
        async with pair.transfer() as copy:
            live_rounds = asyncio.ensure_future(copy.copy_live())
            while not live_rounds.done():
                change_randomly(pair.live, rng)
                await asyncio.sleep((0.001, 0.1)[seed])
            await live_rounds
            await pair.finish(copy)


@pytest.mark.long
async def test_times_within_the_second_of_the_transfer_are_exact(pair: Pair) -> None:
    async with pair.transfer() as copy:
        await copy.copy_live()
        now = int(pair.live.stat().st_mtime)
        for second in range(now, now + 60):
            (pair.live / f"link-{second}").symlink_to("target")
            (pair.live / f"directory-{second}").mkdir()
            for path in pair.live.glob(f"*-{second}"):
                os.utime(path, (second, second), follow_symlinks=False)
        await pair.finish(copy)


@pytest.mark.parametrize("has_trash", [False, True])
def test_a_migration_frees_a_disk_that_the_volume_has_filled(pair: Pair, has_trash: bool) -> None:
    copies, store = pair.copies, LocalPathVolumeStore(pair.copies.live.parent)
    for directory in (copies.live, *([store.trash, copies.directory] if has_trash else [])):
        directory.mkdir(parents=True)
    with suppress(OSError), (copies.live / "file").open("wb") as file:
        os.posix_fallocate(file.fileno(), 0, 1 << 30)
    with suppress(OSError):
        for number in range(10_000):  # each takes one of the last blocks
            (copies.live / str(number)).mkdir()
    if not has_trash:
        with pytest.raises(OSError, match="No space left"):
            copies.retire(1, "a", DIVERGED, 0)
        assert (copies.live / "file").exists()
    copies.retire(1, "a", MIGRATED, 0)
    assert copies.state().supersededBy == 1
    assert not store.is_disk_low()
