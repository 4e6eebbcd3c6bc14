"""Decides from a suite's exit code and JUnit reports whether it passed."""

import re
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from xml.etree import ElementTree

PASSED, FAILED, NOT_RUN = "passed", "FAILED", "not run"
#: Skip reasons that make a run incomplete. Those starting with "this host has no" concern optional features.
MISSING_PREREQUISITE = re.compile(r"(?!this host has no).*\b(root|kubectl|chromium|containerd)\b")


@dataclass(frozen=True)
class Result:
    status: str
    detail: str
    seconds: float = 0.0
    #: One line for each reason for which tests were skipped.
    skips: Sequence[str] = ()


def evaluate(exit_code: int, reports: Sequence[str], expects_reports: bool, seconds: float) -> Result:
    """Returns the result of a suite, given the XML report of each of its pytest runs.

    It counts as not run if one of those passed no test, or skipped tests for lack of a basic prerequisite.
    """
    runs = [list(ElementTree.fromstring(report).iter("testcase")) for report in reports]
    cases = [case for run in runs for case in run]
    skips = [skip for case in cases for skip in case.findall("skipped") if skip.get("type") != "pytest.xfail"]
    reasons = Counter(skip.get("message", "") for skip in skips)
    expected_failures = sum(len(case.findall("skipped")) for case in cases) - len(skips)
    failures = sum(any(child.tag in ("failure", "error") for child in case) for case in cases)
    counts = f"{len(cases) - failures - len(skips) - expected_failures} passed" if runs else ""
    counts += f", {expected_failures} xfailed" if expected_failures else ""
    if failures:
        status, detail = FAILED, f"{counts}, {failures} failed"
    elif exit_code:
        status, detail = FAILED, f"exit code {exit_code}"
    elif expects_reports and not runs:
        status, detail = FAILED, "pytest wrote no report"
    elif any(all(case.find("skipped") is not None for case in run) for run in runs):
        status, detail = NOT_RUN, "all tests were skipped"
    elif any(MISSING_PREREQUISITE.match(reason) for reason in reasons):
        status, detail = NOT_RUN, f"only in part: {counts}"
    else:
        status, detail = PASSED, counts
    return Result(status, detail, seconds, [f"{count} skipped: {reason}" for reason, count in reasons.most_common()])


def format_table(results: Mapping[str, Result]) -> str:
    lines = [f"{'SUITE':<23}{'RESULT':<9}{'TIME':>6}  DETAIL"]
    for name, result in results.items():
        minutes, seconds = divmod(round(result.seconds), 60)
        lines.append(f"{name:<23}{result.status:<9}{minutes:>3}:{seconds:02}  {result.detail}".rstrip())
        lines += [f"{'':<40}{skip}" for skip in result.skips]
    return "\n".join(lines)
