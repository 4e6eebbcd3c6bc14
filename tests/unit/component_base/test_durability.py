"""A cache is discarded only if a writer did not get to flush it."""

import errno
import os
import shutil
from pathlib import Path
from unittest.mock import Mock

import pytest

from component_base.durability import atomic_write, final_name, sync_directory, synced_cache, write_private


def test_only_an_interrupted_writer_invalidates_the_cache(tmp_path: Path) -> None:
    discard = Mock()
    with synced_cache(tmp_path / "cache", discard), synced_cache(tmp_path / "cache", discard):
        shutil.copytree(tmp_path / "cache", tmp_path / "after power loss")
    with synced_cache(tmp_path / "cache", discard):
        discard.assert_not_called()
    for _ in range(2):
        with synced_cache(tmp_path / "after power loss", discard):
            discard.assert_called_once()


def test_concurrent_writers_do_not_mix_their_content(tmp_path: Path) -> None:
    path = tmp_path / "file"
    with atomic_write(path, 0o640) as first:
        first.write(b"one")
        write_private(path, b"the other")
        assert path.read_bytes() == b"the other"
    assert (path.read_bytes(), path.stat().st_mode & 0o777) == (b"one", 0o640)
    assert os.listdir(tmp_path) == ["file"]


def test_an_interrupted_write_changes_nothing(tmp_path: Path) -> None:
    path = tmp_path / "file"
    write_private(path, b"old")
    with pytest.raises(KeyboardInterrupt), atomic_write(path, 0o600):
        raise KeyboardInterrupt
    assert (os.listdir(tmp_path), path.read_bytes()) == (["file"], b"old")


def test_the_next_write_removes_what_a_killed_writer_left(tmp_path: Path) -> None:
    path = tmp_path / "ca.key"
    if (child := os.fork()) == 0:
        with atomic_write(path, 0o600):
            os._exit(0)
    os.waitpid(child, 0)
    [left] = os.listdir(tmp_path)
    assert left != final_name(left) == "ca.key"
    write_private(path, b"new")
    assert os.listdir(tmp_path) == ["ca.key"]


def test_a_planted_link_does_not_redirect_a_write(tmp_path: Path) -> None:
    for name in ("file", "file.part"):
        (tmp_path / name).symlink_to("other")
    write_private(tmp_path / "file", b"key")
    assert not (tmp_path / "other").exists()


def test_only_an_unsupported_directory_sync_is_ignored(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(os, "fsync", Mock(side_effect=[OSError(errno.EINVAL, ""), OSError(errno.EIO, "")]))
    sync_directory(tmp_path)
    with pytest.raises(OSError):
        sync_directory(tmp_path)
