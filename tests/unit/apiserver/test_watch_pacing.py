"""When a watch sends its events: at once after a pause, in batches under load, and always all of them in order."""

from __future__ import annotations

import asyncio
from collections import Counter

import pytest

from apiserver.storage.watchers import (
    BUSY_EVENTS_PER_FRAME,
    CHUNK_BYTES,
    COOLDOWN_FRAMES,
    EARLY_SECONDS,
    FANOUT_BATCH,
    FRAME_TICKS,
    FRAMES,
    TICK_SECONDS,
    FlushThrottle,
    FlushTimer,
    WatchDispatcher,
    Watcher,
    WatchGroup,
)
from tests.unit.apiserver.test_storage import loaded, value

FRAME_SECONDS = FRAME_TICKS * TICK_SECONDS


def longest_rest(events: list[float]) -> float:
    """The longest time without a write, for a stream with these events that sends each one as early as it may."""
    pace, longest, sent = FlushThrottle(), 0.0, 0
    for before, at in enumerate(events):
        if before > sent and pace.next_flush_at <= at:  # what has gathered
            now, sent = pace.next_flush_at, before
            pace.record_flush(now, sent)
            longest = max(longest, pace.next_flush_at - now)
        if pace.next_flush_at <= at:
            sent = before + 1
            pace.record_flush(at, sent)
            longest = max(longest, pace.next_flush_at - at)
    return longest


def test_the_steps_of_single_changes_never_wait_for_a_frame() -> None:
    steps = [0.0, 0.004, 0.011, 0.032, 0.034, 0.06, 0.1]  # created, bound, status after status
    assert longest_rest([second + step for second in range(20) for step in steps]) <= TICK_SECONDS + EARLY_SECONDS


def test_a_single_burst_is_no_load() -> None:
    assert (
        longest_rest([5.0 + number * 0.0005 for number in range(60)] + [5.05, 5.06, 5.07])
        <= TICK_SECONDS + EARLY_SECONDS
    )


@pytest.mark.parametrize("burst", [1, 16])
def test_a_lasting_stream_is_sent_frame_by_frame(burst: int) -> None:
    """Also if the datastore reports many events at once, as it does when there are many writers."""
    events = [5.0 + number // burst * burst * 0.001 for number in range(300)]
    assert longest_rest(events) > FRAME_SECONDS - TICK_SECONDS


def test_load_state_resets_only_after_long_pause() -> None:
    def loaded() -> tuple[FlushThrottle, float]:
        pace, now = FlushThrottle(), 5.0
        for number in range(1, 20):
            now = 5.0 + number * FRAME_SECONDS + 0.001
            pace.record_flush(now, number * BUSY_EVENTS_PER_FRAME)
        return pace, now

    pace, now = loaded()
    now += FRAME_SECONDS * (COOLDOWN_FRAMES - 1)
    pace.record_flush(now, 20 * BUSY_EVENTS_PER_FRAME)
    assert pace.next_flush_at - now > TICK_SECONDS + EARLY_SECONDS
    pace, now = loaded()
    now += FRAME_SECONDS * (COOLDOWN_FRAMES + FRAMES)
    pace.record_flush(now, 20 * BUSY_EVENTS_PER_FRAME)
    assert pace.next_flush_at - now <= TICK_SECONDS + EARLY_SECONDS


class Connection:
    """Records the sent data with their times."""

    def __init__(self) -> None:
        self.is_paused = False
        self.is_broken = False
        self.sent: list[tuple[float, bytes]] = []

    def stream(self, data: bytes) -> None:
        if self.is_broken:
            raise RuntimeError("the handler is closed")
        self.sent.append((round(asyncio.get_running_loop().time(), 4), data))


def push_at(watcher: Watcher, *events: float) -> None:
    loop = asyncio.get_running_loop()
    for number, at in enumerate(events):
        loop.call_at(at, watcher.push, b"%d;" % number)


@pytest.mark.looptime(True)
async def test_first_event_is_immediate_and_later_ones_batched() -> None:
    connection = Connection()
    watcher = Watcher(sink=connection)
    push_at(watcher, 1.001, 1.0015, 1.003, 1.0045, 2.002, 2.0065)
    assert not await watcher.wait(3.0)
    assert connection.sent == [(1.001, b"0;"), (1.005, b"1;2;3;"), (2.002, b"4;"), (2.0065, b"5;")]


@pytest.mark.slow
@pytest.mark.looptime(True)
async def test_a_stream_under_load_sends_less_often_and_all_of_it_in_order() -> None:
    connection = Connection()
    watcher = Watcher(sink=connection)
    push_at(watcher, *[1.0005 + number / 1000 for number in range(1000)])
    assert not await watcher.wait(3.0)
    assert b"".join(data for _, data in connection.sent) == b"".join(b"%d;" % number for number in range(1000))
    assert len(connection.sent) < 1.0 / FRAME_SECONDS + 20


@pytest.mark.looptime(True)
async def test_paced_watches_share_timer() -> None:
    beat, loop = FlushTimer(), asyncio.get_running_loop()
    connections = [Connection() for _ in range(50)]
    watchers = [Watcher(beat, conn) for conn in connections]
    waiting = [asyncio.ensure_future(watcher.wait(1.0)) for watcher in watchers]
    for at in (0.501, 0.502):
        await asyncio.sleep(at - loop.time())
        for watcher in watchers:
            watcher.push(b"x")
        assert len(beat._due) == 1
    await asyncio.gather(*waiting)
    assert {tuple(conn.sent) for conn in connections} == {((0.501, b"x"), (0.505, b"x"))}


@pytest.mark.looptime(True)
async def test_closed_watch_can_be_drained() -> None:
    for ends in (True, False):
        connection = Connection()
        watcher = Watcher(sink=connection)
        loop = asyncio.get_running_loop()
        at = (loop.time() // 1) + 1.001
        push_at(watcher, at, at + 0.001)
        if ends:
            loop.call_at(at + 0.002, watcher.close)
        assert await watcher.wait(at + 0.002 - loop.time())
        assert loop.time() == pytest.approx(at + 0.002)
        assert (connection.sent[0][1], watcher.drain()) == (b"0;", b"1;")


@pytest.mark.looptime(True)
async def test_a_slow_reader_leaves_it_to_the_stream() -> None:
    connection = Connection()
    connection.is_paused = True
    watcher = Watcher(sink=connection)
    push_at(watcher, 1.001, 1.002)
    assert await watcher.wait(3.0)
    await asyncio.sleep(0.01)
    assert (watcher.drain(), connection.sent) == (b"0;1;", [])


@pytest.mark.looptime(True)
async def test_what_exceeds_a_chunk_is_left_to_the_stream_at_once() -> None:
    connection, loop = Connection(), asyncio.get_running_loop()
    watcher = Watcher(sink=connection)

    def push() -> None:
        watcher.push(bytes(CHUNK_BYTES))
        watcher.push(b"rest")

    loop.call_at(1.001, push)
    assert await watcher.wait(3.0)
    assert loop.time() < 2.0
    assert ([len(data) for _, data in connection.sent], watcher.drain()) == ([CHUNK_BYTES], b"rest")


@pytest.mark.looptime(True)
async def test_broken_connection_closes_only_its_watch() -> None:
    beat, broken, sound = FlushTimer(), Connection(), Connection()
    broken.is_broken = True
    watchers = [Watcher(beat, conn) for conn in (broken, sound)]
    waiting = [asyncio.ensure_future(watcher.wait(3.0)) for watcher in watchers]
    await asyncio.sleep(1.0)
    for watcher in watchers:
        watcher.push(b"x")
    assert await asyncio.gather(*waiting) == [True, False]
    assert [watcher.closed for watcher in watchers] == [True, False]
    assert [data for _, data in sound.sent] == [b"x"]


@pytest.mark.looptime(True)
async def test_a_crowd_takes_turns_and_others_do_not_wait_for_it() -> None:
    cache, beat, lone, crowd = loaded(), FlushTimer(), Connection(), [Connection() for _ in range(10 * FANOUT_BATCH)]
    hub, waiting = WatchDispatcher(cache), []
    for conn in (*crowd, lone):
        watcher = Watcher(beat, conn)
        hub.join(conn is lone, lambda: WatchGroup(bool, lambda _, entry, first: b"%d;" % entry.revision), watcher)
        waiting.append(asyncio.ensure_future(watcher.wait(3.0)))
    for revision in range(20, 40):
        await asyncio.sleep(0.01)
        cache.apply("a/x", value("x"), revision, 0, 0.0)
    await asyncio.gather(*waiting)
    assert [data for _, data in lone.sent] == (events := [b"%d;" % revision for revision in range(20, 40)])
    assert {b"".join(data for _, data in conn.sent) for conn in crowd} == {b"".join(events)}
    assert max(Counter(at for conn in crowd for at, _ in conn.sent).values()) == FANOUT_BATCH
