"""A volume's backups outlast its move to a node that cannot back it up."""

import shutil
from pathlib import Path

import pytest

from skiff.backup.node_backup import BackupRun
from skiff.backup.retention import RetentionPolicy
from tests.unit.skiff.backup.fakes import FakeNode


def test_the_last_backup_stays_until_the_new_node_has_one(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    node = FakeNode(tmp_path, monkeypatch)

    def back_up(goodTime: float) -> list[bool]:
        run = BackupRun(node.config, node.layout, node.restic, print)
        run.run(3600)
        run.rotate(RetentionPolicy(keep=1), {"pvc-1": goodTime})
        return ["pvc-1" in backup.volumes for backup in node.backups]

    back_up(0)
    saved = int(node.backups[0].time)
    shutil.rmtree(node.file("pvc-1").parent)
    del node.volumes[0]
    assert back_up(saved) == [True, False]
    assert back_up(saved + 60) == [False]
