"""Which copy of a PVC a command takes, and when its owner has to choose.

The backup model checks the same rules with random histories, which rarely reach some of these cases.
"""

from dataclasses import replace
from itertools import permutations
from typing import Any

import pytest

from skiff.errors import CommandError
from skiff.repository import recovery_choice
from skiff.repository.recovery_choice import Candidate, DoubtfulChoiceError, Goal, Kind, NoCopyError
from tests.unit.skiff.backup.fakes import manifest, saved_volume

HOUR, DAY = 3600, 86_400
CURRENT, EARLIER, EARLIEST = ("pvc-1",), ("pvc-2",), ("pvc-3",)


def on_node(kind: Kind, **fields: Any) -> Candidate:
    return replace(Candidate(kind=kind, name=kind.name.lower(), volumes=CURRENT, node="a"), **fields)


def replica(**fields: Any) -> Candidate:
    return on_node(Kind.REPLICA, **fields)


def trash(**fields: Any) -> Candidate:
    return on_node(Kind.TRASH, **fields)


def backup(sequence: int, entry: dict[str, Any] | None = None, **fields: Any) -> Candidate:
    """Returns "backup-N", made at hour N. Backup 0 has no manifest. `entry` has fields of its ManifestVolume."""
    defaults = {"name": f"backup-{sequence}", "time": sequence * HOUR, "entries": (saved_volume(**entry or {}),)}
    return on_node(Kind.BACKUP, sequence=sequence, **defaults | fields)


LIVE = on_node(Kind.LIVE)
PARTIAL = backup(2, {"excluded": ("cache",)})
RESTORED = backup(3, {"chosen": True})


def outcome(copies: list[Candidate], goal: Goal = Goal.RECOVER, requested: str = "") -> str | set[str]:
    """Returns the name of the chosen copy, or the names that are offered. The order of `copies` must not matter."""
    results: list[str | set[str]] = []
    for ordered in permutations(copies):
        try:
            results.append(recovery_choice.choose(ordered, CURRENT, goal, requested).chosen.name)
        except DoubtfulChoiceError as error:
            results.append({option.name for option in error.options})
    assert all(result == results[0] for result in results)
    return results[0]


@pytest.mark.parametrize(
    ("older", "newer"),
    [
        (backup(1, time=DAY), backup(2)),
        (backup(1), LIVE),
        (backup(1), trash(time=0)),
        (backup(1), replica(sequence=1, time=0)),
        (backup(1), replica(generation=1, time=0)),
        (replica(time=DAY), backup(1, generation=1)),
        (replica(time=DAY), backup(1, {"olderCopies": ("replica",)})),
        (trash(time=DAY), backup(1, {"olderCopies": ("trash",)})),
        (replica(time=DAY), trash()),
        (backup(2, {"nodeTime": 1}, concurrent_from=1), backup(1, {"nodeTime": 2})),
        (backup(1, {"nodeTime": 1}), backup(2, {"nodeTime": 1}, concurrent_from=1)),
        (backup(1, {"nodeTime": 2}), backup(3, {"nodeTime": 1}, concurrent_from=2)),
    ],
)
def test_what_copies_record_about_each_other_outranks_the_clock(older: Candidate, newer: Candidate) -> None:
    assert outcome([older, newer]) == newer.name


def test_the_clock_orders_copies_that_know_nothing_of_each_other() -> None:
    assert outcome([backup(1), replica(time=HOUR)]) == "replica"
    assert outcome([backup(1), replica(time=HOUR - 1)]) == "backup-1"
    legacy = backup(0, time=2 * DAY + 0.5)
    assert outcome([legacy, trash(time=2 * DAY)]) == "trash"
    for older in (trash(), replica(), replica(is_unrecorded=True)):
        assert outcome([legacy, older]) == {"backup-0", older.name}


@pytest.mark.parametrize("fault", [{"flaw": "inconsistent"}, {"unavailable": "it has vanished"}])
def test_only_a_good_replica_of_the_last_day_replaces_a_bad_backup(fault: dict[str, Any]) -> None:
    bad = backup(2, time=2 * DAY, **fault)
    assert outcome([bad, replica(time=DAY)], Goal.CONTINUE) == "replica"
    for other in (replica(time=DAY - 1), replica(time=DAY, flaw="hooks"), backup(1, time=DAY)):
        assert outcome([bad, other], Goal.CONTINUE) == {"backup-2", other.name}


def test_an_unavailable_copy_is_never_taken() -> None:
    lost = replica(unavailable="its node is down")
    assert outcome([lost]) == outcome([lost], requested="replica") == {"replica"}


def test_a_copy_that_only_its_node_knows_does_not_displace_a_later_backup() -> None:
    assert outcome([backup(1), trash(is_unrecorded=True, time=DAY)]) == {"backup-1", "trash"}
    unrecorded = replica(is_unrecorded=True, time=HOUR)
    assert outcome([backup(1), unrecorded]) == "replica"
    assert outcome([backup(2), replace(unrecorded, sequence=2)]) == "replica"
    assert outcome([backup(2), backup(3, time=0), unrecorded]) == {"backup-3", "replica"}


def test_overwriting_takes_a_backup_although_nodes_have_newer_data() -> None:
    copies = [backup(1), backup(2), replica(sequence=2), LIVE]
    choice = recovery_choice.choose(copies, CURRENT, Goal.OVERWRITE)
    assert choice == recovery_choice.Choice(backup(2), [replica(sequence=2)], [])
    with pytest.raises(NoCopyError):
        outcome([replica(), LIVE], Goal.OVERWRITE)


@pytest.mark.parametrize(
    ("others", "goal", "expected"),
    [
        ([], Goal.RECOVER, "backup-1"),
        ([LIVE], Goal.OVERWRITE, "backup-1"),
        ([LIVE], Goal.RECOVER, "live"),
        ([backup(2)], Goal.CONTINUE, "backup-2"),
        ([], Goal.CONTINUE, {"backup-1"}),
        ([backup(2)], Goal.RECOVER, {"backup-1", "backup-2"}),
        ([backup(2, volumes=EARLIEST)], Goal.RECOVER, {"backup-1", "backup-2"}),
        ([trash(volumes=EARLIER)], Goal.RECOVER, {"backup-1", "trash"}),
        ([RESTORED, backup(4)], Goal.RECOVER, "backup-4"),
        ([RESTORED, replica(sequence=3)], Goal.RECOVER, "replica"),
        ([RESTORED, trash(volumes=EARLIER)], Goal.RECOVER, "backup-3"),
        ([RESTORED, backup(4, volumes=EARLIER)], Goal.RECOVER, {"backup-3", "backup-4"}),
        ([RESTORED, trash(volumes=EARLIEST)], Goal.RECOVER, {"backup-1", "backup-3", "trash"}),
    ],
)
def test_a_pvc_that_was_created_again(others: list[Candidate], goal: Goal, expected: str | set[str]) -> None:
    assert outcome([backup(1, volumes=EARLIER), *others], goal) == expected


@pytest.mark.parametrize(
    ("others", "goal", "expected"),
    [
        ([], Goal.RECOVER, "backup-2"),
        ([replica(), LIVE], Goal.OVERWRITE, "backup-2"),
        ([replica(time=PARTIAL.time - DAY)], Goal.CONTINUE, "replica"),
        ([replica(time=PARTIAL.time - DAY - 1)], Goal.CONTINUE, {"backup-2", "replica"}),
        ([replica(flaw="inconsistent")], Goal.CONTINUE, {"backup-2", "replica"}),
        ([replica(unavailable="its node is down")], Goal.CONTINUE, {"backup-2", "replica"}),
        ([replica()], Goal.OVERWRITE, {"backup-2", "replica"}),
    ],
)
def test_exclusions_do_not_cost_the_last_whole_copy(
    others: list[Candidate], goal: Goal, expected: str | set[str]
) -> None:
    assert outcome([PARTIAL, *others], goal) == expected
    assert outcome([PARTIAL, *others], goal, "backup-2") == "backup-2"


def test_an_exclusion_in_any_volume_of_a_group_counts() -> None:
    assert outcome([backup(2, entries=(saved_volume(), *PARTIAL.entries)), replica()]) == "replica"


def test_the_state_that_a_rollback_saved_is_taken_only_on_request() -> None:
    copies = [backup(1), backup(2, needs_request=True)]
    assert outcome(copies) == "backup-1"
    assert outcome(copies, requested="backup-2") == "backup-2"


def test_only_a_backup_is_found_by_a_prefix() -> None:
    copies = [backup(1, name="abcd01"), backup(2, name="abcd02"), backup(3, name="ef0123"), replica(volumes=EARLIER)]
    assert outcome(copies, requested="ef01") == "ef0123"
    assert outcome(copies, requested="replica") == "replica"
    assert outcome(copies, requested="abcd") == {copy.name for copy in copies}
    assert outcome(copies, requested="ef0") == outcome(copies, requested="repl") == {"ef0123", "replica"}
    with pytest.raises(NoCopyError):
        outcome([], requested="ef01")
    assert recovery_choice.find_backup([manifest(1, id="ef0123")], "ef01").sequence == 1
    with pytest.raises(CommandError, match="no backup has"):
        recovery_choice.find_backup([manifest(1, id="ef0123")], "ef0")


def test_the_owner_is_offered_the_newest_available_backup_and_the_best() -> None:
    copies = [backup(1), backup(2), backup(3, flaw="damaged"), backup(4, flaw="damaged"), backup(5, unavailable="lost")]
    with pytest.raises(DoubtfulChoiceError) as raised:
        recovery_choice.choose(copies, CURRENT, Goal.RECOVER)
    reason, *options = raised.value.explain(lambda name: f"--use {name}").split("\n    ")
    assert reason == "its newest copy cannot be used. Run the command again with one of these:"
    assert [option.partition("  ")[0] for option in options] == ["(not possible)", "--use backup-4", "--use backup-2"]


def test_a_choice_names_the_copies_that_it_passes_over() -> None:
    copies = [backup(1, volumes=EARLIEST), backup(2, volumes=EARLIER), backup(3, volumes=EARLIER), backup(4)]
    choice = recovery_choice.choose(copies, CURRENT, Goal.OVERWRITE, "backup-2")
    assert str(choice) == f"{copies[1]}; newer: {copies[2]}; of another volume of this PVC: {copies[0]}"
