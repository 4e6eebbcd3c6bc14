"""Runs the test suites of Go projects that start envtest: on the programs of `skiff envtest`, and also on upstream's.

    make test SUITE=envtest SOURCES=DIRECTORY [UPSTREAM=DIRECTORY] [ONLY=PATTERN] [ROUNDS=2]

SOURCES is a project with a `go.mod`, or has several as subdirectories. Go must find their dependencies (in `vendor`,
its cache or its proxy), and their own preparations, such as `make manifests`, must be done. A suite is a package whose
tests depend on controller-runtime's envtest. Prints a table, and each spec that has not passed everywhere.
"""

from __future__ import annotations

import argparse
import os
import re
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple
from xml.etree import ElementTree

ENVTEST, GINKGO = "sigs.k8s.io/controller-runtime/pkg/envtest", "github.com/onsi/ginkgo/v2"
#: For each package, and each test program (`PACKAGE.test`): its directory, path, and which of the two it depends on.
_LIST = "{{.Dir}} {{.ImportPath}}{{range .Deps}}{{if or (eq . `%s`) (eq . `%s`)}} {{.}}{{end}}{{end}}"
_RESULT = re.compile(r"^ *--- (PASS|FAIL): (\S+)", re.MULTILINE)
#: Nobody waits longer for a suite.
LIMIT = "40m"


class Suite(NamedTuple):
    name: str
    directory: Path
    program: Path
    #: Its specs are Ginkgo's, which a report lists.
    has_report: bool


class Run(NamedTuple):
    seconds: float
    #: The tests and specs that have passed, and the others; skipped ones are in neither.
    passed: set[str]
    failed: set[str]


def suites(sources: Path, only: str, builds: Path) -> Iterator[Suite]:
    """Builds each suite's test program once, for all runs."""
    single = (sources / "go.mod").exists()
    for project in [sources] if single else sorted(go_mod.parent for go_mod in sources.glob("*/go.mod")):
        command = ["go", "list", "-e", "-test", "-f", _LIST % (ENVTEST, GINKGO), "./..."]
        listed = subprocess.run(command, cwd=project, check=True, stdout=subprocess.PIPE, text=True).stdout
        for directory, package, *found in map(str.split, listed.splitlines()):
            name = f"{project.name} {Path(directory).relative_to(project)}"
            if ENVTEST not in found or not package.endswith(".test") or not re.search(only, name):
                continue
            program = builds / f"{name.replace(' ', '/')}.test"
            build = ["go", "test", "-c", "-vet=off", "-o", str(program), package.removesuffix(".test")]
            if subprocess.run(build, cwd=project, check=False).returncode:
                sys.exit(f"cannot build the tests of {name}; prepare the project, or select other suites with ONLY")
            yield Suite(name, Path(directory), program, GINKGO in found)


def run(suite: Suite, programs: Path, log: Path) -> Run:
    """Its output goes to `log`."""
    with tempfile.TemporaryDirectory() as directory, log.open("wb") as output:
        report = Path(directory, "report.xml")
        command = [str(suite.program), "-test.v", f"-test.timeout={LIMIT}"]
        command += [f"-ginkgo.junit-report={report}", "-ginkgo.no-color"] if suite.has_report else []
        environment, began = {**os.environ, "KUBEBUILDER_ASSETS": str(programs)}, time.perf_counter()
        subprocess.run(command, cwd=suite.directory, env=environment, stdout=output, stderr=output, check=False)
        seconds = time.perf_counter() - began
        results = [(name, word == "PASS") for word, name in _RESULT.findall(log.read_text(errors="replace"))]
        for case in ElementTree.parse(report).iter("testcase") if report.exists() else ():
            if (status := case.get("status")) not in ("skipped", "pending"):
                results.append((case.get("name", ""), status == "passed"))
    failed = {name for name, passed in results if not passed}
    return Run(seconds, {name for name, passed in results if passed} - failed, failed)


def compare(suite: Suite, sides: dict[str, Path], rounds: int) -> bool:
    """Prints the suite's row, and what has not passed everywhere. Returns whether the suite has failed."""
    runs: dict[str, list[Run]] = {side: [] for side in sides}
    for _ in range(rounds):  # in alternation, so that a busy moment of the machine meets both
        for side, programs in sides.items():
            runs[side].append(run(suite, programs, Path(f"{suite.program}.{side}.log")))
    names = set[str]().union(*(result.passed | result.failed for side_runs in runs.values() for result in side_runs))
    times = {name: [sum(name in result.passed for result in runs[side]) for side in sides] for name in sorted(names)}
    cells = [f"{suite.name} | {len(names)}"]
    for at, found in enumerate(runs.values()):
        cells.append(f"{sum(counts[at] == rounds for counts in times.values())}")
        cells.append(f"{statistics.median(result.seconds for result in found):.1f}")
    print(f"| {' | '.join(cells)} |", flush=True)
    for name, counts in times.items():
        if min(counts) < rounds:
            print(f"  passed {' and '.join(map(str, counts))} of {rounds} times: {name}", file=sys.stderr)
    return has_failed(list(times.values()), rounds)


def has_failed(passes: list[list[int]], rounds: int) -> bool:
    """Judges how often each test passed on each side. Only a failure that upstream shares is excused."""
    if not any(counts[0] for counts in passes):
        return True
    return any(len(set(counts)) > 1 if len(counts) > 1 else counts[0] < rounds for counts in passes)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("sources", type=Path)
    parser.add_argument("--upstream", type=Path, help="a directory with upstream's etcd, kube-apiserver and kubectl")
    parser.add_argument("--only", default="", help="a pattern of suites, such as `kueue .*scheduler`")
    parser.add_argument("--rounds", type=int, default=1, help="how often each suite runs on each side")
    args = parser.parse_args()
    printed = subprocess.check_output([sys.executable, "-m", "skiff", "envtest"], text=True)
    sides = {"skiff": Path(printed.strip())} | ({"upstream": args.upstream.resolve()} if args.upstream else {})
    print("| suite | tests |", " | ".join(f"{side}: passed | seconds" for side in sides), "|")
    print("|---|---|" + "---|---|" * len(sides))
    selected_suites = suites(args.sources.resolve(), args.only, Path("build", "envtest").resolve())
    failures = [compare(suite, sides, args.rounds) for suite in selected_suites]
    if not failures:
        sys.exit(f"{args.sources} has no suite that uses envtest{' and matches ONLY' if args.only else ''}")
    return int(any(failures))


if __name__ == "__main__":
    sys.exit(main())
