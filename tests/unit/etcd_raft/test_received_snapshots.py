"""A follower goes on responding while it takes over a large snapshot."""

import random
import sys
import threading
import weakref
from collections import Counter
from pathlib import Path

import pytest

from etcd_raft.raft.messages import Message, MessageType
from etcd_raft.store.machine import StoreMachine
from etcd_raft.store.mvcc.keyspace import Keyspace
from etcd_raft.store.mvcc.record import KeyRecord
from etcd_raft.store.mvcc.sorting import sorted_in_steps
from etcd_raft.store.mvcc.spilling import RecentRecords
from etcd_raft.store.spill_files import SpillFiles
from tests.support.waiting import until
from tests.unit.etcd_raft.members import MemberGroup
from tests.unit.etcd_raft.mvcc.store_client import StoreClient


@pytest.mark.parametrize("count", [0, 1, 63, 128, 129, 5000])
def test_sorting_in_steps_sorts(count: int) -> None:
    keys = sorted(b"%d" % number for number in range(count))
    for given in (keys, keys[::-1], random.Random(1).sample(keys, count)):
        assert sorted_in_steps(given, 128) == keys


def test_the_sorted_list_gets_its_keys_in_order() -> None:
    """It sorts them in one call, during which no other thread runs."""
    comparisons = Counter[str]()

    class Key(bytes):
        def __lt__(self, other: bytes) -> bool:
            comparisons[sys._getframe(1).f_globals["__package__"]] += 1
            return super().__lt__(other)

    keys = [Key(b"%d" % number) for number in random.Random(1).sample(range(1000), 1000)]
    Keyspace().restore(2, [KeyRecord(key, b"", 0, 1, 1, 1, 0) for key in keys], [])
    assert 0 < comparisons["sortedcontainers"] < len(keys)


def test_loading_lets_other_threads_run_before_each_step_of_sorting() -> None:
    client = StoreClient()
    client.put(b"key", b"value")
    pauses = Counter[str]()
    StoreMachine(pause=lambda: pauses.update(["made"])).load(client.store.snapshot())
    assert pauses["made"] == 2  # one run, one range


async def give_snapshot(crew: MemberGroup, member: int) -> None:
    """One of an empty store, with an entry that the member has missed."""
    leader, follower = crew.leader, crew.wires.nodes[member]
    crew.wires.cut.add(member)
    await leader.propose(b"missed")
    meta = leader._replica.snapshot_meta()
    writer = follower._replica.storage.create_snapshot(meta, leader._replica.roster.encode())
    writer.write(b"".join(StoreMachine().snapshot()))
    writer.finish()
    follower.deliver([Message(MessageType.SNAPSHOT, member, leader.member_id, leader.term, snapshot=meta)])


async def test_another_thread_frees_the_files_of_the_old_state(tmp_path: Path) -> None:
    client, shelf = StoreClient(), SpillFiles(tmp_path)
    client.put(b"old", b"value")
    machine = StoreMachine(lambda: RecentRecords(shelf))
    machine.restore(client.store.snapshot())
    freed_by = []
    weakref.finalize(next(iter(shelf._maps)), lambda: freed_by.append(threading.current_thread()))
    async with MemberGroup(3) as crew:
        crew.follower()._replica.state_machine = machine
        await give_snapshot(crew, crew.follower().member_id)
        await until(lambda: freed_by)
    assert freed_by != [threading.current_thread()]


async def test_member_reports_wait_reason() -> None:
    async with MemberGroup(3) as crew:
        follower = crew.follower()
        assert follower.not_ready_reason().startswith(f"catching up: member {crew.leader.member_id:x} leads")
        follower._replica.state_machine = StoreMachine()
        await give_snapshot(crew, follower.member_id)
        assert follower.not_ready_reason().startswith("catching up: loading a snapshot")
        await crew.pass_time(3.0)
        assert follower.not_ready_reason().startswith("waiting for a leader")
