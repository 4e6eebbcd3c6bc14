"""Works on directories that others change at the same time: it follows no link out of them, at any depth."""

from __future__ import annotations

import inspect
import os
import stat
import sys
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from component_base import mounting, safe_paths
from tests.support.open_files import open_files


def deep(directory: Path, levels: int) -> None:
    here = os.open(directory, os.O_RDONLY)
    for _ in range(levels):
        os.mkdir("below", dir_fd=here)
        below = os.open("below", os.O_RDONLY, dir_fd=here)
        os.close(here)
        here = below
    os.close(os.open("file", os.O_CREAT, dir_fd=here))
    os.close(here)


@pytest.mark.slow
def test_a_tree_of_any_depth_is_removed(tmp_path: Path) -> None:
    (tmp_path / "volume" / "beside").mkdir(parents=True)
    deep(tmp_path / "volume", 200)
    usual = sys.getrecursionlimit()
    sys.setrecursionlimit(len(inspect.stack(0)) + 100)  # thousands of dirs would give the same result, but slowly
    try:
        safe_paths.remove_tree(tmp_path / "volume")
    finally:
        sys.setrecursionlimit(usual)
    assert not (tmp_path / "volume").exists()


@pytest.mark.root
@pytest.mark.skipif(os.geteuid() != 0, reason="mounts need root")
def test_mounts_are_not_removed_or_counted(tmp_path: Path) -> None:
    """As the files of a server that a container mounts in an emptyDir, for the others of its pod."""
    at = tmp_path / "volume" / "server"
    at.mkdir(parents=True)
    before = safe_paths.disk_usage(tmp_path / "volume")
    mounting.mount("tmpfs", str(at), "tmpfs")
    try:
        (at / "film").write_bytes(bytes(1 << 20))
        assert safe_paths.disk_usage(tmp_path / "volume") <= before
        safe_paths.remove_tree(tmp_path / "volume")
        assert (at / "film").exists()
    finally:
        mounting.unmount(str(at))


def test_symlink_targets_are_kept(tmp_path: Path) -> None:
    retained_path = tmp_path / "kept"
    retained_path.mkdir()
    (retained_path / "file").touch()
    volume = tmp_path / "volume"
    volume.mkdir()
    (volume / "folder").symlink_to(retained_path)
    (volume / "file").symlink_to(retained_path / "file")
    safe_paths.remove_tree(volume)
    assert (volume.exists(), (retained_path / "file").exists()) == (False, True)
    (tmp_path / "link").symlink_to(retained_path)
    safe_paths.remove_tree(tmp_path / "link")
    assert (retained_path / "file").exists()


def test_directory_disk_usage(tmp_path: Path) -> None:
    (tmp_path / "elsewhere").write_bytes(b"x" * (1 << 20))
    volume = tmp_path / "volume"
    (volume / "below").mkdir(parents=True)
    empty, directories = safe_paths.disk_usage(volume)
    (volume / "below" / "file").write_bytes(b"x" * 100_000)
    (volume / "same").hardlink_to(volume / "below" / "file")
    (volume / "link").symlink_to(tmp_path / "elsewhere")
    full, inodes = safe_paths.disk_usage(volume)
    assert 100_000 <= full - empty < 150_000
    assert inodes - directories == 2, "two names of one file are one inode"
    assert safe_paths.disk_usage(tmp_path / "missing") == (0, 0)


def test_walk_yields_content_before_directory(tmp_path: Path) -> None:
    (tmp_path / "a" / "b").mkdir(parents=True)
    (tmp_path / "a" / "b" / "c").touch()
    (tmp_path / "a" / "link").symlink_to("/")
    root = os.open(tmp_path, os.O_RDONLY)
    seen = [(os.readlink(f"/proc/self/fd/{parent}"), name) for parent, name in safe_paths.walk_bottom_up(root)]
    os.close(root)
    a = f"{tmp_path}/a"
    assert seen == [(a, "link"), (f"{a}/b", "c"), (a, "b"), (str(tmp_path), "a")]


def test_moved_directory_does_not_redirect_walk(tmp_path: Path) -> None:
    (tmp_path / "volume" / "a" / "b").mkdir(parents=True)
    (tmp_path / "volume" / "a" / "b" / "file").touch()
    (tmp_path / "elsewhere").mkdir()
    root = os.open(tmp_path / "volume", os.O_RDONLY)
    steps = safe_paths.walk_bottom_up(root)
    assert next(steps)[1] == "file"
    (tmp_path / "volume" / "a" / "b").rename(tmp_path / "elsewhere" / "b")
    with pytest.raises(safe_paths.DirectoryMovedError):
        next(steps)
    os.close(root)


def test_a_file_of_ours_is_not_opened_through_links(tmp_path: Path) -> None:
    real = tmp_path / "real"
    real.mkdir()
    os.close(
        safe_paths.open_no_symlinks(tmp_path / "new" / "a" / "b" / "c", 2, os.O_RDONLY | os.O_CREAT, mkdir_mode=0o755)
    )
    (tmp_path / "logs").symlink_to(real)  # links of an administrator are allowed
    path = tmp_path / "logs" / "pod" / "app" / "0.log"
    flags = os.O_WRONLY | os.O_CREAT
    os.close(safe_paths.open_no_symlinks(path, 3, flags, mkdir_mode=0o750))
    assert stat.S_IMODE((real / "pod").stat().st_mode) == 0o750
    secret = tmp_path / "secret"
    (secret / "app").mkdir(parents=True)
    path.unlink()
    path.symlink_to(secret / "0.log")
    with pytest.raises(OSError, match="symbolic links"):
        safe_paths.open_no_symlinks(path, 3, flags)
    (real / "pod").rename(real / "moved")
    (real / "pod").symlink_to(secret)
    with pytest.raises(OSError, match="symbolic links"):
        safe_paths.open_no_symlinks(path, 3, flags)
    assert not (secret / "app" / "0.log").exists()


@pytest.fixture
def tree(tmp_path: Path) -> Iterator[Path]:
    """Has the files a/file and b/file, and a link to each. The test must close all that it opens."""
    for name in "ab":
        (tmp_path / name).mkdir()
        (tmp_path / name / "file").write_text(name)
    (tmp_path / "link").symlink_to("a")
    (tmp_path / "b/link").symlink_to("file")
    yield tmp_path
    assert open_files(tmp_path) == []


def test_a_cursor_follows_no_link(tree: Path) -> None:
    with closing(safe_paths.TreeCursor(tree)) as cursor:
        assert [Path(cursor.locate(f"{name}/file")).read_text() for name in "aaba"] == list("aaba")
        assert cursor.lstat("") == tree.lstat()
        assert cursor.lstat("b/link") == (tree / "b/link").lstat()
        assert [cursor.lstat(path) for path in ("link/file", "a/absent", "a/file/below")] == [None] * 3


@pytest.mark.parametrize("path", ["..", "a/../b", "/a", "a/./file", "a\0"])
def test_a_cursor_takes_only_normal_paths(tree: Path, path: str) -> None:
    with closing(safe_paths.TreeCursor(tree)) as cursor, pytest.raises(OSError, match="not a path below the root"):
        cursor.lstat(path)


def test_only_a_regular_file_is_opened(tree: Path) -> None:
    with safe_paths.open_regular(tree / "b/file", os.O_RDONLY) as descriptor:
        assert os.read(descriptor, 9) == b"b"
    for path in ("b/link", "b"):
        with pytest.raises(OSError, match="not a regular file"), safe_paths.open_regular(tree / path, os.O_RDONLY):
            pass


@pytest.mark.parametrize(("name", "error"), [("link", NotADirectoryError), ("absent", FileNotFoundError)])
def test_only_a_directory_is_pinned(tree: Path, name: str, error: type[OSError]) -> None:
    with pytest.raises(error), safe_paths.pinned_directory(tree, [name]):
        pass


def test_a_private_directory_stays_the_same_when_it_is_moved(tree: Path) -> None:
    with safe_paths.private_directory(tree, "private") as directory:
        (tree / "private").rename(tree / "moved")
        (directory / "secret").touch()
    assert (os.listdir(tree / "moved"), stat.S_IMODE((tree / "moved").stat().st_mode)) == (["secret"], 0o700)


@pytest.mark.parametrize(("mode", "files"), [(0o755, ()), (0o700, ("planted",))])
def test_a_private_directory_that_was_swapped_is_rejected(
    tree: Path, monkeypatch: pytest.MonkeyPatch, mode: int, files: tuple[str, ...]
) -> None:
    def create_another(path: Path, _mode: int) -> None:
        os.mkdir(path)
        path.chmod(mode)
        for name in files:
            (path / name).touch()

    monkeypatch.setattr(Path, "mkdir", create_another)
    with pytest.raises(PermissionError, match="has replaced it"), safe_paths.private_directory(tree, "private"):
        pass


def test_a_tree_is_measured_without_following_links(tree: Path) -> None:
    assert (safe_paths.longest_path(tree), safe_paths.disk_usage(tree)[1]) == (len("/a/file"), 7)
    assert not any(map(safe_paths.is_mount_point, (tree / "a", tree / "absent")))
