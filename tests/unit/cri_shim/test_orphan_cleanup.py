"""At start, the shim removes the directories of pods that no longer exist, and nothing else."""

from __future__ import annotations

import os
from pathlib import Path

from cri_shim.orphan_cleanup import remove_orphaned_runtime_files
from cri_shim.settings import ShimSettings


def test_only_orphans_are_removed(tmp_path: Path) -> None:
    settings = ShimSettings(root=str(tmp_path / "root"), state=str(tmp_path / "state"))
    known = [
        settings.sandbox_root("kept"),
        settings.io_dir("container"),
        settings.container_root("container"),
        settings.netns("kept"),
    ]
    gone = [settings.sandbox_root("lost"), settings.io_dir("other"), settings.container_root("other")]
    for path in (*known, *gone):
        os.makedirs(path)
    remove_orphaned_runtime_files(settings, {"kept"}, {"container"})
    assert all(os.path.exists(path) for path in known)
    assert not any(os.path.exists(path) for path in gone)


def test_a_first_start_finds_nothing(tmp_path: Path) -> None:
    assert (
        remove_orphaned_runtime_files(ShimSettings(root=str(tmp_path / "r"), state=str(tmp_path / "s")), (), ()) == []
    )


def test_only_own_network_namespaces_are_removed_from_a_shared_directory(tmp_path: Path) -> None:
    ours, other = (
        ShimSettings(root=str(tmp_path / name), state=str(tmp_path / name), netns_dir=str(tmp_path)) for name in "ab"
    )
    kept = {Path(ours.netns("kept")), Path(other.netns("gone")), tmp_path / "cni-1234"}
    for path in (*kept, Path(ours.netns("gone"))):
        path.touch()
    remove_orphaned_runtime_files(ours, {"kept"}, ())
    assert set(tmp_path.iterdir()) == kept
