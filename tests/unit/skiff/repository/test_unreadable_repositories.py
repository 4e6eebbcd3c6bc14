"""An unreadable repository of a worker is reported, and hides no other backup."""

from pathlib import Path
from unittest.mock import Mock

import pytest

from skiff.repository import catalog
from skiff.repository.restic import ResticError
from tests.unit.skiff.backup.fakes import FakeNode


@pytest.mark.parametrize(
    ("message", "fails"),
    [
        ("unable to open config file: stat /nas/worker-new/config: no such file or directory", False),
        ("unable to open config file: Stat: The specified key does not exist.", False),
        ("unable to open config file: Stat: Access Denied.", True),
        ("wrong password or no key found", True),
    ],
)
def test_one_of_two_workers(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, message: str, fails: bool) -> None:
    node = FakeNode(tmp_path, monkeypatch)
    for name in ("new", "old"):
        node.add_node(name)
    tags = catalog.NodeBackup(node="old", cluster_id="ours", time=1).tags()
    node.restic_of("old").listing.append({"id": "abcdef12", "tags": tags})
    node.restic_of("new").snapshots = Mock(side_effect=ResticError(message))
    output = node.skiff("backup list", 3 if fails else 0)
    assert ("abcdef12" in output, message in output) == (True, fails)
