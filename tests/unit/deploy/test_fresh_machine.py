"""`tests/installation/fresh-machine.sh`, without an installation."""

import os
import subprocess
from pathlib import Path

ROOT = Path(__file__).parents[3]


def test_only_interrupted_install_leftovers_are_removed(tmp_path: Path) -> None:
    for name, text in {"id": "echo 0", "debootstrap": "exit 1"}.items():
        (tmp_path / name).write_text(f"#!/bin/sh\n{text}\n")
        (tmp_path / name).chmod(0o755)
    (directory := tmp_path / "machines").mkdir()
    (notes := directory / "notes").touch()
    environment = os.environ | {"PATH": f"{tmp_path}:{os.environ['PATH']}", "KEEP": str(directory)}

    def install() -> None:
        script = ROOT / "tests/installation/fresh-machine.sh"
        ended = subprocess.run(["bash", script], env=environment, capture_output=True, text=True, check=False)
        assert (ended.returncode, "installing Debian" in ended.stdout) == (1, True), ended

    install()
    assert notes.exists()
    (directory / "debootstrap").mkdir()
    install()
    assert not directory.exists()
