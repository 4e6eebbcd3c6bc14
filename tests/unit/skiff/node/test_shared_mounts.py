"""Storage drivers in pods need the kubelet's directory to be a shared mount."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from component_base import mount_table
from skiff.node.config.settings import Layout
from skiff.node.host.shared_mounts import make_shared, mount_commands

PRIVATE = "1 0 8:1 / / rw - ext4 x rw\n"
SHARED = "1 0 8:1 / / rw shared:1 - ext4 x rw\n"
SECRET = "2 1 0:9 / /k/pods/a/volumes/secret rw - tmpfs tmpfs rw\n"


@pytest.mark.parametrize(
    ("mounts", "count"),
    [(PRIVATE, 2), (SHARED, 0), (PRIVATE + SECRET, 0), (PRIVATE + "2 1 8:1 /k /k rw shared:2 - ext4 x rw\n", 0)],
    ids=["private", "shared by the host", "pods run already", "done before"],
)
def test_directory_is_remounted_shared(mounts: str, count: int) -> None:
    assert len(mount_commands(Path("/k"), mounts)) == count


def test_a_second_start_does_not_cover_the_volumes_of_pods(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "disk").mkdir()
    (tmp_path / "state").symlink_to("disk")
    done = f"2 1 8:1 /k {tmp_path.resolve()}/disk/kubelet rw shared:2 - ext4 x rw\n"
    monkeypatch.setattr(mount_table, "read", lambda: PRIVATE + done)
    monkeypatch.setattr(subprocess, "run", lambda command, **_: pytest.fail(" ".join(command)))
    make_shared(Layout.of(tmp_path / "state"))
