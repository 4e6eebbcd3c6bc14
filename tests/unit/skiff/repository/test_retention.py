"""Which snapshots the retention of scheduled backups removes from a repository."""

from datetime import UTC, datetime
from pathlib import Path
from unittest.mock import Mock

import pytest

from contracts.backup_manifests import Manifest
from skiff.node.config import node_state
from skiff.repository import manifests, repository_check, repository_lease
from skiff.repository.catalog import VOLUME_TAG
from skiff.repository.repository_check import CheckState
from skiff.repository.restic_output import Damage
from skiff.repository.retention import RetentionPolicy, expired_manifests
from tests.unit.skiff.backup.fakes import FakeNode, manifest, saved_volume


@pytest.fixture
def node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> FakeNode:
    """Keeps one backup. Its volume pvc-1 is being written to, and so has a second snapshot with the changes."""
    node = FakeNode(tmp_path, monkeypatch)
    node.set_schedule(keep=1)
    node.restic.after_upload = lambda _: node.file("pvc-1").write_text(node.file("pvc-1").read_text() + "+")
    return node


def listed(node: FakeNode) -> set[str]:
    return {snapshot["id"] for snapshot in node.restic.listing}


def expired(backups: list[Manifest], keep: int) -> str:
    return "".join(str(old.sequence) for old in expired_manifests(backups, RetentionPolicy(keep=keep), 100))


def test_the_oldest_goes_with_its_data(node: FakeNode) -> None:
    node.back_up()
    first = listed(node)
    node.write("changed")
    node.back_up()
    [kept] = node.backups
    assert kept.volumes[0].changes
    assert listed(node).isdisjoint(first)
    assert listed(node) > set(kept.snapshots("a"))


def test_a_manual_one_stays_and_displaces_none(node: FakeNode) -> None:
    node.back_up()
    node.skiff("backup create")
    _, manual = node.backups
    node.back_up()
    assert node.backups[:-1] == [manual]
    assert node.restic.is_complete(manual.snapshots("a"))


def test_those_of_others_and_of_earlier_versions_stay(node: FakeNode) -> None:
    node.write_part()
    node_state.update(node.layout, cluster_id="theirs")
    node.back_up()
    node_state.update(node.layout, cluster_id="ours")
    node.restic.listing.append({"id": "f", "hostname": "a"})
    before = listed(node)
    node.back_up()
    node.back_up()
    assert listed(node) > before
    assert len(node.backups) == 3


@pytest.mark.parametrize(
    ("host", "is_quarantined", "stays"), [("a", False, False), ("a", True, True), ("b", False, True)]
)
def test_the_data_of_an_interrupted_backup(node: FakeNode, host: str, is_quarantined: bool, stays: bool) -> None:
    node.back_up()
    first, tags = listed(node), [VOLUME_TAG, "cluster=ours", "incarnation=", "skiff-run=1"]
    node.restic.listing.append({"id": "f", "hostname": host, "tags": tags})
    node.restic.has_quarantined_snapshots = lambda: is_quarantined
    node.write("changed")
    node.back_up()
    assert ("f" in listed(node)) == stays
    assert listed(node).isdisjoint(first)


@pytest.mark.parametrize("reason", ["unreadable snapshot", "later version", "clock step", "no expiry"])
def test_nothing_is_removed(node: FakeNode, monkeypatch: pytest.MonkeyPatch, reason: str) -> None:
    node.back_up()
    if reason == "unreadable snapshot":
        node.restic.unreadable_snapshots = ["12345678"]
    elif reason == "later version":
        node.restic.listing.append({"id": "f", "tags": ["skiff-manifest", "record.00000=future"]})
    elif reason == "clock step":
        monkeypatch.setattr(repository_lease, "expiry_wait", lambda _: 60)
    else:
        node.skiff("backup schedule set --no-expire")
    before = listed(node)
    node.back_up()
    assert listed(node) > before


@pytest.mark.parametrize(
    ("marks", "expected"),
    [
        ("consistent " * 3 + "inconsistent " * 3, "14"),
        ("consistent hooks hooks", ""),
        ("consistent future future", ""),
        ("consistency-unknown consistent consistent", "1"),
    ],
)
def test_the_last_two_consistent_ones_stay(marks: str, expected: str) -> None:
    backups = [manifest(number, saved_volume(consistency=mark)) for number, mark in enumerate(marks.split(), 1)]
    assert expired(backups, 2) == expected


def test_a_worse_one_displaces_none() -> None:
    assert expired([manifest(1), manifest(2), manifest(3, defects=["empty"])], 2) == ""


def test_one_from_the_future_displaces_no_later_one() -> None:
    assert expired([manifest(1, time=9e10), manifest(2), manifest(3)], 2) == "1"


@pytest.mark.parametrize("is_bound_again", [False, True])
def test_a_replaced_volume_keeps_its_two_weeks_if_the_new_pvc_is_deleted(is_bound_again: bool) -> None:
    old = saved_volume("old", claim="shop/db")
    new = saved_volume("new", claim="shop/db", created=2 * 86_400)
    later = [saved_volume("new", claim="shop/other")] if is_bound_again else []
    kept, days_with_old = list[Manifest](), []
    for day, volumes in enumerate([[old], [new], [new], *[later] * 20], 1):
        kept.append(manifest(day, saved_volume(), *volumes, time=day * 86_400))
        removed = expired_manifests(kept, RetentionPolicy(keep=1), day * 86_400)
        kept = [backup for backup in kept if backup not in removed]
        days_with_old += [day for backup in kept if old in backup.volumes]
    assert (days_with_old, len(kept)) == (list(range(1, 16)), 1)


def test_daily_weekly_and_monthly_backups_survive_every_rotation() -> None:
    policy, kept = RetentionPolicy(keep=2, keep_daily=3, keep_weekly=3, keep_monthly=3), list[Manifest]()
    for half_days in range(200):  # until Friday, 10 April 1970
        now = half_days * 43_200
        name = f"{datetime.fromtimestamp(now, UTC):%m-%d %H}"
        volume = saved_volume(defect="hook-failed" if name == "02-28 12" else "")
        kept.append(manifest(half_days + 1, volume, id=name, time=now))
        removed = expired_manifests(kept, policy, now)
        kept = [backup for backup in kept if backup not in removed]
    assert ", ".join(backup.id for backup in kept) == (
        "02-28 00, 03-29 12, 03-31 12, 04-05 12, 04-08 12, 04-09 12, 04-10 00, 04-10 12"
    )


@pytest.mark.parametrize(("interval", "actual"), [(300, 300), (86_400, 90_000), (604_800, 604_800), (0, 259_200)])
def test_all_data_are_read_within_about_a_month(interval: int, actual: int) -> None:
    restic, state, now = Mock(check=Mock(return_value=Damage())), CheckState(), 1.0
    while not state.cycle_completed:
        state.plan(10**13, interval, now := now + actual)
        repository_check.check_and_repair(restic, state, now, print)
    shares = [call.args[0] for call in restic.check.call_args_list]
    assert len(shares) > 1
    assert shares[-state.parts :] == [f"{part + 1}/{state.parts}" for part in range(state.parts)]
    assert now - 1 <= 30 * 86_400 + (0 if interval else 2 * actual)


@pytest.mark.parametrize(("flawed", "keep", "expected"), [("34", 1, "13"), ("3", 2, "1"), ("", 2, "12")])
def test_a_backup_stays_for_one_of_its_volumes(flawed: str, keep: int, expected: str) -> None:
    backups = [
        manifest(int(n), saved_volume(), saved_volume("pvc-2", snapshot="" if n in flawed else "e")) for n in "1234"
    ]
    assert expired(backups, keep) == expected


@pytest.mark.parametrize(("damaged", "expected"), [([], "1"), (["a"], "2")])
def test_damaged_copies_do_not_displace_the_last_consistent_one(damaged: list[str], expected: str) -> None:
    second = manifests.with_damage(manifest(2, saved_volume()), damaged)
    assert expired([manifest(1, saved_volume()), second, manifest(3, saved_volume(consistency="hooks"))], 1) == expected


@pytest.mark.parametrize(
    ("period", "days", "expected"),
    [
        ("keep_daily", "2026-12-30 2026-12-31 2027-01-01", [1]),
        ("keep_weekly", "2026-12-27 2026-12-31 2027-01-03 2027-01-04", [1, 2]),  # week 53 ends in January
        ("keep_weekly", "2025-12-21 2025-12-28 2025-12-31 2026-01-05", [1, 2]),  # week 1 begins in December
        ("keep_monthly", "2026-01-31 2026-11-30 2026-12-31 2027-01-01", [1, 2]),
    ],
)
def test_the_last_two_periods_stay_at_the_turn_of_the_year(period: str, days: str, expected: list[int]) -> None:
    times = [datetime.fromisoformat(f"{day}T12:00Z").timestamp() for day in days.split()]
    backups = [manifest(sequence, time=time) for sequence, time in enumerate(times, 1)]
    removed = expired_manifests(backups, RetentionPolicy(keep=1, **{period: 2}), times[-1])
    assert [backup.sequence for backup in removed] == expected
