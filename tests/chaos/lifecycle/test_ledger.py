"""The judge of the moving pod's data rejects each kind of wrong copy."""

from pathlib import Path

import pytest

from tests.chaos.lifecycle.ledger import AcceptedLoss, Ledger
from tests.chaos.lifecycle.workload import ViolationError


def add_container(root: Path, started: int, synced: list[int], a: list[int], b: list[int] | None = None) -> None:
    """Records are named by their time. `a` and `b` are those that the container has found."""
    directory = root / "host/ledger" / str(started)
    for volume, found in (("a", a), ("b", a if b is None else b)):
        (directory / volume).mkdir(parents=True)
        (directory / volume / "payload").write_text(volume)
        (directory / volume / "records").write_text("".join(f"x.{at}.\n" for at in found))
    (directory / "events").write_text(f"started {started}\n" + "".join(f"x.{at}. {at}\n" for at in synced))


@pytest.fixture
def ledger(tmp_path: Path) -> Ledger:
    add_container(tmp_path, 0, synced=[1, 2, 3], a=[])
    return Ledger(tmp_path)


@pytest.mark.parametrize("found", [[], [1, 2]])
def test_an_empty_or_older_copy_is_a_violation(ledger: Ledger, tmp_path: Path, found: list[int]) -> None:
    add_container(tmp_path, 10, synced=[], a=found)
    with pytest.raises(ViolationError, match=f"lacks {3 - len(found)} of 3"):
        ledger.check()


def test_a_failover_may_lose_only_what_it_has_reported(ledger: Ledger, tmp_path: Path) -> None:
    add_container(tmp_path, 10, synced=[], a=[1])
    ledger.losses = [AcceptedLoss(since=1.5, chosen=5)]
    ledger.check()
    ledger.losses = [AcceptedLoss(since=2.5, chosen=5)]
    with pytest.raises(ViolationError, match="lacks 1 of 2"):
        ledger.check()


def test_a_return_to_the_copy_from_before_a_failover_is_a_violation(ledger: Ledger, tmp_path: Path) -> None:
    ledger.losses = [AcceptedLoss(since=1.5, chosen=5)]
    add_container(tmp_path, 10, synced=[11], a=[1])
    add_container(tmp_path, 20, synced=[], a=[1, 2, 3])
    with pytest.raises(ViolationError, match=r"such as x\.11"):
        ledger.check()


def test_volumes_of_different_moments_are_a_violation(ledger: Ledger, tmp_path: Path) -> None:
    ledger.losses = [AcceptedLoss(since=1.5, chosen=5)]
    add_container(tmp_path, 10, synced=[], a=[1], b=[1, 2])
    with pytest.raises(ViolationError, match="different moments"):
        ledger.check()
