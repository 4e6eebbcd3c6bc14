"""Ending a node's own schedule does not end the cluster's backups."""

from contextlib import nullcontext
from pathlib import Path

import pytest

from skiff.backup import schedules
from skiff.backup.restic import RepositoryAccess
from skiff.commands.backup import _unschedule_repository
from tests.support.storage_agents import StorageHost


@pytest.mark.parametrize("revision", [0, 5])
def test_the_credentials_of_the_cluster_stay(tmp_path: Path, revision: int) -> None:
    layout, access = StorageHost(tmp_path / "a").layout, RepositoryAccess("/nas", "secret")
    schedules.save(layout, schedules.RepositorySchedule(access=access, every_seconds=300, keep=1, revision=revision))
    with pytest.raises(SystemExit) if revision else nullcontext():
        _unschedule_repository(layout, True, print)
    assert layout.backup_repository.exists() == bool(revision)
