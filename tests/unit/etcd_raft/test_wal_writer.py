"""Whether the event loop itself waits for the disk."""

from __future__ import annotations

from etcd_raft.member.wal_writer import DiskLatencyTracker


def write(pace: DiskLatencyTracker, count: int, in_loop: float, in_thread: float) -> int:
    """For this many writes of this duration, how many of them the event loop did itself."""
    created = 0
    for _ in range(count):
        is_quick = pace.is_fast
        pace.observe(in_loop if is_quick else in_thread, is_quick)
        created += is_quick
    return created


def test_a_quick_disk_is_found_out_although_threads_wait_for_the_interpreter() -> None:
    pace = DiskLatencyTracker()
    write(pace, 100, in_loop=0.0005, in_thread=0.012)
    assert write(pace, 100, in_loop=0.0005, in_thread=0.012) == 100


def test_a_slow_disk_is_waited_for_once_in_a_while_only() -> None:
    pace = DiskLatencyTracker()
    write(pace, 100, in_loop=0.012, in_thread=0.012)
    assert write(pace, 170, in_loop=0.012, in_thread=0.012) == 10


def test_a_very_slow_disk_is_left_to_the_thread() -> None:
    pace = DiskLatencyTracker()
    write(pace, 100, in_loop=0.1, in_thread=0.1)
    assert write(pace, 1000, in_loop=0.1, in_thread=0.1) == 0


def test_after_a_stall_the_loop_soon_writes_again() -> None:
    pace = DiskLatencyTracker()
    write(pace, 100, in_loop=0.0005, in_thread=0.001)
    pace.observe(0.2, True)
    assert not pace.is_fast
    assert write(pace, 200, in_loop=0.0005, in_thread=0.001) > 100
