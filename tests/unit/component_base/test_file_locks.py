from contextlib import ExitStack
from pathlib import Path

import pytest

from component_base.file_locks import file_lock


def test_new_and_existing_locks_are_private(tmp_path: Path) -> None:
    (tmp_path / "file").touch(0o644)
    (tmp_path / "directory").mkdir(0o755)
    for name in ("file", "directory", "new/file"):
        with file_lock(tmp_path / name) as first, file_lock(tmp_path / name, wait=False) as second:
            assert (first, second) == (True, False)
    assert {path.stat().st_mode & 0o077 for path in tmp_path.rglob("*")} == {0}


def test_an_exclusive_lock_waits_for_shared_ones(tmp_path: Path) -> None:
    lock = tmp_path / "lock"
    with ExitStack() as readers:
        assert all(readers.enter_context(file_lock(lock, shared=True, wait=False)) for _ in range(2))
        with file_lock(lock, on_wait=readers.close), file_lock(lock, shared=True, wait=False) as acquired:
            assert not acquired


def test_no_file_is_created_through_a_symlink(tmp_path: Path) -> None:
    (tmp_path / "lock").symlink_to(tmp_path / "marker")
    with pytest.raises(OSError, match="symbolic links"), file_lock(tmp_path / "lock"):
        pass
    assert not (tmp_path / "marker").exists()
