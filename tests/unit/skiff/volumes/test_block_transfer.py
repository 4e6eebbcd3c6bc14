"""The parts of a block transfer that need no root, and what its owner is told."""

import os
from io import BytesIO
from pathlib import Path
from unittest.mock import AsyncMock

import pytest
from hypothesis import given
from hypothesis import strategies as st

from component_base import sparse_files
from component_base.sparse_files import Range
from contracts.volume_records import Replica
from skiff.backup.capture.scan import Entries, Entry
from skiff.commands.volume_transfers import _cost
from skiff.operations import inventory
from skiff.volumes.agent import block_stream
from skiff.volumes.agent.delta_messages import Outcome
from skiff.volumes.agent.sent_record import SentRecord, State
from skiff.volumes.copying import GroupCopy
from tests.unit.skiff.volumes.fake_cluster import FakeCluster

OFFSETS = st.integers(0, 30)


@pytest.mark.slow
@given(st.sets(OFFSETS), st.lists(st.tuples(OFFSETS, OFFSETS)))
def test_ranges_are_subtracted_like_sets(bounds: set[int], removed: list[Range]) -> None:
    def offsets(ranges: list[Range]) -> list[int]:
        return [offset for start, end in ranges for offset in range(start, end)]

    ranges = list(zip(sorted(bounds)[::2], sorted(bounds)[1::2], strict=False))
    assert offsets(sparse_files.subtract(ranges, removed)) == sorted(set(offsets(ranges)) - set(offsets(removed)))


@pytest.mark.parametrize(("file_id", "end"), [("../marker", None), ("1", -1)])
def test_a_forged_or_incomplete_stream_fails(tmp_path: Path, file_id: str, end: int | None) -> None:
    frames: list[bytes] = []
    stream = block_stream.Encoder(frames.append)
    stream.add(file_id, 0, 900, memoryview(b"x" * 900))
    stream.finish()
    (tmp_path / "data").mkdir()
    with pytest.raises(ValueError, match="the stream"):
        block_stream.write_files(BytesIO(b"".join(frames[:end])), str(tmp_path / "data"))
    assert os.listdir(tmp_path) == ["data"]


def test_the_record_grows_by_the_changes_until_it_is_written_anew(tmp_path: Path) -> None:
    path, entries, sizes = tmp_path / "record", Entries(), []
    for cycle, changed in enumerate((2000, 2, 2000, 2000, 2)):
        entries.update({f"\udcff{index}": Entry(0, index, 0, cycle, 0) for index in range(changed)})
        del entries[f"\udcff{100 + cycle}"]
        SentRecord(path).save(state := State(str(cycle), "", "", 0, 0), entries)
        assert (SentRecord(path).state, SentRecord(path).entries) == (state, entries)
        sizes.append(path.stat().st_size)
    assert sizes[0] < sizes[1] < sizes[0] + 300
    assert sizes[4] < sizes[3] / 2


def test_the_status_has_the_writes_of_about_the_last_day() -> None:
    replica = Replica("b", 0).with_write_rate(None, None)
    assert _cost(replica) == ("-", "-")
    for cycles, written, expected in ((1, 10**7, "10MB/5m"), (300, 10**7, "2.9GB"), (3000, 10**6, "288MB")):
        for _ in range(cycles):
            replica = Replica("b", replica.time + 300, pauseSeconds=0.02).with_write_rate(replica, written)
        assert _cost(replica) == (expected, "0.020s")


async def test_fallbacks_and_differences_are_events(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    fake, seal = FakeCluster(tmp_path, monkeypatch), GroupCopy.seal

    async def seal_with_outcome(copy: GroupCopy, generations: dict[str, int]) -> dict[str, str]:
        names = await seal(copy, generations)
        copy.outcomes["pvc-2"] = Outcome(0.5, "a reason", "'/file'")
        return names

    monkeypatch.setattr(GroupCopy, "seal", seal_with_outcome)
    monkeypatch.setattr(inventory, "warn_about_claim", warn := AsyncMock())
    await fake.apply(fake.spec("Replicate", "b"))
    events = [call.args[1:3] for call in warn.call_args_list]
    assert events == [("shop/pvc-2", "TransferAtFullCost"), ("shop/pvc-2", "ReplicaDiffered")]
    assert _cost(fake.volume("pvc-2").record.replica)[1] == "0.500s"
