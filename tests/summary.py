"""Prints the last lines of `make test`: what passed, what did not run, and why.

Usage: `python -m tests.summary REPORT...`, with one JUnit XML report for each suite.
"""

import os
import re
import sys
from collections import Counter
from pathlib import Path
from xml.etree import ElementTree

#: Skip reasons that make a run incomplete. Those starting with "this host has no" concern optional features.
MISSING_PREREQUISITE = re.compile(r"(?!this host has no).*\b(root|kubectl|chromium|containerd)\b")


def summarize(reports: list[Path], allow_skips: bool = False) -> tuple[list[str], int]:
    """Returns the lines to print and the exit code.

    The code is 1 if a test failed or a report is missing. Without `allow_skips` it is also 1 if a suite ran no test,
    or if tests were skipped for lack of root, kubectl, Chromium or containerd.
    """
    lines = []
    failed = incomplete = False
    total_skipped = 0
    for report in reports:
        if not report.exists():
            lines.append(f"{report.stem}: did not run")
            failed = True
            continue
        cases = list(ElementTree.parse(report).iter("testcase"))
        reasons = Counter(skip.get("message", "") for case in cases for skip in case.findall("skipped"))
        failures = sum(any(child.tag in ("failure", "error") for child in case) for case in cases)
        passed = len(cases) - failures - reasons.total()
        lines.append(f"{report.stem}: {passed} passed" + (f", {failures} FAILED" if failures else ""))
        lines += [f"    {count} did not run: {reason}" for reason, count in reasons.most_common()]
        total_skipped += reasons.total()
        failed |= failures > 0
        incomplete |= passed == 0 or any(MISSING_PREREQUISITE.match(reason) for reason in reasons)
    lines.append("Not included, for their duration: `make test-long` and the other suites of `make help`.")
    if failed:
        return [*lines, "make test: FAILED"], 1
    if incomplete:
        lines.append(f"make test: INCOMPLETE: {total_skipped} tests did not run, for the reasons above.")
        lines.append("Run `sudo make test` on Debian or Ubuntu, or accept a partial run with ALLOW_SKIPS=1.")
        return lines, 0 if allow_skips else 1
    return [*lines, f"make test: passed; {total_skipped} tests were skipped."], 0


if __name__ == "__main__":
    output, exit_code = summarize([Path(name) for name in sys.argv[1:]], os.environ.get("ALLOW_SKIPS") == "1")
    print("", *output, sep="\n")
    sys.exit(exit_code)
