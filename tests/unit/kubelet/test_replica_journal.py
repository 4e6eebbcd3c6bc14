"""The replicas of a group are updated all or none, wherever their process stops."""

from pathlib import Path
from unittest.mock import Mock

import pytest

from kubelet.volumes import replica_journal, tree_updates
from kubelet.volumes.replica_journal import Journal
from kubelet.volumes.tree_updates import Plan

NAMES = dict.fromkeys(("pvc-1", "pvc-2", "pvc-3"), ("old", "new"))


@pytest.fixture
def journals(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> list[Journal]:
    """Each is prepared to replace the file of its replica."""
    monkeypatch.setattr("os.fsync", lambda _: None)
    monkeypatch.setattr(replica_journal, "sync_filesystem", lambda _: None)
    journals = [Journal(tmp_path / volume) for volume in NAMES]
    for journal in journals:
        for file, text in ((journal.directory.parent / "old/file", "before"), (journal.data / "1", "after")):
            file.parent.mkdir(parents=True)
            file.write_text(text)
        journal.prepare(Plan({b"file": "1"}), reserved_bytes=1, reserved_inodes=0)
    return journals


def recover(journals: list[Journal]) -> list[dict[str, str]]:
    """Returns the content of each volume's replicas afterwards, by name."""
    for journal in journals:
        journal.recover()
    files = (journal.directory.parent.glob("*/file") for journal in journals)
    return [{file.parent.name: file.read_text() for file in found} for found in files]


def test_a_commit_lasts_until_its_last_volume_is_updated(journals: list[Journal], tmp_path: Path) -> None:
    Journal.commit(tmp_path, NAMES)
    assert recover(journals) == [{"new": "after"}] * 3
    assert {path.name for path in tmp_path.iterdir()} == set(NAMES)


def test_an_abandoned_update_leaves_the_others_committed(journals: list[Journal], tmp_path: Path) -> None:
    Journal.commit(tmp_path, NAMES)
    journals[0].abandon()
    assert recover(journals[1:]) == [{"new": "after"}] * 2


def test_logs_that_may_not_be_durable_are_discarded(journals: list[Journal], tmp_path: Path) -> None:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(replica_journal, "sync_filesystem", Mock(side_effect=SystemExit))
        with pytest.raises(SystemExit):
            Journal.commit(tmp_path, NAMES)
    assert recover(journals) == [{"old": "before"}] * 3


@pytest.mark.parametrize(("module", "step"), [(tree_updates, "apply"), (replica_journal, "sync_filesystem")])
def test_a_replica_has_no_name_until_its_update_is_durable(
    journals: list[Journal], tmp_path: Path, module: object, step: str
) -> None:
    Journal.commit(tmp_path, NAMES)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(module, step, Mock(side_effect=SystemExit))
        with pytest.raises(SystemExit):
            journals[0].finish()
    assert list((tmp_path / "pvc-1").iterdir()) == [journals[0].directory]
    assert recover(journals) == [{"new": "after"}] * 3
