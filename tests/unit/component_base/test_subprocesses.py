"""Subprocesses take no code from the directory in which skiff was run."""

import os
import signal
import sys
from pathlib import Path

import pytest

from component_base import subprocesses
from component_base.async_subprocesses import run_subprocess, start_subprocess


@pytest.fixture
def marker(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Returns the file that the current directory's `true` and `this.py` create if they run."""
    (tmp_path / "this.py").write_text(f"open('{tmp_path}/ran', 'w')")
    (tmp_path / "true").write_text(f"#!/bin/sh\n: > {tmp_path}/ran")
    (tmp_path / "true").chmod(0o755)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PATH", f".::{os.environ['PATH']}")
    monkeypatch.setenv("PYTHONPATH", ":.")
    return tmp_path / "ran"


@pytest.mark.parametrize(
    "command",
    [
        ("true",),
        ("env", "true"),
        ("env", *subprocesses.python_command("this")),
        subprocesses.supervised_python_command("this"),
    ],
)
async def test_nothing_in_the_current_directory_runs(marker: Path, command: tuple[str, ...]) -> None:
    subprocesses.run(command, check=True)
    subprocesses.run(command, check=True, cwd=subprocesses.CURRENT_DIRECTORY, parent_death_signal=signal.SIGTERM)
    assert subprocesses.start(command, cwd=marker.parent, env=dict(os.environ)).wait() == 0
    assert (await run_subprocess(command)).code == 0
    assert await (await start_subprocess(command)).wait() == 0
    assert marker.name not in os.listdir()


def test_children_start_in_the_root_directory(marker: Path) -> None:
    assert subprocesses.run(["pwd"], capture_output=True).stdout == b"/\n"
    script = "from component_base.subprocesses import *; replace_process(['/bin/sh', '-c', 'pwd; echo $PYTHONPATH'])"
    assert subprocesses.run([sys.executable, "-c", script], for_user=True, capture_output=True).stdout == b"/\n\n"


def test_a_users_program_keeps_their_directory_and_search_path(marker: Path) -> None:
    subprocesses.run(["true"], for_user=True, check=True)
    assert marker.exists()
