"""`python -m tools.gate suites|benchmarks|test|verify [SUITE…]`, which the Makefile calls."""

import argparse
import hashlib
import json
import os
import re
import signal
import subprocess
import sys
from collections import Counter
from dataclasses import asdict, replace
from pathlib import Path

from tools.gate.imports import related_files
from tools.gate.listings import list_benchmarks, list_left_out, list_suites
from tools.gate.results import FAILED, NOT_RUN, PASSED, Result, format_table
from tools.gate.runner import REPORTS, run_suites
from tools.gate.schedule import estimate_minutes
from tools.gate.suites import TIERS, Suite, load_suites

VERIFY_DIRECTORY = Path("build/verify")
DEFAULT_TIERS = {"test": ["fast"], "verify": ["fast", "slow", "nightly"]}
LISTINGS = {"suites": list_suites, "benchmarks": list_benchmarks}


def test(suites: list[Suite], cores: float) -> int:
    """Runs suites. Returns 0 if all passed; with ALLOW_SKIPS=1, if none failed.

    A single suite writes to the terminal. Of several, only the output of those that fail is printed.
    """
    results = dict.fromkeys((suite.name for suite in suites), Result(NOT_RUN, "interrupted"))
    logs = REPORTS if len(suites) > 1 else None

    def on_result(suite: Suite, result: Result) -> None:
        results[suite.name] = result
        if logs and result.status == FAILED:
            print((logs / f"{suite.name}.log").read_text(errors="replace"))
        print(f"{suite.name}: {result.status}  {result.detail}", flush=True)

    try:
        run_suites(suites, cores, logs, on_result)
    finally:
        counts = _report(results)
    if counts[NOT_RUN]:
        print("INCOMPLETE: provide what is missing (as root on Debian or Ubuntu), or accept this with ALLOW_SKIPS=1.")
    return int(bool(counts[FAILED] or (counts[NOT_RUN] and os.environ.get("ALLOW_SKIPS") != "1")))


def verify(suites: list[Suite], cores: float) -> int:
    """Runs the suites that have not yet passed with these sources. Returns 0 if some passed and none failed."""
    VERIFY_DIRECTORY.mkdir(parents=True, exist_ok=True)
    results = dict.fromkeys((suite.name for suite in suites), Result(NOT_RUN, "interrupted"))
    records = {suite.name: VERIFY_DIRECTORY / f"{suite.name}.{_fingerprint(suite)}.json" for suite in suites}
    for name, record in records.items():
        if record.exists():
            earlier = Result(**json.loads(record.read_text()))
            results[name] = replace(earlier, detail=f"{earlier.detail} (in an earlier run)".lstrip())

    def on_result(suite: Suite, result: Result) -> None:
        results[suite.name] = result
        # After an edit during the run, it is unknown which sources have passed.
        if result.status == PASSED and _fingerprint(suite) in records[suite.name].name:
            records[suite.name].write_text(json.dumps(asdict(result)))
        print(f"{suite.name}: {result.status}  {result.detail}", flush=True)

    try:
        remaining = [suite for suite in suites if results[suite.name].status != PASSED]
        print(
            f"Running {len(remaining)} suites, for about {estimate_minutes(remaining, cores):.0f} minutes.", flush=True
        )
        run_suites(remaining, cores, VERIFY_DIRECTORY, on_result, use_budgets=True)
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
    words = {
        "ONLY",
        "SEED",
        "PYTEST_ADDOPTS",
        *re.findall(r"\b[A-Z][A-Z0-9_]*\b", f"{suite.command} {suite.description}"),
    }
    variables = [(name, os.environ.get(name, "")) for name in sorted(words)]
    return hashlib.sha256(repr((_git("rev-parse", "HEAD^{tree}"), changes, variables)).encode()).hexdigest()[:16]


def _parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="tools.gate")
    parser.add_argument("action", choices=("suites", "benchmarks", "test", "verify"))
    parser.add_argument("names", nargs="*")
    parser.add_argument("--tier", action="append", choices=TIERS, help="run this tier instead of the action's own")
    parser.add_argument("--since", help="for verify: only the suites that the changes since this commit touch")
    cores = len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else 0
    parser.add_argument("--cores", type=float, default=cores, help="the cores to fill; 0 runs one suite at a time")
    arguments = parser.parse_args()
    if arguments.names and arguments.tier:
        parser.error("give SUITE or TIER, not both")
    return arguments


def main() -> int:
    arguments = _parse_arguments()
    if arguments.action in LISTINGS:
        print(LISTINGS[arguments.action]())
        return 0
    suites = load_suites()
    if unknown := [name for name in arguments.names if name not in suites]:
        sys.exit(f"there is no suite {unknown[0]!r}; `make suites` lists them")
    candidates = [suites[name] for name in dict.fromkeys(arguments.names or suites)]
    if arguments.since:
        changed = _changed_files(arguments.since)
        related = related_files(Path.cwd())
        candidates = [suite for suite in candidates if suite.is_touched_by(changed, related)]
        touched = " ".join(suite.name for suite in candidates)
        print(f"The changes since {arguments.since} touch: {touched or 'no suite'}")
    tiers = TIERS if arguments.names else arguments.tier or DEFAULT_TIERS[arguments.action]
    selected = [suite for suite in candidates if suite.tier in tiers]
    run = test if arguments.action == "test" else verify
    exit_code = run(selected, arguments.cores) if selected else 0
    if not arguments.tier:
        print(list_left_out([suite for suite in candidates if suite.tier not in tiers]), end="")
    return exit_code


if __name__ == "__main__":
    for signum in (signal.SIGTERM, signal.SIGHUP):  # they do not reach suites in other sessions
        if signal.getsignal(signum) != signal.SIG_IGN:
            signal.signal(signum, signal.default_int_handler)
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit(130)
