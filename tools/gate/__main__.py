"""`python -m tools.gate help|test|verify [SUITE…]`, which the Makefile calls."""

import argparse
import hashlib
import json
import os
import re
import subprocess
import sys
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict, replace
from itertools import groupby
from pathlib import Path

from tools.gate.listings import help_text
from tools.gate.results import FAILED, NOT_RUN, PASSED, Result, format_table
from tools.gate.runner import run_suite
from tools.gate.suites import Suite, load_suites

VERIFY_DIRECTORY = Path("build/verify")


def test(suites: list[Suite]) -> int:
    """Runs suites with their output on the terminal. Returns 0 if all passed; with ALLOW_SKIPS=1, if none failed."""
    results: dict[str, Result] = {}
    for stage, members in groupby(suites, key=lambda suite: suite.stage):
        group = list(members)
        with ThreadPoolExecutor(2 if stage else 1) as pool:
            results.update(zip((suite.name for suite in group), pool.map(run_suite, group), strict=True))
    counts = _report(results)
    if counts[NOT_RUN]:
        print("INCOMPLETE: provide what is missing (as root on Debian or Ubuntu), or accept this with ALLOW_SKIPS=1.")
    return int(bool(counts[FAILED] or (counts[NOT_RUN] and os.environ.get("ALLOW_SKIPS") != "1")))


def verify(suites: list[Suite]) -> int:
    """Runs the suites that have not yet passed with these sources. Returns 0 if some passed and none failed."""
    VERIFY_DIRECTORY.mkdir(parents=True, exist_ok=True)
    results = dict.fromkeys((suite.name for suite in suites), Result(NOT_RUN, "interrupted"))
    try:
        for number, suite in enumerate(suites, 1):
            record = VERIFY_DIRECTORY / f"{suite.name}.{_fingerprint(suite)}.json"
            log = VERIFY_DIRECTORY / f"{suite.name}.log"
            print(f"[{number}/{len(suites)}] {suite.name}: about {suite.minutes} min, output in {log}", flush=True)
            if record.exists():
                result = Result(**json.loads(record.read_text()))
                result = replace(result, detail=f"{result.detail} (in an earlier run)".lstrip())
            elif (result := run_suite(suite, log)).status == PASSED:
                record.write_text(json.dumps(asdict(result)))
            results[suite.name] = result
            print(f"    {result.status}  {result.detail}", flush=True)
    finally:
        counts = _report(results)
    return int(bool(counts[FAILED] or not counts[PASSED]))


def _report(results: dict[str, Result]) -> Counter[str]:
    counts = Counter(result.status for result in results.values())
    print(f"\n{format_table(results)}\n")
    print(f"Suites: {counts[PASSED]} passed, {counts[FAILED]} failed, {counts[NOT_RUN]} not run")
    return counts


def _git(*arguments: str) -> str:
    result = subprocess.run(["git", *arguments], capture_output=True, text=True)
    if result.returncode:
        sys.exit(f"make verify: git {arguments[0]}: {result.stderr.strip()}")
    return result.stdout


def _changed_files(commit: str) -> list[str]:
    """Returns the files that differ from a commit, including uncommitted, new and removed ones."""
    changed = _git("diff", "-z", "--name-only", "--no-renames", commit, "--")
    return sorted(filter(None, (changed + _git("ls-files", "-z", "--others", "--exclude-standard")).split("\0")))


def _fingerprint(suite: Suite) -> str:
    """Identifies the sources and the variables of a run, so that one with ONLY=x does not count as a whole one."""
    changes = [(path, path.is_file() and path.read_bytes()) for path in map(Path, _changed_files("HEAD"))]
    words = {"ONLY", "PYTEST_ADDOPTS", *re.findall(r"\b[A-Z][A-Z0-9_]*\b", f"{suite.command} {suite.description}")}
    variables = [(name, os.environ.get(name, "")) for name in sorted(words)]
    return hashlib.sha256(repr((_git("rev-parse", "HEAD^{tree}"), changes, variables)).encode()).hexdigest()[:16]


def main() -> int:
    parser = argparse.ArgumentParser(prog="tools.gate")
    parser.add_argument("action", choices=("help", "test", "verify"))
    parser.add_argument("names", nargs="*")
    parser.add_argument("--since", help="for verify: only the suites that the changes since this commit touch")
    arguments = parser.parse_args()
    suites = load_suites()
    if unknown := [name for name in arguments.names if name not in suites]:
        sys.exit(f"there is no suite {unknown[0]!r}; `make help` lists them")
    selected = [suites[name] for name in dict.fromkeys(arguments.names)]
    if arguments.action == "help":
        print(help_text())
        return 0
    if arguments.action == "test":
        return test(selected or sorted((suite for suite in suites.values() if suite.stage), key=lambda s: s.stage))
    selected = selected or list(suites.values())
    if arguments.since:
        changed = _changed_files(arguments.since)
        selected = [suite for suite in selected if suite.is_touched_by(changed)]
        print(f"The changes since {arguments.since} touch: {' '.join(suite.name for suite in selected) or 'no suite'}")
    return verify(selected) if selected else 0


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit(130)
