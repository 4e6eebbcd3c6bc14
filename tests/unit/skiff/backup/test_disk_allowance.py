"""What happens to restic's cache of a worker's repository when its disk has too little to spare."""

import os
from collections.abc import Callable
from pathlib import Path
from unittest.mock import Mock

import pytest

from skiff.backup.disk_allowance import CacheAllowance, NodeDisks, Space, UploadAllowance

OURS = "damaged-1/pack", "lock-hostname"
RESTICS = f"{'a' * 64}/data/pack", "restic-check-cache-1/index"


@pytest.mark.parametrize("spare", [Space(1000, 100), Space(1e9, 3), Space(1e9, 100)])
@pytest.mark.parametrize("is_noticed_while_running", [True, False])
def test_only_restics_files_are_removed_and_only_an_interrupted_command_is_repeated(
    tmp_path: Path, spare: Space, is_noticed_while_running: bool
) -> None:
    for name in (*OURS, *RESTICS):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_bytes(bytes(1000))
    allowance, caches = CacheAllowance(Mock(spare=lambda _: spare), tmp_path, print), list[Path | None]()

    def command(cache: Path | None, check: Callable[[], None]) -> str:
        caches.append(cache)
        if is_noticed_while_running:
            check()
        return "result"

    assert [allowance.run(command), allowance.run(command)] == ["result"] * 2
    left = {name for name in (*OURS, *RESTICS) if (tmp_path / name).exists()}
    if spare == Space(1e9, 100):
        assert (caches, left) == ([tmp_path] * 2, {*OURS, *RESTICS})
    else:
        assert (caches, left) == ([tmp_path, None, None] if is_noticed_while_running else [tmp_path, None], set(OURS))


def test_uploads_in_progress_count_for_all_nodes(tmp_path: Path) -> None:
    first, second = (UploadAllowance(Mock(spare=lambda _: Space(1000, 100)), tmp_path, True) for _ in range(2))
    with first.take(600, False), pytest.raises(OSError, match="no more space"), second.take(600, False):
        pass
    with second.take(600, False):
        pass


def test_a_filesystem_that_reports_no_size_has_no_limit(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(os, "statvfs", lambda _: os.statvfs_result((4096, 4096, *[0] * 8)))
    assert NodeDisks([tmp_path]).spare(tmp_path) == (float("inf"), float("inf"))
