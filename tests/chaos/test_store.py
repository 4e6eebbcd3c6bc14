"""The datastore's members as processes in network namespaces, under load, while the tests break things.

Each test ends with the checkers that also check the simulation: no acknowledged write is lost, the history is strictly
serializable, and every watch kept its promises. `CHAOS_KILLS` sets how often the leader is killed.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import shutil
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from component_base.rng import seeded
from tests.chaos.lab import Lab, drop_inbound, drop_outbound, laboratory
from tests.integration.etcd_raft.load import Load, now
from tests.integration.etcd_raft.test_crashes import leader_of

KILLS = int(os.environ.get("CHAOS_KILLS") or 200)
RESUMES_WITHIN = 2.0
TIMEOUT = 30.0
FLAGS = ("--snapshot-count=200", "--snapshot-catchup-entries=20")

pytestmark = [
    pytest.mark.opt_in,
    pytest.mark.root,
    pytest.mark.timeout(0),
]


@pytest.fixture
def lab(tmp_path: Path) -> Iterator[Lab]:
    with laboratory(tmp_path) as created:
        created.members = [created.member(number, flags=FLAGS) for number in (1, 2, 3)]
        yield created


async def started(lab: Lab) -> None:
    for member in lab.members:
        member.start(lab.cluster)
    for member in lab.members:
        await member.ready()


async def test_the_leader_killed_again_and_again_loses_nothing_and_writes_resume(lab: Lab) -> None:
    await started(lab)
    pauses: list[float] = []
    async with Load(lab.members, seeded(1)) as load:
        for _ in range(KILLS):
            await load.answered_since(now(), TIMEOUT)
            victim = await leader_of(lab.members)
            moment = now()
            victim.kill()
            pauses.append(await load.answered_since(moment, TIMEOUT))
            victim.start(lab.cluster)
            await victim.ready()
    chronicle = await load.verify_history(*lab.members)
    ordered = sorted(pauses)
    print(
        f"{KILLS} kills, {load.acknowledged} acknowledged writes, revision {chronicle.revision}; "
        f"writes resumed after {ordered[len(ordered) // 2]:.2f} s (median), {ordered[-1]:.2f} s (longest)"
    )
    assert ordered[-1] < RESUMES_WITHIN


@pytest.mark.parametrize("reads", [(), ("--lease-reads",)], ids=["reads by rounds", "reads by leases"])
async def test_partitions_of_every_kind(lab: Lab, reads: tuple[str, ...]) -> None:
    """The leader is isolated, then cannot receive, then cannot send, then loses its cable; a follower cannot receive or
    send; at last all members are isolated.
    """
    lab.members = [lab.member(number, flags=(*FLAGS, *reads)) for number in (1, 2, 3)]
    await started(lab)
    async with Load(lab.members, seeded(2)) as load:
        for kind in ("both", "deaf", "dumb", "follower deaf", "follower dumb", "unplugged"):
            await load.answered_since(now(), TIMEOUT)
            leader = await leader_of(lab.members)
            member = leader if "follower" not in kind else next(m for m in lab.members if m is not leader)
            node, others = lab.node(member), lab.others(member)
            if kind == "unplugged":
                lab.lan.switch.set_port(node, up=False)
            if kind in ("both", "deaf", "follower deaf"):
                drop_inbound(node, *others)
            if kind in ("both", "dumb", "follower dumb"):
                drop_outbound(node, *others)
            await load.answered_since(now(), TIMEOUT)
            await asyncio.sleep(4.0)
            lab.heal()
            for each in lab.members:
                await each.ready()
        for node in lab.nodes[:3]:
            drop_inbound(node, *(other for other in lab.nodes if other is not node))
        await asyncio.sleep(5.0)
        lab.heal()
        await load.answered_since(now(), TIMEOUT)
    await load.verify_history(*lab.members)


async def test_paused_members_and_cold_start(lab: Lab) -> None:
    await started(lab)
    async with Load(lab.members, seeded(3)) as load:
        for _ in range(5):
            sleeper = await leader_of(lab.members)
            assert sleeper.process is not None
            sleeper.process.send_signal(signal.SIGSTOP)
            await asyncio.sleep(4.0)
            sleeper.process.send_signal(signal.SIGCONT)
            await load.answered_since(now(), TIMEOUT)
        for _ in range(5):
            for member in lab.members:
                member.kill()
            for member in lab.members:
                member.start(lab.cluster)
            await load.answered_since(now(), TIMEOUT)
    await load.verify_history(*lab.members)


@pytest.fixture
def small_disk(tmp_path: Path) -> Iterator[Path]:
    directory = tmp_path / "small"
    directory.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=80m", "tmpfs", str(directory)], check=True)
    yield directory
    subprocess.run(["umount", "-l", str(directory)], check=True)


async def test_a_full_disk_and_a_failing_one_stop_their_member_only(lab: Lab, small_disk: Path) -> None:
    lab.members[0] = lab.member(1, small_disk, FLAGS)
    await started(lab)
    member = lab.members[0]
    ballast = small_disk / "ballast"
    async with Load(lab.members, seeded(4), writers=8, pause=0.0) as load:
        await load.answered_since(now(), TIMEOUT)
        _fill(ballast)
        large = asyncio.ensure_future(load.write_much(lab.members[1]))
        assert member.process is not None
        assert await asyncio.to_thread(member.ended) == 1
        assert "No space left on device" in member.log
        await load.answered_since(now(), TIMEOUT)
        large.cancel()
        await asyncio.wait([large])
        ballast.unlink(missing_ok=True)
        await asyncio.to_thread(lab.client.run, "mount", "-o", "remount,size=300m", str(small_disk))
        member.start(lab.cluster)
        await member.ready()
        assert await asyncio.to_thread(member.stop) == 0
        member.environment = {"SKIFF_FAILPOINTS": "wal_before_sync=error"}
        member.start(lab.cluster)
        assert await asyncio.to_thread(member.ended) == 1
        assert "cannot write the log" in member.log
        await load.answered_since(now(), TIMEOUT)
        member.environment = {}
        member.start(lab.cluster)
        await member.ready()
    await load.verify_history(*lab.members)


def _fill(file: Path) -> None:
    """Reads until nothing is left; the member may already have read the last part."""
    with contextlib.suppress(OSError), file.open("wb", buffering=0) as ballast:
        while ballast.write(bytes(1 << 20)):
            pass


async def test_wiped_member_is_rejected_and_replaced_under_load(lab: Lab) -> None:
    await started(lab)
    async with Load(lab.members, seeded(5)) as load:
        await load.answered_since(now(), TIMEOUT)
        lost, requested = lab.members[2], lab.members[0]
        lost.kill()
        shutil.rmtree(lost.directory / lost.name)
        lost.start(lab.cluster)
        assert await asyncio.to_thread(lost.ended) == 1
        assert "belongs to a running cluster already" in lost.log
        listed = (await asyncio.to_thread(requested.etcdctl, "member", "list")).splitlines()
        gone = next(line.split(",")[0] for line in listed if lost.peer_url in line)
        await asyncio.to_thread(requested.etcdctl, "member", "remove", gone)
        new = lab.member(4, flags=FLAGS)
        await asyncio.to_thread(requested.etcdctl, "member", "add", new.name, f"--peer-urls={new.peer_url}")
        lab.members[2] = new
        load.members[:] = lab.members
        new.start(lab.cluster, state="existing")
        await new.ready()
        await load.answered_since(now(), TIMEOUT)
    assert load.given_up == 0
    await load.verify_history(*lab.members)


async def test_a_rolling_restart_fails_no_operation(lab: Lab) -> None:
    await started(lab)
    async with Load(lab.members, seeded(6)) as load:
        for _ in range(5):
            for member in lab.members:
                assert await asyncio.to_thread(member.stop) == 0
                member.start(lab.cluster)
                await member.ready()
    assert load.given_up == 0
    chronicle = await load.verify_history(*lab.members)
    print(f"15 restarts, {load.acknowledged} acknowledged writes, revision {chronicle.revision}, none given up")
