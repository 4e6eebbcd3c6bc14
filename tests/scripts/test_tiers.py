"""Plain `pytest` runs the fast tests, and says how to run the others."""

import os
import subprocess
import sys

import pytest

pytestmark = pytest.mark.slow
FAST = "tests/chaos/lifecycle/test_ledger.py"
SLOW = "tests/e2e/test_dns.py"
OPT_IN = "tests/e2e/test_traefik.py"


def run_pytest(config: pytest.Config, *arguments: str) -> str:
    environment = {name: value for name, value in os.environ.items() if not name.startswith(("CI", "PYTEST_"))}
    command = sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider", *arguments
    return subprocess.run(command, cwd=config.rootpath, env=environment, capture_output=True, text=True).stdout


def test_the_other_tiers_are_left_out_and_named(pytestconfig: pytest.Config) -> None:
    output = run_pytest(pytestconfig, "--collect-only", FAST, SLOW, OPT_IN)
    assert [f"{file}::" in output for file in (FAST, SLOW, OPT_IN)] == [True, False, False]
    assert "tests marked slow: add `-m ''`" in output
    assert "tests marked opt_in: `make suites`" in output


def test_an_opt_in_test_names_the_variable_that_its_suite_sets(pytestconfig: pytest.Config) -> None:
    output = run_pytest(pytestconfig, "-m", "", OPT_IN)
    assert "needs SKIFF_TEST_TRAEFIK; run its suite" in output
    assert "Left out" not in output
