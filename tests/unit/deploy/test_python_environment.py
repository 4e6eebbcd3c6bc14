"""`make up` rebuilds a virtual environment that a new Python or a moved clone has broken."""

import shutil
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[3]


@pytest.fixture
def clone(tmp_path: Path) -> Path:
    """A clone with the real Makefile and scripts, and an environment in which an empty skiff is installed."""
    clone = tmp_path / "clone"
    for directory in ("deploy/setup", "requirements"):
        shutil.copytree(ROOT / directory, clone / directory)
    for file in ("Makefile", "pyproject.toml"):
        shutil.copy(ROOT / file, clone)
    (clone / "skiff").mkdir()
    (clone / "skiff/__init__.py").write_text("def main(): pass")
    subprocess.run([sys.executable, "-m", "venv", "--without-pip", clone / ".venv"], check=True)
    (next(clone.glob(".venv/lib/*/site-packages")) / "skiff.pth").write_text(str(clone))
    (clone / ".venv/.runtime").touch()
    assert not is_rebuilt(clone)
    return clone


def is_rebuilt(clone: Path) -> bool:
    planned = subprocess.run(["make", "-n", ".venv/.runtime"], cwd=clone, capture_output=True, text=True, check=True)
    return "python-environment.sh" in planned.stdout


def test_a_moved_clone_is_rebuilt(clone: Path) -> None:
    assert is_rebuilt(clone.rename(clone.with_name("moved")))


def test_a_copied_clone_does_not_run_the_original_code(clone: Path) -> None:
    assert is_rebuilt(shutil.copytree(clone, clone.with_name("copy"), symlinks=True))


def test_a_removed_interpreter_is_noticed(clone: Path) -> None:
    (clone / ".venv/bin/python").unlink()
    (clone / ".venv/bin/python").symlink_to("/usr/bin/python3.0")
    assert is_rebuilt(clone)


def test_python_upgrade_prints_instructions(clone: Path) -> None:
    script = clone / ".venv/bin/skiff"
    script.write_text("import sys\nfrom skiff import main\nsys.exit(main())\n")
    subprocess.run([sys.executable, clone / "deploy/setup/guard_scripts.py", script], check=True)
    command = [str(clone / ".venv/bin/python"), "-I", str(script)]
    subprocess.run(command, check=True)
    next(clone.glob(".venv/lib/python3*")).rename(clone / ".venv/lib/python3.0")
    result = subprocess.run(command, capture_output=True, text=True, check=False)
    assert result.returncode == 1
    assert "sudo make up" in result.stderr
    assert "Traceback" not in result.stderr
    assert is_rebuilt(clone)
