"""The script that copies an old container's VOLUME, with a directory in place of /proc."""

import re
import subprocess
from pathlib import Path

import pytest

from skiff.compose.anonymous_volumes import _RESCUE_SCRIPT
from skiff.compose.storage import RESOLVE_FUNCTION


def add_process(directory: Path, start_time: int, mounts: str) -> None:
    for name in ("proc", "data"):
        (directory / "root" / name).mkdir(parents=True)
    (directory / "root/data" / directory.name).touch()
    (directory / "cgroup").write_text("0::/marker\n")
    (directory / "stat").write_text(f"{directory.name} (a) b) T {'0 ' * 18}{start_time} 0\n")
    (directory / "mountinfo").write_text("".join(f"2 1 0:1 / {path} rw\n" for path in mounts.split()))


@pytest.mark.parametrize(
    ("mounts", "succeeds", "copied"),
    [
        ("/ /proc /etc/hosts /data", True, ["20"]),
        ("/ /proc /etc/hosts", True, []),
        ("/proc", False, []),
        ("/ /proc", False, []),
    ],
)
def test_files_are_read_through_the_main_process_unless_it_is_chrooted(
    tmp_path: Path, mounts: str, succeeds: bool, copied: list[str]
) -> None:
    add_process(tmp_path / "proc/20", 99, mounts)
    for child in ("10", "30"):
        add_process(tmp_path / "proc" / child, 100, "/proc")
    (volume := tmp_path / "volume").mkdir()
    stubs = "CONTAINER=marker; kill() { :; }; sleep() { :; }\n"
    script = stubs + RESOLVE_FUNCTION + re.sub(r"(?<!\w)/proc/", "./proc/", _RESCUE_SCRIPT) + "copy /data volume"
    result = subprocess.run(["sh", "-ec", script], cwd=tmp_path, check=False, timeout=30)
    assert (result.returncode == 0) == succeeds
    assert [path.name for path in volume.iterdir()] == copied
