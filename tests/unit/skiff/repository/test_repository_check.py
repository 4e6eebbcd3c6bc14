"""Which damage restic's messages describe, and what a check does about it."""

from unittest.mock import Mock

import pytest

from skiff.repository import repository_check, restic_output
from skiff.repository.restic_output import Damage

A, B = "a" * 64, "b" * 64
INTACT, BROKEN, LACKING = Damage(), Damage(error="bad pack"), Damage(has_missing_data=True)


def test_harmless_lines_hide_no_damage() -> None:
    lacking = f'pack {A}: not referenced in any index\n  tree 1: file "x" blob {B} not found in index\n'
    assert restic_output.parse_check(lacking) == Damage(has_missing_data=True, missing_blobs=frozenset({B}))
    damage = restic_output.parse_check(f"{lacking}pack {A}: does not exist\npack {B} contains 1 errors\n")
    assert (damage.error, set(damage.missing_packs), set(damage.packs)) == (f"pack {A}: does not exist", {A}, {B})
    assert restic_output.parse_check("unknown\nmessage") == Damage(error="unknown message")


@pytest.mark.parametrize("count", [3, 4])
def test_every_error_of_a_restore_is_accounted_for(count: int) -> None:
    errors = (
        "ignoring error for /v/a: first\nignoring error for /target/v/a: second\n"
        '{"item":"/v/b","error":{"message":"third"}}\n'
        f"Fatal: There were {count} errors\n"
    )
    failed = restic_output.failed_paths(errors, "/target")
    assert bool(failed.pop("/", "")) == (count == 4)
    assert failed == {"/v/a": "first", "/v/b": "third"}


def test_too_many_paths_are_replaced_by_their_directories(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(restic_output, "MAX_ARGUMENT_BYTES", 60)
    assert restic_output.fit_command_line(["/v/a", "/v/b/1", "/v/b/2"]) == ["/v/a", "/v/b"]


@pytest.mark.parametrize(
    ("results", "actions", "repaired"),
    [
        ([BROKEN, INTACT], [], ""),  # another node was writing
        ([LACKING, INTACT], [], ""),
        ([BROKEN, BROKEN, LACKING], ["repair"], "bad pack"),
        ([BROKEN, BROKEN, BROKEN, INTACT], ["repair", "repair"], "bad pack"),
        ([LACKING, LACKING, INTACT], ["rebuild_index"], "its index was incomplete"),
        ([LACKING, LACKING, LACKING], ["rebuild_index"], ""),
    ],
)
def test_only_damage_that_is_seen_under_a_lock_is_repaired(
    results: list[Damage], actions: list[str], repaired: str
) -> None:
    restic, state = Mock(), repository_check.CheckState(parts=5)
    restic.check.side_effect = results
    assert repository_check.check_and_repair(restic, state, 7, print) == repaired
    assert [call.kwargs.get("lock", True) for call in restic.check.call_args_list[:2]] == [False, True]
    assert [call[0] for call in restic.method_calls if call[0] != "check"] == actions
    assert state.has_missing_data == results[-1].has_missing_data
    assert state.cycle_completed == (7 if "repair" in actions else 0)


@pytest.mark.parametrize("lost", ["", "a", "e", "bd", "abcde"])
def test_all_damaged_backups_are_found(lost: str) -> None:
    backups = [(name, [name]) for name in "abcde"]
    assert repository_check.incomplete(Mock(is_complete=set(lost).isdisjoint), backups) == set(lost)
