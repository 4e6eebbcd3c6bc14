"""Which installed versions deploy/package/setup keeps. `make test SUITE=package` runs the real packages."""

import os
import shutil
import subprocess
from pathlib import Path

SETUP = Path(__file__).parents[3] / "deploy/package/setup"


def test_only_unused_versions_are_deleted(tmp_path: Path) -> None:
    versions = tmp_path / "opt/skiff-cluster"

    def setup(version: str, action: str) -> list[str]:
        tree = tmp_path / version
        (tree / "ssl").mkdir(parents=True, exist_ok=True)
        (tree / "VERSION").write_text(version)
        shutil.copy("/bin/sh", tree)
        command = ["sh", shutil.copy(SETUP, tree), action, str(tmp_path)]
        subprocess.run(command, env=os.environ | {"DPKG_ROOT": str(tmp_path)}, check=True)
        return sorted(os.listdir(versions))

    (tmp_path / "skiffctl").write_text("another installation")
    unit = tmp_path / "etc/systemd/system/skiff.service"
    unit.parent.mkdir(parents=True)
    unit.write_text(f"ExecStart={versions}/1/bin/python3.11")
    setup("1", "install")
    setup("2", "install")
    (versions / "notes").mkdir()
    with subprocess.Popen([versions / "2/sh"], stdin=subprocess.PIPE):
        setup("3", "install")
        assert setup("4", "install") == ["1", "2", "3", "4", "current", "notes"]
        assert setup("4", "prune") == ["1", "2", "4", "current", "notes"]
    assert setup("4", "remove") == ["1", "notes"]
    assert not (tmp_path / "skiff").is_symlink()
    assert (tmp_path / "skiffctl").read_text() == "another installation"
