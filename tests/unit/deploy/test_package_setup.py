"""Which installed versions deploy/package/setup keeps. `make test SUITE=package` runs the real packages."""

import os
import shutil
import subprocess
from pathlib import Path

import pytest

SETUP = Path(__file__).parents[3] / "deploy/package/setup"


@pytest.mark.slow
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


def test_a_second_run_waits_for_an_installation(tmp_path: Path) -> None:
    tree = tmp_path / "tree"
    (tree / "ssl").mkdir(parents=True)
    (tree / "VERSION").write_text("1")
    script = shutil.copy(SETUP, tree)
    (tmp_path / "sync").write_text("#!/bin/sh\necho copied; cat")  # pauses the installation until stdin closes
    (tmp_path / "sync").chmod(0o755)
    env = os.environ | {"DPKG_ROOT": str(tmp_path), "PATH": f"{tmp_path}:{os.environ['PATH']}"}
    pipe = subprocess.PIPE
    with subprocess.Popen(["sh", script, "install", ""], env=env, stdin=pipe, stdout=pipe) as install:
        assert install.stdout
        install.stdout.readline()
        with subprocess.Popen(["sh", script, "prune"], env=env, stderr=pipe) as prune:
            assert prune.stderr
            prune.stderr.readline()
            install.communicate()
    assert (install.returncode, prune.returncode) == (0, 0)
    assert (tmp_path / "opt/skiff-cluster/current/VERSION").exists()
