"""A failure in an `incremental` file of tests/e2e skips the rest of that file, and nothing else."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.e2e.cluster import ROOT

TESTS = """
def test_first(): pass
def test_second(): assert False
def test_third(): pass
"""


@pytest.mark.slow
def test_only_the_rest_of_the_marked_file_is_skipped(tmp_path: Path) -> None:
    (tmp_path / "pytest.ini").write_text("[pytest]\nmarkers = incremental\n")
    for name in ("a", "b"):
        (tmp_path / f"test_{name}.py").write_text(f"import pytest\npytestmark = pytest.mark.incremental\n{TESTS}")
    (tmp_path / "test_unmarked.py").write_text(TESTS)
    command = sys.executable, "-m", "pytest", "-p", "tests.e2e.conftest", "-rs"
    environment = os.environ | {"PYTHONPATH": str(ROOT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    done = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False)
    outcomes = dict(re.findall(r"(?m)^test_(\w+)\.py ([.Fs]+) ", done.stdout))
    assert outcomes == {"a": ".Fs", "b": ".Fs", "unmarked": ".F."}, done.stdout + done.stderr
    assert "it builds on test_second, which has failed" in done.stdout
    assert done.returncode == 1
