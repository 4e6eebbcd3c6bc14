"""A volume's backups outlast its move to a node that cannot back it up."""

import shutil
from pathlib import Path
from unittest.mock import AsyncMock

import pytest

from skiff.backup.agent_service import NodeBackups
from skiff.errors import CommandError
from tests.unit.skiff.backup.fakes import FakeNode


def test_the_last_backup_stays_until_the_new_node_has_one(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    node = FakeNode(tmp_path, monkeypatch)
    node.set_schedule(keep=1)

    def back_up() -> list[bool]:
        node.back_up()
        return [bool(backup.volumes[0].snapshot) for backup in node.backups]

    back_up()
    shutil.rmtree(node.file("pvc-1").parent)
    del node.volumes[0]
    node.add_node("b")
    node.add_volume("pvc-1", "shop/data", "b")
    node.overrides["b", NodeBackups.write_part] = AsyncMock(side_effect=CommandError("it has no restic"))
    assert back_up() == back_up() == [True, False]
    node.overrides.clear()
    assert back_up() == [True]
