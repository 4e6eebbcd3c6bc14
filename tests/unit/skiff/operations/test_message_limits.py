"""What a node sends costs its coordinator a bounded amount of memory. tracemalloc is the reference."""

import asyncio
import struct
import tracemalloc
from collections.abc import Callable
from typing import Any
from unittest.mock import AsyncMock

import msgspec
import pytest

from skiff.backup.agent_service import NodeBackups, Outcome
from skiff.maintenance.agent_service import NodeMaintenance
from skiff.operations import decoded_size, protocol
from skiff.operations.agent_client import Agent, AgentError, UnreachableError
from skiff.repository.catalog import MAX_SNAPSHOTS, Consistency, NodeBackup, VolumeBackup
from skiff.volumes.agent import block_stream, delta_messages, file_list
from skiff.volumes.agent.delta_receiver import DeltaReceiver
from skiff.volumes.agent.delta_sender import DeltaSender
from skiff.volumes.agent.receiver import Receiver
from skiff.volumes.agent.sender import Sender
from skiff.volumes.agent.volumes import NodeVolumes

encode = msgspec.msgpack.encode
WIDE = "\N{GRINNING FACE}"


def result(value: object) -> protocol.Result:
    return protocol.Result(encode(value))


def report(**fields: object) -> protocol.Result:
    return result({"backup": {"node": "w", "cluster_id": "c", "time": 1, **fields}, "problems": [], "warnings": []})


def agent_that_sends(*messages: object) -> Agent:
    data = b"".join(struct.pack("!I", len(body)) + body for body in map(encode, messages))
    chunks = (data[start : start + protocol.CHUNK_BYTES] for start in range(0, len(data), protocol.CHUNK_BYTES))
    stream = AsyncMock(read=AsyncMock(side_effect=lambda: next(chunks, b"")))
    return Agent("w", stream, print)


EXCESSES: dict[str, tuple[Any, Callable[[], object]]] = {
    "call": (NodeBackups.write_part, lambda: {"type": "Call", "method": "", "arguments": [0] * 2_000_000}),
    "unknown field": (NodeBackups.write_part, lambda: {"type": "Progress", "other": [0] * 100_000}),
    "map": (NodeBackups.write_part, lambda: report(stored={f"{n:x}": {} for n in range(300_000)})),
    "list": (NodeBackups.write_part, lambda: report(stored={"a": {"excluded": ["ab"] * 1_000_000}})),
    "set": (Receiver.finish_round, lambda: result(list(range(1_000_000)))),
    "trash": (NodeVolumes.list_deleted, lambda: result({f"{n}.a.b": "ab" for n in range(100_000)})),
    "text": (NodeMaintenance.inspect, lambda: result({"obstacle": "x" * 8_000_000 + WIDE})),
    "error": (NodeMaintenance.report, lambda: protocol.Result(error="x" * 8_000_000 + WIDE)),
    "progress": (NodeBackups.write_part, lambda: protocol.Progress("x" * 8_000_000 + WIDE)),
    "bytes": (NodeBackups.identify, lambda: result({"proof": bytes(20_000_000), "has_own_schedule": False})),
    "data": (DeltaSender.send_blocks, lambda: protocol.Data(bytes(10_000_000))),
}


@pytest.mark.parametrize("name", EXCESSES)
async def test_an_excess_fails_the_call_before_it_is_decoded(name: str) -> None:
    method, make = EXCESSES[name]
    agent = agent_that_sends(make())
    tracemalloc.start()
    try:
        with pytest.raises(AgentError, match="node w has sent a message that would take too much memory") as raised:
            await agent.call(method)
        peak = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    assert peak < 25_000_000
    assert not isinstance(raised.value, UnreachableError), "the node is not lost"


async def test_an_agent_cannot_call_its_coordinator() -> None:
    with pytest.raises(AgentError, match="malformed"):
        await agent_that_sends(protocol.Call("marker", []), result(1)).call(Sender.size, [])


def many_volumes() -> Outcome:
    names = [f"pvc-{number:036}" for number in range(10 * MAX_SNAPSHOTS)]
    saved = VolumeBackup(
        snapshot="a" * 64,
        changes="b" * 64,
        consistency=Consistency.CONSISTENT,
        generation=1,
        pause_seconds=0.5,
        allocated_bytes=1 << 30,
        apparent_bytes=1 << 30,
    )
    stored = dict.fromkeys(names, VolumeBackup()) | dict.fromkeys(names[:MAX_SNAPSHOTS], saved)
    volumes = dict.fromkeys(names, "a-namespace/data-of-an-application-0")
    return Outcome(NodeBackup(node="w", cluster_id="c", time=1, volumes=volumes, stored=stored), [], [])


#: A compressed message, as large as `delta_messages.decode` accepts it.
OPAQUE_BYTES = protocol.MAX_MESSAGE_BYTES // 2
LEGITIMATE: list[tuple[Any, Callable[[], object]]] = [
    (NodeBackups.write_part, many_volumes),
    (Receiver.finish_round, lambda: set(range(file_list.MAX_FILES))),
    (DeltaReceiver.accept, lambda: set(range(delta_messages.MAX_ITEMS))),
    (DeltaSender.list_differing, lambda: [b"x" * 4096] * delta_messages.MAX_DIFFERING_FILES),
    (Sender.plan_round, lambda: {"pvc-1": file_list.Round(bytes(60 << 20), True, 1, False)}),
    (Sender.plan_capture, lambda: {"pvc-1": file_list.Round(bytes(60 << 20), True, 1, True)}),
    (Sender.list_attributes, lambda: bytes(OPAQUE_BYTES)),
    (DeltaSender.next_batch, lambda: bytes(OPAQUE_BYTES)),
    (DeltaSender.send_blocks, lambda: bytes(OPAQUE_BYTES)),
    (DeltaReceiver.list_base, lambda: bytes(OPAQUE_BYTES)),
    (DeltaReceiver.compare, lambda: bytes(OPAQUE_BYTES)),
]


@pytest.mark.parametrize(("method", "make"), LEGITIMATE, ids=[method.__name__ for method, _ in LEGITIMATE])
async def test_the_largest_real_results_are_accepted(method: Any, make: Callable[[], object]) -> None:
    value = make()
    is_equal = await agent_that_sends(result(value)).call(method) == value
    assert is_equal


async def test_the_largest_frame_of_a_block_stream_is_passed_on() -> None:
    frame = protocol.Data(bytes(block_stream.MAX_FRAME_BYTES + 5))
    agent = agent_that_sends(frame, result(b""))
    agent.peer = peer = AsyncMock()
    await agent.call(DeltaSender.send_blocks, "pvc-1", b"")
    peer.send.assert_awaited_once_with(frame)


async def test_a_flood_of_heartbeats_leaves_the_event_loop_to_other_nodes() -> None:
    call = asyncio.ensure_future(agent_that_sends(*[protocol.Progress()] * 50, result(1)).call(Sender.size, []))
    iterations = 0
    while not call.done():
        iterations += 1
        await asyncio.sleep(0)
    assert (call.result(), iterations >= 50) == (1, True)


#: Around each point where MessagePack changes to another format.
LENGTHS = 0, 1, 15, 16, 31, 32, 255, 256, 65_535, 65_536
DOCUMENTS = {
    "scalars": [None, True, False, 0.5, *(sign << bits for sign in (1, -1) for bits in range(64))],
    "strings": [WIDE, *("x" * length for length in LENGTHS)],
    "bytes": list(map(bytes, LENGTHS)),
    "lists": [[0] * length for length in LENGTHS],
    "maps": [dict.fromkeys(range(length)) for length in LENGTHS],
    "nested": {"a": [{"b": [[], {}]}, b"c"]},
}


def expected_size(value: object) -> int:
    size = decoded_size.VALUE_BYTES
    if isinstance(value, dict):
        return size + sum(map(expected_size, (*value, *value.values())))
    if isinstance(value, list):
        return size + sum(map(expected_size, value))
    if isinstance(value, str):
        return size + decoded_size.CHARACTER_BYTES * len(value.encode())
    return size + (len(value) if isinstance(value, bytes) else 0)


@pytest.mark.parametrize("name", DOCUMENTS)
def test_the_estimate_sees_every_value_that_msgspec_encodes(name: str) -> None:
    document = [DOCUMENTS[name], "the last value"]
    encoded, size = encode(document), expected_size(document)
    assert (decoded_size.fits(encoded, size), decoded_size.fits(encoded, size - 1)) == (True, False)


@pytest.mark.parametrize("encoded", [b"", b"\x92\x01", b"\xc1", encode(msgspec.msgpack.Ext(1, b"marker"))])
def test_what_cannot_be_estimated_is_malformed(encoded: bytes) -> None:
    with pytest.raises(ValueError, match=r"truncated|unknown type"):
        decoded_size.fits(encoded, 1000)
