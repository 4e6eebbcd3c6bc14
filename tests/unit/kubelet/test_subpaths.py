"""What a container mounts of a volume: no link in it leads to the host's files, and no mount is forgotten."""

from __future__ import annotations

import os
import stat
from pathlib import Path

import pytest

from component_base import mount_table
from kubelet.volumes import mounts
from kubelet.volumes.atomic_writer import FileProjection, write_atomically
from kubelet.volumes.mounts import bind_subpath, open_subpath
from kubelet.volumes.projected_files import VolumeError


def mode(path: Path) -> int:
    return stat.S_IMODE(path.stat().st_mode)


def test_symlink_swap_cannot_escape_volume(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    volume, outside = tmp_path / "volume", tmp_path / "outside"
    volume.mkdir()
    outside.mkdir(0o700)
    make = os.mkdir

    def make_and_swap(name: str, *, dir_fd: int) -> None:
        make(name, dir_fd=dir_fd)
        os.rmdir(name, dir_fd=dir_fd)
        os.symlink(outside, name, dir_fd=dir_fd)

    monkeypatch.setattr(os, "mkdir", make_and_swap)
    before = mode(outside)
    with pytest.raises(VolumeError, match="symbolic link"):
        open_subpath(volume, "new", 0o2777)
    assert mode(outside) == before


def test_subpath_directories_inherit_mode(tmp_path: Path) -> None:
    os.close(open_subpath(tmp_path, "new/one", 0o2770))
    assert [mode(tmp_path / "new"), mode(tmp_path / "new" / "one")] == [0o2770, 0o2770]


def test_a_container_starts_again_after_its_file_has_left_the_volume(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Its new mount is a directory, as in upstream."""
    volume, target = tmp_path / "volume", tmp_path / "target"
    mounted: list[bool] = []
    monkeypatch.setattr(mounts, "bind", lambda source, place, bidirectional: mounted.append(Path(place).is_dir()))
    write_atomically(volume, {"key": FileProjection(b"1")})
    bind_subpath(volume, "key", target)
    write_atomically(volume, {"other": FileProjection(b"1")})
    bind_subpath(volume, "key", target)
    assert mounted == [False, True]


def test_mounts_are_found_through_a_link(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """What is still mounted in a pod's directory would be emptied with it."""
    (tmp_path / "disk/pods/a").mkdir(parents=True)
    (tmp_path / "kubelet").symlink_to("disk")
    disk = tmp_path.resolve() / "disk"
    table = "".join(f"3 2 8:1 / {disk}/pods/{name} rw - ext4 x rw\n" for name in ("a/sub", "a/sub/below", "ab"))
    monkeypatch.setattr(mount_table, "read", lambda: table)
    pod = tmp_path / "kubelet/pods/a"
    assert mounts.mount_points(pod) == [f"{pod}/sub/below", f"{pod}/sub"]
    assert mounts.mount_points(pod / "sub/below") == [f"{pod}/sub/below"]


def test_a_subpath_cannot_name_the_parent_directory(tmp_path: Path) -> None:
    with pytest.raises(VolumeError, match="must not contain"):
        open_subpath(tmp_path, "..", None)
