"""`make test` and `make verify` do not report success for tests that did not run."""

import re
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

from tools.gate.__main__ import main
from tools.gate.results import FAILED, NOT_RUN, PASSED, evaluate, format_table
from tools.gate.suites import LIST

CASE = "<testcase/>"
SUITES = {
    "first": 'stage = 1\ncovers = ["a"]\ncommand = "echo ran >> build/first"',
    "flaky": 'stage = 2\ncovers = ["ab"]\ncommand = "test -e build/fixed; true"',
    "external": 'covers = []\nvariables = ["UNSET_SOURCES"]\ncommand = "true"',
}
Gate = Callable[..., tuple[int, dict[str, str]]]


def skipped(reason: str) -> str:
    return f'<testcase><skipped message="{reason}"/></testcase>'


@pytest.mark.parametrize(
    ("runs", "status", "text"),
    [
        ([CASE], PASSED, "1 passed"),
        ([CASE + skipped("this host has no IPv6")], PASSED, "1 skipped: this host has no IPv6"),
        ([CASE + 2 * skipped("clusters need root")], NOT_RUN, "2 skipped: clusters need root"),
        ([skipped("no browser")], NOT_RUN, "all tests were skipped"),
        ([CASE, skipped("no browser")], NOT_RUN, "all tests were skipped"),
        ([CASE + "<testcase><error/></testcase>"], FAILED, "1 passed, 1 failed"),
        ([], FAILED, "no report"),
    ],
)
def test_results(runs: list[str], status: str, text: str) -> None:
    result = evaluate(0, [f"<testsuites><testsuite>{cases}</testsuite></testsuites>" for cases in runs], True, 0)
    assert result.status == status
    assert text in format_table({"e2e": result})


def add_suite(name: str, keys: str) -> None:
    with LIST.open("a") as file:
        file.write(f'[suites.{name}]\ndescription = ""\nminutes = 1\n{keys}\n')


@pytest.fixture
def gate(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> Gate:
    """Runs the gate in a new repository, and returns its exit code and table."""
    monkeypatch.chdir(tmp_path)
    for name in ("ALLOW_SKIPS", "ONLY"):
        monkeypatch.delenv(name, raising=False)
    LIST.parent.mkdir()
    for name, keys in SUITES.items():
        add_suite(name, keys)
    commit = "git -c user.name=a -c user.email=a@example.org commit --no-gpg-sign -qm first"
    subprocess.run(f"echo build > .gitignore; mkdir a ab; git init -q; git add .; {commit}", shell=True, check=True)

    def run(*arguments: str) -> tuple[int, dict[str, str]]:
        monkeypatch.setattr("sys.argv", ["gate", *arguments])
        return main(), dict(re.findall(r"(?m)^(\w+) +(passed|FAILED|not run)", capsys.readouterr().out))

    return run


def test_only_skips_can_be_accepted(gate: Gate, monkeypatch: pytest.MonkeyPatch) -> None:
    Path("test_it.py").write_text("import pytest\ndef test_it(): pytest.skip('no browser')")
    add_suite("skipped", 'covers = []\ncommand = "PYTEST_DISABLE_PLUGIN_AUTOLOAD=1 pytest test_it.py"')
    assert gate("test", "first", "skipped") == (1, {"first": PASSED, "skipped": NOT_RUN})
    monkeypatch.setenv("ALLOW_SKIPS", "1")
    assert gate("test", "external") == (0, {"external": NOT_RUN})
    assert gate("test") == (1, {"first": PASSED, "flaky": FAILED})


def test_verify_resumes_until_sources_or_variables_change(gate: Gate, monkeypatch: pytest.MonkeyPatch) -> None:
    assert gate("verify") == (1, {"first": PASSED, "flaky": FAILED, "external": NOT_RUN})
    Path("build/fixed").touch()
    assert gate("verify") == (0, {"first": PASSED, "flaky": PASSED, "external": NOT_RUN})
    assert Path("build/first").read_text() == "ran\n"
    for content in ("new", "changed"):
        Path("a/file").write_text(content)
        gate("verify")
    monkeypatch.setenv("ONLY", "some")
    gate("verify")
    assert Path("build/first").read_text() == 4 * "ran\n"
    assert gate("verify", "external")[0] == 1


def test_verify_selects_by_changed_paths(gate: Gate) -> None:
    assert gate("verify", "--since=HEAD") == (0, {})
    Path("ab/new").touch()
    assert gate("verify", "--since=HEAD") == (1, {"flaky": FAILED})
    with pytest.raises(SystemExit, match="nonsense"):
        gate("verify", "--since=nonsense")
