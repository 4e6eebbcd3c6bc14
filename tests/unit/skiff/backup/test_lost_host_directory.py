"""The backups of a replaced node do not displace the last one with the files of its host directory."""

import pytest

from contracts.backup_manifests import ManifestVolume
from contracts.storage_operations import HostPath
from skiff.backup.retention import PREDECESSOR_SECONDS, RetentionPolicy, expired_manifests
from tests.unit.skiff.backup.fakes import manifest


@pytest.mark.parametrize(
    ("sizes", "now", "expected"),
    [
        ([900, 900, 4, 4, 4], 9, [1, 3, 4]),
        ([900, 900, 40, 40, 4], 9, [1, 3, 4]),
        ([900, 900, 4, 4, 4], 9 + PREDECESSOR_SECONDS, [1, 2, 3, 4]),
        ([900, 900, 4, 4, 800], 9, [1, 2, 3, 4]),
    ],
)
def test_the_backup_from_before_it_shrank_stays(sizes: list[int], now: float, expected: list[int]) -> None:
    path = HostPath(node="a", path="/srv/photos")
    backups = [
        manifest(sequence, ManifestVolume(name="host-1", node="a", snapshot="1", hostPath=path, allocatedBytes=size))
        for sequence, size in enumerate(sizes, 1)
    ]
    assert [backup.sequence for backup in expired_manifests(backups, RetentionPolicy(keep=1), now)] == expected
