"""Which snapshots the retention of scheduled backups removes from a repository."""

from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from skiff.backup.catalog import VOLUMES_TAG, NodeBackup
from skiff.backup.node_backup import BackupRun
from skiff.backup.restic import RepositoryAccess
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


CASES = {
    "the oldest goes with its data": ([snapshots(1), snapshots(2), snapshots(3)], {"b1", "d1"}),
    "a manual one stays": ([snapshots(1, interval=0), snapshots(2), snapshots(3)], set()),
    "a manual one displaces none": ([snapshots(1), snapshots(2), snapshots(3, interval=0)], set()),
    "a worse one displaces none": ([snapshots(1), snapshots(2), snapshots(3, defects={"hook-failed"})], set()),
    "one from the future displaces none": ([snapshots(1), snapshots(2), snapshots(3, time=9e10)], set()),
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
    restic = Mock(access=RepositoryAccess("/repository", "password"))
    restic.snapshots.return_value = [snapshot for backup in backups for snapshot in backup]
    BackupRun(ClusterSettings(node_name="a", node_ip="127.0.0.1"), layout, restic, print).rotate(keep=2)
    assert {snapshot for call in restic.forget.call_args_list for snapshot in call.args[0]} == removed
