"""A large snapshot leaves processor and disk to clients, unless something waits for it."""

import asyncio
from collections.abc import AsyncIterator, Iterator
from dataclasses import dataclass, field

import pytest

from etcd_raft.member.snapshotting import MIN_SPEED_FACTOR, SnapshotPolicy, Snapshotter
from tests.support.manual_clock import ManualClock
from tests.unit.etcd_raft.members import MemberGroup

SLICES, SLICE_BYTES, BURST = 20, 1000, 5


@dataclass
class Rests(ManualClock):
    """Rests take no time, and are counted."""

    count: int = 0
    begun: asyncio.Event = field(default_factory=asyncio.Event)

    async def sleep(self, seconds: float) -> None:
        self.count += 1
        self.begun.set()


@pytest.fixture
async def crew() -> AsyncIterator[MemberGroup]:
    async with MemberGroup(1) as one:
        yield one


def snapshotter_during_writes(crew: MemberGroup, logged: int, rests: Rests) -> Snapshotter:
    """The log grows by so many bytes during each slice."""
    replica = crew.leader._replica

    def slices() -> Iterator[bytes]:
        for _ in range(SLICES):
            replica.bytes_since_snapshot += logged
            yield bytes(SLICE_BYTES)

    crew.machines[1].snapshot = slices  # type: ignore[method-assign]
    return Snapshotter(replica, SnapshotPolicy(burst_bytes=BURST * SLICE_BYTES), crew.leader._wal_writer, rests)


@pytest.mark.parametrize(("logged", "count"), [(0, 0), (1, SLICES - BURST), (SLICE_BYTES // MIN_SPEED_FACTOR, 0)])
async def test_snapshot_is_throttled_but_outpaces_log(crew: MemberGroup, logged: int, count: int) -> None:
    assert await snapshotter_during_writes(crew, logged, rests := Rests()).write() == ""
    assert rests.count == count


@pytest.mark.parametrize("reason", ["a client waits", "a follower waits", "the leader sent a newer one"])
async def test_snapshot_throttling_stops(crew: MemberGroup, reason: str) -> None:
    replica, snapshotter = crew.leader._replica, snapshotter_during_writes(crew, 1, rests := Rests())
    writing = asyncio.ensure_future(snapshotter.write())
    async with asyncio.timeout(60):
        await rests.begun.wait()
    if reason == "a client waits":
        await snapshotter.write(is_awaited=True)
    elif reason == "a follower waits":
        replica.raft.wants_snapshot = True
    else:
        replica.snapshot_index = replica.applied_index + 1
    assert await writing == ""
    assert rests.count == 1


async def test_throttling_resumes_after_defragment(crew: MemberGroup) -> None:
    snapshotter = snapshotter_during_writes(crew, 1, rests := Rests())
    await snapshotter.write(is_awaited=True)
    assert rests.count == 0
    await crew.leader.propose(b"more")
    await snapshotter.write()
    assert rests.count == SLICES - BURST
