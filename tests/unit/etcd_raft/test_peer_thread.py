"""The second thread for connections between members: what runs there, its limits, and its end."""

import asyncio
import threading
from collections.abc import AsyncIterator, Callable
from functools import partial
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from etcd_raft.__main__ import run
from etcd_raft.front import settings
from etcd_raft.raft.messages import LogEntry, Message, MessageType, SnapshotMeta
from etcd_raft.transport import wire
from etcd_raft.transport.mailbox import CrossThreadMailbox
from etcd_raft.transport.outgoing import OUTBOX_BYTES
from etcd_raft.transport.thread import INBOX_BYTES
from tests.integration.etcd_raft.processes import MemberProcess
from tests.support.waiting import SECONDS, eventually, until
from tests.unit.etcd_raft.test_transport import Pair, heartbeat

MEGABYTE = Message(MessageType.APPEND, 2, 1, 3, entries=(LogEntry(1, 3, bytes(1 << 20)),))


@pytest.fixture
async def pair() -> AsyncIterator[Pair]:
    created = Pair(silence=SECONDS)
    created.has_threads = True
    async with created:
        await until(lambda: created.transport.is_connected(2))
        yield created
    await until(lambda: "peers" not in [thread.name for thread in threading.enumerate()])


async def test_messages_are_coded_on_the_second_thread_and_the_node_stays_on_the_first(
    pair: Pair, monkeypatch: pytest.MonkeyPatch
) -> None:
    seen = set()

    def noted(name: str, work: Callable[..., Any], *arguments: Any) -> Any:
        seen.add((name, threading.current_thread().name))
        return work(*arguments)

    there = {"encode": wire, "decode": wire}
    here = {"deliver": pair.receiver, "promote_member": pair.receiver, "snapshot_sent": pair.sender}
    for name, owner in (*there.items(), *here.items()):
        monkeypatch.setattr(owner, name, partial(noted, name, getattr(owner, name)))
    pair.transport.send([heartbeat(1), Message(MessageType.SNAPSHOT, 9, 1, 3)])
    await pair.transport.promote(2, 5)
    await until(lambda: pair.receiver.received and pair.sender.snapshots)
    assert seen == {(name, "peers") for name in there} | {(name, "MainThread") for name in here}


def test_queued_messages_share_wakeup() -> None:
    loop, done = Mock(), list[int]()
    mailbox = CrossThreadMailbox(loop, 1 << 20, Mock())
    for number in range(3):
        mailbox.post(partial(done.append, number))
    (woken,) = loop.call_soon_threadsafe.call_args_list
    woken.args[0]()
    assert done == [0, 1, 2]


async def test_reading_stops_while_the_node_hangs_and_nothing_is_lost(pair: Pair) -> None:
    inbox: Any = pair.back.to_node
    pair.transport.send([MEGABYTE] * 30)
    eventually(lambda: inbox._emptied._waiters or inbox._size > 2 * INBOX_BYTES)  # holds this event loop up
    assert inbox._size < 2 * INBOX_BYTES
    await until(lambda: len(pair.receiver.received) == 30)


@pytest.mark.slow
async def test_a_member_whose_node_hangs_gives_no_receipts() -> None:
    pair = Pair(silence=1.0)
    pair.has_threads = True
    async with pair:
        await until(lambda: pair.transport.is_connected(2))
        pair.transport.send([heartbeat(1)])
        eventually(lambda: not pair.transport.is_connected(2))  # holds this event loop up
        await until(lambda: pair.transport.is_connected(2))


async def test_the_node_drops_messages_while_the_thread_hangs(pair: Pair) -> None:
    both = threading.Barrier(2, timeout=SECONDS)
    assert pair.transport.to_peers is not None
    pair.transport.to_peers.post(lambda: (both.wait(), both.wait()))
    both.wait()
    pair.transport.send([MEGABYTE] * (OUTBOX_BYTES >> 20))
    pair.transport.send([Message(MessageType.SNAPSHOT, 2, 1, 3, snapshot=SnapshotMeta(50, 3))])
    both.wait()
    assert (pair.sender.unreachable, pair.sender.snapshots) == ([2], [(2, False)])


async def test_delivery_stops_after_rejected_envelope(pair: Pair) -> None:
    inbox: Any = pair.back.to_node
    pair.transport.send([Message(MessageType.HEARTBEAT, 2, sender=0)])
    eventually(lambda: inbox._waiting)
    pair.transport.send([heartbeat(1)])
    eventually(lambda: inbox._waiting[1:])
    await until(lambda: pair.sender.unreachable)
    assert not pair.receiver.received


@pytest.mark.slow
async def test_thread_failure_stops_member(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr("component_base.metrics_text._collectors", [])
    monkeypatch.setattr(wire, "encode", Mock(side_effect=MemoryError))
    one, other = (MemberProcess.make(name, tmp_path, None, "--peer-thread=on") for name in "ab")
    chosen = settings.parse(one.arguments(f"a={one.peer_url},b={other.peer_url}")[3:])
    with pytest.raises(SystemExit):
        async with asyncio.timeout(SECONDS):
            await run(chosen, asyncio.Event())
    assert "the peer transport thread failed" in capsys.readouterr().err
