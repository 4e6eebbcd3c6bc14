"""`make test` does not report success for tests that did not run."""

from pathlib import Path

import pytest

from tests.summary import summarize

PASSED = "<testcase/>"


def skipped(reason: str) -> str:
    return f'<testcase><skipped message="{reason}"/></testcase>'


@pytest.mark.parametrize(
    ("cases", "line", "exit_code", "exit_code_if_allowed"),
    [
        (PASSED, "e2e: 1 passed", 0, 0),
        (PASSED + skipped("this host has no IPv6"), "    1 did not run: this host has no IPv6", 0, 0),
        (PASSED + 2 * skipped("clusters need root"), "    2 did not run: clusters need root", 1, 0),
        (skipped("no browser"), "e2e: 0 passed", 1, 0),
        (PASSED + "<testcase><error/></testcase>", "e2e: 1 passed, 1 FAILED", 1, 1),
        (None, "e2e: did not run", 1, 1),
    ],
)
def test_summary(tmp_path: Path, cases: str | None, line: str, exit_code: int, exit_code_if_allowed: int) -> None:
    report = tmp_path / "e2e.xml"
    if cases:
        report.write_text(f"<testsuites><testsuite>{cases}</testsuite></testsuites>")
    lines, code = summarize([report])
    assert line in lines
    assert code == exit_code
    assert summarize([report], allow_skips=True)[1] == exit_code_if_allowed
