"""kill -9 during writes loses no acknowledged write: one member many times, and the leaders of three members.

`KILL_ROUNDS` sets how often; the default keeps the suite short.
"""

from __future__ import annotations

import asyncio
import os
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from component_base.rng import seeded
from component_base.rpc import RpcError
from skiff_pb.etcd import rpc_pb2
from tests.integration.etcd_raft.processes import (
    KV,
    MIXED,
    TIMEOUT,
    Credentials,
    MemberProcess,
    Writers,
    contents,
    status,
)
from tests.support.waiting import until

pytestmark = pytest.mark.slow
ROUNDS = int(os.environ.get("KILL_ROUNDS") or 4)


@pytest.fixture
def one(tmp_path: Path) -> Iterator[MemberProcess]:
    member = MemberProcess.make("one", tmp_path, None, "--snapshot-count=40")
    yield member
    member.end()


@pytest.fixture
def three(tmp_path: Path) -> Iterator[list[MemberProcess]]:
    credentials = Credentials(tmp_path)
    flags = ("--snapshot-count=20", "--snapshot-catchup-entries=5")  # An entry holds many requests.
    members = [MemberProcess.make(name, tmp_path, credentials, *flags, form) for name, form in MIXED]
    yield members
    for member in members:
        member.end()


def cluster_of(members: list[MemberProcess]) -> str:
    return ",".join(f"{m.name}={m.peer_url}" for m in members)


async def leader_of(members: list[MemberProcess]) -> MemberProcess:
    async with asyncio.timeout(TIMEOUT):
        while True:
            for member in members:
                if member.process is not None and member.process.poll() is None:
                    member_status = await status(member)
                    if member_status.leader and member_status.leader == member_status.header.member_id:
                        return member
            await asyncio.sleep(0.1)


@pytest.mark.timeout(300)
async def test_single_member_keeps_acknowledged_writes_across_kills(one: MemberProcess) -> None:
    rng = seeded(1)
    writers = Writers(one)
    for _ in range(ROUNDS):
        one.start()
        await one.ready()
        stored = await contents(one)
        assert {k: stored.get(k) for k in writers.acknowledged} == writers.acknowledged
        stop = asyncio.Event()
        enough = len(writers.acknowledged) + 50
        writing = asyncio.ensure_future(writers.write(8, stop))
        await until(lambda enough=enough: len(writers.acknowledged) >= enough, "50 writes")  # type: ignore[misc]
        await asyncio.sleep(0.5 * rng.random())
        one.kill()
        stop.set()
        await writing
    one.start()
    await one.ready()
    stored = await contents(one)
    assert {k: stored.get(k) for k in writers.acknowledged} == writers.acknowledged


def heap_megabytes(member: MemberProcess) -> int:
    assert member.process is not None
    return int(Path(f"/proc/{member.process.pid}/status").read_text().partition("RssAnon:")[2].split()[0]) >> 10


@pytest.mark.timeout(300)
async def test_large_values_leave_the_heap_and_survive_a_kill(one: MemberProcess) -> None:
    rng = seeded(2)
    values = {b"large%02d" % number: rng.getrandbits(8 << 20).to_bytes(1 << 20, "big") for number in range(60)}
    one.start()
    await one.ready()
    channel = one.channel()
    for key, value in values.items():
        await channel.unary(KV, "Put", rpc_pb2.PutRequest(key=key, value=value))
    await channel.close()
    assert heap_megabytes(one) < 120, "an empty member has 20 MB, the log's newest part 60, the newest values 16"
    assert await contents(one) == values
    one.kill()
    # The kill may interrupt a snapshot, whose file the next start removes. Spill files never have a name.
    assert not list(one.directory.glob("one/member/snap/tmp*"))
    one.start()
    await one.ready()
    assert await contents(one) == values
    await until(lambda: not list(one.directory.glob("one/member/snap/*.tmp")), "no temporary files")


@pytest.mark.timeout(300)
@pytest.mark.parametrize("failpoint", ["wal_before_sync", "wal_after_sync"])
async def test_a_crash_around_the_sync_is_survived(one: MemberProcess, failpoint: str) -> None:
    one.start()
    await one.ready()
    one.etcdctl("put", "a", "1")
    assert one.stop() == 0
    one.environment = {"SKIFF_FAILPOINTS": f"{failpoint}=crash"}
    one.start()
    assert one.ended() == 137
    one.environment = {}
    one.start()
    await one.ready()
    assert one.etcdctl("get", "a", "--print-value-only").strip() == "1"


@pytest.mark.timeout(300)
async def test_disk_failure_exits_with_error(one: MemberProcess) -> None:
    one.start()
    await one.ready()
    assert one.stop() == 0
    one.environment = {"SKIFF_FAILPOINTS": "wal_before_sync=error"}
    one.start()
    assert one.ended() == 1
    assert "cannot write the log" in one.log


@pytest.mark.timeout(300)
async def test_three_members_lose_their_leader_and_no_acknowledged_write(three: list[MemberProcess]) -> None:
    for member in three:
        member.start(cluster_of(three))
    for member in three:
        await member.ready()
    writers = Writers(*three)
    for _ in range(max(2, ROUNDS // 2)):
        stop = asyncio.Event()
        writing = asyncio.ensure_future(writers.write(6, stop))
        await until(lambda: len(writers.acknowledged) > 0, "a first write")
        await asyncio.sleep(0.5)
        victim = await leader_of(three)
        victim.kill()
        await leader_of(three)
        onward = len(writers.acknowledged) + 20  # More requests than were in flight.
        await until(lambda onward=onward: len(writers.acknowledged) >= onward, "writes without the old leader")  # type: ignore[misc]
        stop.set()
        await writing
        victim.start(cluster_of(three))
        await victim.ready()
    for member in three:
        stored = await contents(member)
        assert {k: stored.get(k) for k in writers.acknowledged} == writers.acknowledged


@pytest.mark.timeout(300)
async def test_a_member_that_was_away_long_catches_up_by_snapshot(three: list[MemberProcess]) -> None:
    for member in three:
        member.start(cluster_of(three))
    for member in three:
        await member.ready()
    lagging = next(m for m in three if m is not three[0])
    lagging.kill()
    writers = Writers(*(m for m in three if m is not lagging))
    await writers.write(20, asyncio.Event(), count=800)
    lagging.start(cluster_of(three))
    await lagging.ready()
    assert "received a snapshot" in lagging.log
    stored = await contents(lagging)
    assert {k: stored.get(k) for k in writers.acknowledged} == writers.acknowledged


@pytest.mark.timeout(300)
async def test_a_leader_that_stands_still_is_replaced_and_follows_when_it_wakes(three: list[MemberProcess]) -> None:
    """SIGSTOP looks like a paused virtual machine: connections stay open, and the clock jumps."""
    for member in three:
        member.start(cluster_of(three))
    for member in three:
        await member.ready()
    sleeper = await leader_of(three)
    others = [m for m in three if m is not sleeper]
    term = (await status(sleeper)).raftTerm
    assert sleeper.process is not None
    sleeper.process.send_signal(signal.SIGSTOP)
    try:
        writers = Writers(*others)
        await writers.write(4, asyncio.Event(), count=200)
    finally:
        sleeper.process.send_signal(signal.SIGCONT)
    await sleeper.ready()
    assert (await status(sleeper)).raftTerm > term
    stored = await contents(sleeper)
    assert {k: stored.get(k) for k in writers.acknowledged} == writers.acknowledged


@pytest.fixture
def small_disk(tmp_path: Path) -> Iterator[Path]:
    directory = tmp_path / "disk"
    directory.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=40m", "tmpfs", str(directory)], check=True)
    yield directory
    subprocess.run(["umount", "-l", str(directory)], check=True)


@pytest.mark.root
@pytest.mark.skipif(os.geteuid() != 0, reason="mounts a file system")
@pytest.mark.timeout(300)
async def test_full_disk_exits_without_data_loss(small_disk: Path) -> None:
    member = MemberProcess.make("one", small_disk, None, "--snapshot-count=1000000")
    try:
        member.start()
        await member.ready()
        written = await write_until_rejected(member)
        assert member.ended() == 1
        assert "No space left on device; free space or repair the disk" in member.log
        enlarge(small_disk)
        member.start()
        await member.ready()
        assert set(await contents(member)) >= {b"k%d" % n for n in range(written)}
    finally:
        member.end()


async def write_until_rejected(member: MemberProcess) -> int:
    channel, written = member.channel(), 0
    try:
        while True:
            put = rpc_pb2.PutRequest(key=b"k%d" % written, value=bytes(200_000))
            await channel.unary(KV, "Put", put, timeout=TIMEOUT)
            written += 1
    except RpcError:
        return written
    finally:
        await channel.close()


def enlarge(disk: Path) -> None:
    subprocess.run(["mount", "-o", "remount,size=200m", str(disk)], check=True)


@pytest.mark.timeout(300)
async def test_force_new_cluster_from_last_member(three: list[MemberProcess]) -> None:
    for member in three:
        member.start(cluster_of(three))
    for member in three:
        await member.ready()
    writers = Writers(*three)
    await writers.write(8, asyncio.Event(), count=500)
    survivor = three[1]
    # A linearizable read waits until the member has applied what the others acknowledged.
    assert len(await contents(survivor)) >= 500
    for member in three:
        member.kill()
    survivor.extra = (*survivor.extra, "--force-new-cluster")
    survivor.start(cluster_of(three))
    await survivor.ready()
    stored = await contents(survivor)
    assert {k: stored.get(k) for k in writers.acknowledged} == writers.acknowledged
    # The others may have had later revisions, which clients have seen.
    seen = survivor.etcdctl("get", "k", "--rev=2000", check=False)
    assert "required revision has been compacted" in seen
    assert len(survivor.etcdctl("member", "list").strip().splitlines()) == 1
    survivor.etcdctl("put", "alone", "1")
    survivor.kill()
    survivor.extra = survivor.extra[:-1]
    survivor.start(cluster_of(three))
    await survivor.ready()
    assert survivor.etcdctl("get", "alone", "--print-value-only").strip() == "1"
