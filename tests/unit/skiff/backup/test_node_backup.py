"""Which snapshots the retention of scheduled backups removes from a repository."""

from datetime import UTC, datetime
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from skiff.backup import repository_check
from skiff.backup.catalog import VOLUME_TAG, VOLUMES_TAG, Consistency, NodeBackup, VolumeBackup
from skiff.backup.node_backup import BackupRun
from skiff.backup.repository_check import CheckState
from skiff.backup.restic import RepositoryAccess
from skiff.backup.restic_output import Damage
from skiff.backup.retention import DAMAGED, RetentionPolicy, expired_in_repository
from skiff.node.config import node_state
from skiff.node.config.settings import ClusterSettings, Layout


def snapshots(number: int, **fields: Any) -> list[dict[str, Any]]:
    """Returns the two snapshots of a backup: its data `dN`, and its description `bN`."""
    defaults: dict[str, Any] = {"node": "a", "cluster_id": "ours", "time": number, "interval": 60}
    defaults |= {"volumes": {"pvc-1": "shop/data"}, "volumes_snapshot": f"d{number}"}
    backup = NodeBackup(**defaults | fields)
    return [
        {"id": f"d{number}", "hostname": backup.node, "tags": [VOLUMES_TAG, f"cluster={backup.cluster_id}"]},
        {"id": f"b{number}", "hostname": backup.node, "tags": backup.tags()},
    ]


def captured(number: int, consistency: Any) -> list[dict[str, Any]]:
    """Returns the snapshots of a backup that also has the captured changes `cN`."""
    volume = VolumeBackup(snapshot=f"d{number}", changes=f"c{number}", consistency=consistency)
    parts = [{"id": f"{kind}{number}", "hostname": "a", "tags": [VOLUME_TAG, "cluster=ours"]} for kind in "cd"]
    return [*parts, snapshots(number, volumes_snapshot="", stored={"pvc-1": volume})[1]]


CASES = {
    "the oldest goes with its data": ([snapshots(1), snapshots(2), snapshots(3)], {"b1", "d1"}),
    "a manual one stays": ([snapshots(1, interval=0), snapshots(2), snapshots(3)], set()),
    "a manual one displaces none": ([snapshots(1), snapshots(2), snapshots(3, interval=0)], set()),
    "a worse one displaces none": ([snapshots(1), snapshots(2), snapshots(3, defects={"hook-failed"})], set()),
    "one from the future displaces none": ([snapshots(1), snapshots(2), snapshots(3, time=9e10)], set()),
    "the last consistent ones stay": (
        [captured(n, "consistent" if n < 4 else "inconsistent") for n in range(1, 7)],
        {"b1", "c1", "d1", "b4", "c4", "d4"},
    ),
    "hooks displace no consistent one": (
        [captured(1, "consistent"), captured(2, "hooks"), captured(3, "hooks")],
        set(),
    ),
    "consistent ones displace any": (
        [snapshots(1), captured(2, "consistent"), captured(3, "consistent")],
        {"b1", "d1"},
    ),
    "a later version's data stay": ([captured(1, "future")], set()),
    "another node's stay": ([snapshots(number, node="b") for number in range(3)], set()),
    "another cluster's stay": ([snapshots(number, cluster_id="theirs") for number in range(3)], set()),
    "foreign snapshots stay": ([[{"id": "f", "hostname": "a"}]], set()),
    "an interrupted one's data go": ([snapshots(1)[:1], snapshots(2)], {"d1"}),
}


@pytest.mark.parametrize("case", CASES)
def test_keeping_two(tmp_path: Path, case: str) -> None:
    backups, removed = CASES[case]
    layout = Layout.of(tmp_path)
    node_state.update(layout, cluster_id="ours")
    restic = Mock(
        access=RepositoryAccess("/repository", "password"), unreadable_snapshots=[], has_quarantined_snapshots=bool
    )
    restic.snapshots.return_value = [snapshot for backup in backups for snapshot in backup]
    BackupRun(ClusterSettings(node_name="a", node_ip="127.0.0.1"), layout, restic, print).rotate(
        RetentionPolicy(keep=2)
    )
    assert {snapshot for call in restic.forget.call_args_list for snapshot in call.args[0]} == removed


@pytest.mark.parametrize(("damaged", "unreadable"), [({"b3"}, []), (set(), ["12345678"])])
def test_damage_keeps_older_backups(tmp_path: Path, damaged: set[str], unreadable: list[str]) -> None:
    layout = Layout.of(tmp_path)
    node_state.update(layout, cluster_id="ours")
    restic = Mock(
        access=RepositoryAccess("/repository", "password"),
        unreadable_snapshots=unreadable,
        has_quarantined_snapshots=bool,
    )
    restic.snapshots.return_value = [*snapshots(1), *snapshots(2), *snapshots(3)]
    repository_check.save(layout, restic.access, CheckState(damaged_backups=frozenset(damaged)))
    BackupRun(ClusterSettings(node_name="a", node_ip="127.0.0.1"), layout, restic, print).rotate(
        RetentionPolicy(keep=2)
    )
    restic.forget.assert_not_called()


def test_daily_weekly_and_monthly_backups_survive_every_rotation() -> None:
    policy, kept = RetentionPolicy(keep=2, keep_daily=3, keep_weekly=3, keep_monthly=3), list[NodeBackup]()
    for half_days in range(200):  # until Friday, 10 April 1970
        name = f"{datetime.fromtimestamp(half_days * 43_200, UTC):%m-%d %H}"
        stored = {"pvc-1": VolumeBackup(snapshot="d", defect="hook-failed" if name == "02-28 12" else "")}
        kept.append(
            NodeBackup(
                id=name, node="a", cluster_id="ours", time=half_days * 43_200, volumes={"pvc-1": "a/b"}, stored=stored
            )
        )
        expired = expired_in_repository(kept, policy)
        kept = [backup for backup in kept if backup not in expired]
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


@pytest.mark.parametrize(
    ("flawed", "policy", "expected"),
    [("23", RetentionPolicy(keep=1), "02"), ("2", RetentionPolicy(keep=2), "0"), ("", RetentionPolicy(keep=2), "01")],
)
def test_a_backup_stays_for_one_of_its_volumes(flawed: str, policy: RetentionPolicy, expected: str) -> None:
    def backup(name: str) -> NodeBackup:
        stored = {"pvc-1": VolumeBackup(snapshot="d"), "pvc-2": VolumeBackup(snapshot="" if name in flawed else "e")}
        volumes = dict.fromkeys(stored, "shop/data")
        return NodeBackup(id=name, node="a", cluster_id="ours", time=int(name), volumes=volumes, stored=stored)

    assert "".join(old.id for old in expired_in_repository(list(map(backup, "0123")), policy)) == expected


def test_with_a_quarantined_snapshot_only_the_data_of_expired_backups_go(tmp_path: Path) -> None:
    layout = Layout.of(tmp_path)
    node_state.update(layout, cluster_id="ours")
    restic = Mock(access=RepositoryAccess("/repository", "password"), unreadable_snapshots=[])
    restic.has_quarantined_snapshots.return_value = True
    restic.snapshots.return_value = [snapshots(0)[0], *snapshots(1), *captured(2, "hooks"), *captured(3, "hooks")]
    config = ClusterSettings(node_name="a", node_ip="127.0.0.1")
    BackupRun(config, layout, restic, print).rotate(RetentionPolicy(keep=1))
    assert set(restic.forget.call_args.args[0]) == {"b1", "d1", "b2", "c2", "d2"}


@pytest.mark.parametrize(("defects", "expired"), [((), ["1"]), ((DAMAGED,), [])])
def test_damaged_copies_do_not_displace_the_last_consistent_one(defects: tuple[str, ...], expired: list[str]) -> None:
    backups = [
        NodeBackup(
            id=str(number),
            node="a",
            cluster_id="ours",
            time=number,
            volumes={"pvc-1": "shop/data"},
            stored={"pvc-1": VolumeBackup(snapshot="d", consistency=consistency)},
            defects=frozenset(defects if number == 2 else ()),
        )
        for number, consistency in ((1, Consistency.CONSISTENT), (2, Consistency.CONSISTENT), (3, Consistency.HOOKS))
    ]
    assert [backup.id for backup in expired_in_repository(backups, RetentionPolicy(keep=1))] == expired
