"""A file that is mapped while a pod's other volume is scanned can still change without a trace."""

from pathlib import Path
from unittest.mock import Mock

import pytest

from skiff.backup.capture import pause, scan
from skiff.backup.volume_backup import VolumeUploader
from skiff.node.host import storage_checks
from skiff.volumes.agent.sender import Sender, _Outgoing


def test_it_does_not_count_as_copied(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    volumes = {name: _Outgoing(Mock(live=tmp_path / name), tmp_path / name, {}, False) for name in ("first", "second")}
    for name in volumes:
        (tmp_path / name).mkdir()
        (tmp_path / name / "file").touch()
    info, mapped = (tmp_path / "second/file").stat(), set[int]()

    def begin_slow_scan(_: Path) -> int:
        mapped.add(info.st_ino)
        return info.st_ctime_ns + 2 * scan.SETTLE_NS

    monkeypatch.setattr(scan, "filesystem_time_ns", begin_slow_scan)
    monkeypatch.setattr(pause, "mapped_by_any_process", lambda: frozenset(mapped))
    monkeypatch.setattr(storage_checks, "check_mounts", Mock())
    sender = Sender(Mock(), volumes)
    sender.plan_round(False)
    for name in volumes:
        sender.finish_round(name, set())
    assert ["file" in volume.copied for volume in volumes.values()] == [True, False]

    mapped.clear()
    uploader = Mock(
        directory=tmp_path,
        excluded={},
        _paths={name: tmp_path / name for name in volumes},
        _writers=lambda _: Mock(mapped_inodes=lambda: frozenset(mapped)),
    )
    copies, _ = VolumeUploader._copy_live(uploader, list(volumes))
    assert [copy.is_unchanged for copy in copies] == [True, False], "nor as unchanged in a backup"
