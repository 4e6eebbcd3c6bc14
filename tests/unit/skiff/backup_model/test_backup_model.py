"""Runs the state machine, and checks that it finds the faults that earlier versions had."""

import os
from dataclasses import replace
from typing import Any

import pytest
from hypothesis import Phase, settings
from hypothesis.stateful import run_state_machine_as_test

from skiff.repository import holds, recovery_choice
from skiff.repository.ancestry import Ancestry
from skiff.repository.recovery_choice import Candidate
from skiff.restore.pvc import claim_plan
from skiff.volumes import transfer
from tests.unit.skiff.backup_model.hold_machine import PLACES, HoldMachine
from tests.unit.skiff.backup_model.machine import BackupMachine

pytestmark = pytest.mark.slow


def explore(examples: int, steps: int, machine: Any = BackupMachine, **options: Any) -> None:
    limits = settings(max_examples=examples, stateful_step_count=steps, report_multiple_bugs=False, **options)
    run_state_machine_as_test(machine, settings=limits)


def test_short_histories_agree_with_the_model() -> None:
    explore(15, 25, phases=[Phase.generate])  # shrinking takes minutes


def test_short_histories_of_directories_and_rehearsals_lose_no_file() -> None:
    explore(10, 15, HoldMachine, phases=[Phase.generate])


def test_an_earlier_backup_is_held_if_that_of_a_rehearsal_expires_before_the_activation(request) -> None:
    machine = HoldMachine()
    request.addfinalizer(machine.teardown)
    machine.install(keep=1)
    machine.restore_directory(0, PLACES[0])
    machine.lose_node("w1", is_replaced=False)  # its last backup outlasts the next ones
    machine.restore_directory(0, PLACES[2])
    assert machine.listed_holds() == []
    machine.rehearse_and_activate(1)
    assert machine.made[1] in machine.listed_holds()


@pytest.mark.opt_in
@pytest.mark.timeout(0)
def test_long_histories_of_directories_and_rehearsals_lose_no_file() -> None:
    explore(int(os.environ.get("N") or 30), 40, HoldMachine)


@pytest.mark.opt_in
@pytest.mark.timeout(0)
def test_long_histories_agree_with_the_model() -> None:
    explore(int(os.environ.get("N") or 30), 60)


def prefer_a_torn_backup_to_a_replica(patches: pytest.MonkeyPatch) -> None:
    best = recovery_choice._best

    def newest(history: list[Candidate]) -> Candidate:
        chosen = best(history)
        return chosen if history[0].unavailable or history[0].is_legacy else history[0]

    patches.setattr(recovery_choice, "_best", newest)


def ignore_backups_of_old_generations(patches: pytest.MonkeyPatch) -> None:
    choose = claim_plan._choose

    def choose_recent(request: Any, backup: Any, target: Any) -> recovery_choice.Choice | None:
        choice, oldest = choose(request, backup, target), target.volume.record.generation - transfer.MAX_HISTORY
        if choice and request.options.backup_id and choice.chosen.generation < oldest:
            for copy in choice.newer:
                if copy.entries and not copy.unavailable and copy.generation >= oldest:
                    return choose(
                        replace(request, options=replace(request.options, backup_id=copy.name)), backup, target
                    )
        return choice

    patches.setattr(claim_plan, "_choose", choose_recent)


def order_backups_by_the_clock(patches: pytest.MonkeyPatch) -> None:
    newest_first = recovery_choice._newest_first

    def by_date(candidates: list[Candidate]) -> list[Candidate]:
        backups = iter(sorted((copy for copy in candidates if copy.entries), key=lambda copy: -copy.time))
        return [next(backups) if copy.entries else copy for copy in newest_first(candidates)]

    patches.setattr(recovery_choice, "_newest_first", by_date)


def ignore_the_earlier_volumes_of_a_claim(patches: pytest.MonkeyPatch) -> None:
    patches.setattr(recovery_choice, "_is_settled", lambda other, own: bool(own))


def take_a_tree_for_a_line(patches: pytest.MonkeyPatch) -> None:
    choose = recovery_choice.choose
    patches.setattr(recovery_choice, "choose", lambda *arguments: choose(*arguments[:4]))
    # It also causes needless questions and other lesser findings, which must not end the search.
    for check in ("check_refusal", "judge"):
        patches.setattr(BackupMachine, check, lambda *_: None)


@pytest.mark.long
@pytest.mark.timeout(0)
@pytest.mark.parametrize(
    ("plant", "finding"),
    [
        (prefer_a_torn_backup_to_a_replica, "chose a torn copy"),
        (ignore_backups_of_old_generations, "restored other data"),
        (order_backups_by_the_clock, "chose an older copy|refused a plain choice"),
        (ignore_the_earlier_volumes_of_a_claim, "guessed between volumes"),
        (take_a_tree_for_a_line, "chose a rejected copy"),
    ],
)
def test_a_planted_fault_is_found(monkeypatch: pytest.MonkeyPatch, plant: Any, finding: str) -> None:
    plant(monkeypatch)
    with pytest.raises(AssertionError, match=f"^({finding})"):
        explore(1000, 25, phases=[Phase.generate], database=None)


def let_the_backups_of_a_lost_directory_expire(patches: pytest.MonkeyPatch) -> None:
    patches.setattr(holds, "_of_directories", lambda *_: ())
    patches.setattr(HoldMachine, "check_listed", lambda _: None)  # which would end the search before the loss


def take_two_incarnations_for_one_line(patches: pytest.MonkeyPatch) -> None:
    patches.setattr(Ancestry, "includes", lambda *_: True)
    for check in ("check_listed", "check_activation"):
        patches.setattr(HoldMachine, check, lambda *_: None)


def activate_without_a_look(patches: pytest.MonkeyPatch) -> None:
    patches.setattr(Ancestry, "newer_backups", lambda *_: [])


def take_a_restored_directory_for_a_lost_one(patches: pytest.MonkeyPatch) -> None:
    patches.setattr(holds, "_restored", lambda *_: set())


@pytest.mark.long
@pytest.mark.timeout(0)
@pytest.mark.parametrize(
    ("plant", "finding"),
    [
        (let_the_backups_of_a_lost_directory_expire, "removed the last copy"),
        (take_two_incarnations_for_one_line, "removed the last copy"),
        (activate_without_a_look, "activated an outdated copy"),
        (take_a_restored_directory_for_a_lost_one, "holds a backup for nothing"),
    ],
)
def test_a_planted_loss_is_found(monkeypatch: pytest.MonkeyPatch, plant: Any, finding: str) -> None:
    plant(monkeypatch)
    with pytest.raises(AssertionError, match=f"^({finding})"):
        explore(200, 15, HoldMachine, phases=[Phase.generate], database=None)
