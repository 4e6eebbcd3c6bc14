"""When a polling loop makes its attempts, and which one is its last."""

import time

import pytest

from component_base.polling import poll, poll_blocking


class SteppedClock:
    """Time passes only in sleeps, and when a test says so."""

    def __init__(self) -> None:
        self.time = 0.0

    def now(self) -> float:
        raise AssertionError("a deadline must not depend on the wall clock")

    def monotonic(self) -> float:
        return self.time

    def advance(self, seconds: float) -> None:
        self.time += seconds

    async def sleep(self, seconds: float) -> None:
        self.advance(seconds)


@pytest.mark.parametrize("is_blocking", [False, True])
@pytest.mark.parametrize(
    ("timeout", "duration", "final_attempt", "starts", "end"),
    [
        (5, 0, True, [0, 2, 4, 6], 6),
        (4, 0, True, [0, 2, 4], 4),
        (5, 3, True, [0, 5], 8),
        (0, 0, True, [0], 0),
        (5, 0, False, [0, 2, 4], 6),
        (4, 0, False, [0, 2], 4),
        (2, 3, False, [0], 5),
        (0, 0, False, [], 0),
    ],
)
async def test_the_times_of_the_attempts(
    is_blocking: bool,
    timeout: float,
    duration: float,
    final_attempt: bool,
    starts: list[float],
    end: float,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    clock, seen = SteppedClock(), []
    if is_blocking:
        monkeypatch.setattr(time, "sleep", clock.advance)
        for _ in poll_blocking(clock, 2, timeout, final_attempt=final_attempt):
            seen.append(clock.time)
            clock.advance(duration)
    else:
        async for _ in poll(clock, 2, timeout, final_attempt=final_attempt):
            seen.append(clock.time)
            clock.advance(duration)
    assert (seen, clock.time) == (starts, end)


async def test_a_body_that_raises_on_the_last_attempt_always_sees_it() -> None:
    """Otherwise the loop could end as if it had succeeded."""
    clock, seen = SteppedClock(), []
    async for attempt in poll(clock, 1, timeout=5):
        seen.append((attempt.is_first, attempt.is_last))
        clock.advance(10)
    assert seen == [(True, False), (False, True)]


async def test_loops_over_one_poll_share_its_deadline() -> None:
    clock = SteppedClock()
    attempts = poll(clock, 1, timeout=4)
    clock.advance(1)
    async for _ in attempts:
        if clock.time == 2:
            break
    assert [clock.time async for _ in attempts] == [2, 3, 4]
    assert [clock.time async for _ in attempts] == [4]


async def test_without_a_timeout_it_goes_on() -> None:
    clock = SteppedClock()
    async for _ in poll(clock, 1e9):
        if clock.time > 1e10:
            break
    assert clock.time == 1.1e10
