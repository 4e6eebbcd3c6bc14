"""An unreadable repository of a worker is an error exactly if it may have a volume's newest backup."""

from contextlib import nullcontext
from unittest.mock import Mock

import pytest

from contracts.volume_records import VolumeRecord
from skiff.backup import catalog
from skiff.backup.restic import RepositoryAccess, ResticError
from skiff.storage import volume_backups


@pytest.mark.parametrize(
    ("broken", "message", "fails"),
    [
        ("new", "unable to open config file: stat /nas/worker-new/config: no such file or directory", False),
        ("new", "unable to open config file: Stat: The specified key does not exist.", False),
        ("new", "unable to open config file: Stat: Access Denied.", True),
        ("old", "wrong password or no key found", False),
    ],
)
async def test_one_of_two_workers(monkeypatch: pytest.MonkeyPatch, broken: str, message: str, fails: bool) -> None:
    def open_repository(access: RepositoryAccess, *_: object) -> Mock:
        worker = access.location.partition("worker-")[2]
        backup = Mock(volumes=["pvc-1"], volume=lambda _: Mock(generation=int(worker == "new")))
        result = ResticError(message) if worker == broken else [backup] if worker else []
        return Mock(snapshots=Mock(side_effect=[result]), unreadable_snapshots=[])

    monkeypatch.setattr(volume_backups, "Restic", open_repository)
    monkeypatch.setattr(catalog, "parse", list)
    volume = Mock(node="new", record=VolumeRecord(1, history={0: "old"}))
    volume.name = "pvc-1"
    access = Mock(location="/nas", for_worker=lambda node: RepositoryAccess(f"/nas/worker-{node}", ""))
    with pytest.raises(ResticError) if fails else nullcontext():
        assert len(await volume_backups.Repositories(Mock(), access).find([volume])) == 1
