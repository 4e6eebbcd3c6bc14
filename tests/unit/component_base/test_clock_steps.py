"""Expiry waits after a step of the wall clock, but not forever."""

from pathlib import Path

import pytest

from component_base.clock_steps import MAX_STEPS, ClockHistory, ClockMonitor, Reading

HOUR, DAY, YEAR = 3600, 86_400, 365 * 86_400


class Machine:
    """Each observation is that of a new process."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.boots, self.uptime, self.wall = 0, 0, 50 * YEAR

    def read(self) -> Reading:
        return Reading(str(self.boots), self.uptime, self.wall)

    def run(self, seconds: int = 0) -> ClockHistory:
        self.uptime += seconds
        self.wall += seconds
        return ClockMonitor(self.path, DAY, self.read).observe()

    def step(self, seconds: int, reboot: bool = False) -> ClockHistory:
        self.wall += seconds
        if reboot:
            self.boots, self.uptime = self.boots + 1, 0
        return self.run()


@pytest.fixture
def machine(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Machine:
    monkeypatch.setattr("os.fsync", lambda _: None)
    created = Machine(tmp_path / "clock.json")
    assert created.run(60).expiry_wait(DAY) == 0
    return created


@pytest.mark.parametrize("reboot", [False, True])
@pytest.mark.parametrize("size", [YEAR, 2 * HOUR, -HOUR])
def test_a_step_is_accepted_after_the_running_time(machine: Machine, size: int, reboot: bool) -> None:
    before = machine.wall
    history = machine.step(size, reboot)
    assert (history.expiry_wait(DAY), history.accepted_time) == (DAY, min(before, machine.wall))
    machine.run(DAY - HOUR)
    assert machine.step(60, reboot=True).expiry_wait(DAY) == HOUR
    history = machine.run(HOUR)
    assert (history.expiry_wait(DAY), history.accepted_time) == (0, machine.wall)


@pytest.mark.parametrize("has_hardware_clock", [True, False])
def test_a_host_that_is_off_every_night_expires_data_but_notices_a_wrong_year(
    machine: Machine, has_hardware_clock: bool
) -> None:
    for day in range(20):
        machine.run(8 * HOUR)
        history = machine.step(16 * HOUR, reboot=has_hardware_clock)
        assert machine.wall - history.accepted_time <= 2 * DAY
        assert bool(history.expiry_wait(DAY)) == (day < 9)
    assert machine.step(YEAR, reboot=True).expiry_wait(DAY) == DAY


def test_forward_steps_are_known_for_two_weeks_of_running_time_each(machine: Machine) -> None:
    machine.step(YEAR)
    machine.run(5 * DAY)
    machine.step(-HOUR)
    machine.step(30 * DAY, reboot=True)
    assert [machine.run(days * DAY).skipped_seconds for days in (8, 1, 5)] == [YEAR + 30 * DAY, 30 * DAY, 0]


def test_without_a_delay_no_time_is_skipped(machine: Machine) -> None:
    assert machine.step(YEAR).observe(machine.read(), 0).skipped_seconds == 0


def test_the_accepted_steps_are_bounded() -> None:
    history = ClockHistory(Reading("", 0, 0))
    for count in range(1, 3 * MAX_STEPS):
        history = history.observe(Reading("", count * 60, count * (60 + HOUR)), 60)
    assert (len(history.accepted), history.skipped_seconds) == (MAX_STEPS, count * HOUR)


def test_a_steady_clock_is_saved_hourly(machine: Machine) -> None:
    versions = set()
    for _ in range(180):
        machine.run(60)
        versions.add(machine.path.read_bytes())
    assert len(versions) == 4


def test_a_damaged_file_counts_as_a_step_and_an_unwritable_one_hides_none(machine: Machine) -> None:
    machine.path.write_text("{")
    assert [machine.run(seconds).expiry_wait(DAY) for seconds in (0, DAY)] == [DAY, 0]
    monitor = ClockMonitor(machine.path.with_name("missing") / "clock.json", DAY, machine.read)
    monitor.observe()
    machine.wall += YEAR
    assert monitor.observe().expiry_wait(DAY) == DAY


def test_the_history_is_bounded() -> None:
    history = ClockHistory(Reading("", 0, 0))
    for count in range(1, 3 * MAX_STEPS):
        history = history.observe(Reading("", count, count + count * HOUR), DAY)
    assert (len(history.steps), history.accepted_time) == (MAX_STEPS, history.last.uptime)
