"""The backups of a replaced node do not displace the last one with the files of its host directory."""

from unittest.mock import Mock

import pytest

from contracts.backup_manifests import Manifest, ManifestVolume
from contracts.storage_operations import HostPath
from skiff.backup import host_paths, namespace_phases
from skiff.backup.namespace_restore_plan import SavedObject
from skiff.backup.restore_context import RestoreOptions
from skiff.backup.retention import PREDECESSOR_SECONDS, RetentionPolicy, expired_manifests
from skiff.errors import CommandError
from tests.unit.skiff.backup.fakes import manifest, saved_volume

DAY = 86_400


def photos(size: int) -> ManifestVolume:
    path = HostPath(node="a", path="/srv/photos")
    return ManifestVolume(
        name=host_paths.volume_name(path), node="a", snapshot="1", hostPath=path, allocatedBytes=size, empty=not size
    )


def remaining_days(volumes: dict[int, ManifestVolume], keep_monthly: int = 0) -> list[int]:
    """Makes a backup on each of these days, and applies the retention after each."""
    backups: list[Manifest] = []
    for day, volume in volumes.items():
        backups.append(manifest(day, volume, time=day * DAY))
        expired = expired_manifests(backups, RetentionPolicy(keep=1, keep_monthly=keep_monthly), day * DAY)
        backups = [backup for backup in backups if backup not in expired]
    return [backup.sequence for backup in backups]


@pytest.mark.parametrize(
    ("sizes", "now", "expected"),
    [
        ([900, 900, 4, 4, 4], 9, [1, 4]),
        ([900, 900, 40, 40, 4], 9, [1, 4]),
        ([900, 900, 4, 4, 4], 9 + PREDECESSOR_SECONDS, [1, 2, 3, 4]),
        ([900, 900, 4, 4, 800], 9, [1, 2, 3, 4]),
    ],
)
def test_the_backup_from_before_it_shrank_stays(sizes: list[int], now: float, expected: list[int]) -> None:
    backups = [manifest(sequence, photos(size)) for sequence, size in enumerate(sizes, 1)]
    assert [backup.sequence for backup in expired_manifests(backups, RetentionPolicy(keep=1), now)] == expected


@pytest.mark.parametrize("replaced", [2, 14, 60])
def test_the_two_weeks_begin_when_the_node_is_replaced(replaced: int) -> None:
    volumes = {1: photos(900)} | dict.fromkeys(range(replaced, replaced + 14), photos(4))
    assert remaining_days(volumes) == [1, replaced, replaced + 13]
    assert remaining_days(volumes | {replaced + 14: photos(4)}) == [replaced + 14]


def test_a_larger_monthly_backup_does_not_take_its_place() -> None:
    volumes = {1: photos(9000), 40: photos(900), 41: photos(900), 42: photos(4), 43: photos(4)}
    assert 41 in remaining_days(volumes, keep_monthly=12)


def test_the_two_weeks_of_a_pvc_begin_when_it_is_created_again() -> None:
    old, new = saved_volume("pvc-1", claim="shop/data"), saved_volume("pvc-2", claim="shop/data", created=60 * DAY)
    assert remaining_days({1: old, 60: new, 73: new}) == [1, 73]
    assert remaining_days({1: old, 60: new, 74: new}) == [74]


@pytest.mark.parametrize("way_out", ["snapshot", "skip", "files"])
def test_a_namespace_does_not_start_on_an_emptied_directory(way_out: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("skiff.backup.credentials.repositories", lambda _: {})
    backups = [manifest(1, photos(900)), manifest(2, photos(0))]
    spec = {
        "containers": [{"volumeMounts": [{"name": "photos", "mountPath": "/photos"}]}],
        "volumes": [{"name": "photos", "hostPath": {"path": "/srv/photos"}}],
    }
    pods = [SavedObject("pods", {"metadata": {"name": "app", "namespace": "shop"}, "spec": spec})]
    context = Mock(options=RestoreOptions(namespace="shop"), manifest=backups[1], objects=pods, stored_objects=pods)
    context.backups.list.return_value = backups
    context.has_host_files.return_value = False
    with pytest.raises(CommandError, match=r"nothing was restored.*--snapshot=bbbb1 .*--host-path=a:/srv/photos"):
        namespace_phases._check_other_storage(context)
    context.has_host_files.return_value = way_out == "files"
    context.options = RestoreOptions(
        namespace="shop",
        snapshot="bbbb2" if way_out == "snapshot" else "",
        skip_volumes=["a:/srv/photos"] if way_out == "skip" else [],
    )
    namespace_phases._check_other_storage(context)
