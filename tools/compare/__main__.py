"""`python -m tools.compare DIR`: sends the same requests to upstream's apiserver and to ours, then the same workloads
to the controllers of both, and prints the differences. `--only scenarios` runs randomly generated scenarios.

DIR holds upstream's kube-apiserver and etcd, and for scenarios kube-controller-manager and kube-scheduler.
The exit status is 1 if there is a difference that `accepted.yaml` does not list.
"""

import argparse
import asyncio
import itertools
import json
import random
import signal
import sys
import tempfile
from collections import Counter
from collections.abc import Iterator
from importlib import import_module
from pathlib import Path
from typing import Any

from apimachinery import RELEASES
from tools.compare import bodies
from tools.compare.cases import Case, verbs
from tools.compare.comparison import Comparison
from tools.compare.differences import Difference
from tools.compare.report import Report
from tools.compare.scenarios import generate, run
from tools.compare.servers import BINARIES, SCENARIO_BINARIES, start_both, stop_all

#: The modules in `cases/`, each with the number of cases it makes in one round; a round makes some 200 requests.
SUBJECTS = {"objects": 2, "patches": 3, "reading": 1, "definitions": 1, "access": 1, "verbs": 4, "documents": 2}
SUBJECTS |= {"formats": 0, "fuller": 0, "gates": 0, "subresources": 0, "writers": 0}  # only with --only
#: Default counts. From this many requests on, a run covers every combination of kind and verb.
FULL_RUN, DEFAULT_SCENARIOS = 10_000, 500
#: The number of the first additional case for missing combinations: the same in each run, whatever came before.
FIRST_EXTRA_CASE, MAX_EXTRA_CASES = 100_000, 1_000
CONTROLLERS, SCENARIOS = "controllers", "scenarios"
#: Finished scenarios are recorded here, so that an interrupted run can resume.
JOURNAL_DIR = Path("build")
#: A run without controllers.
REQUESTS = "requests"


def generate_cases(seed: int, only: str) -> Iterator[tuple[str, Case]]:
    """Yields test cases with their names, `subject:number`, which `--only` accepts."""
    selected, _, number = only.partition(":")
    numbers = Counter[str]()
    while True:
        for subject, share in SUBJECTS.items():
            make = import_module(f"tools.compare.cases.{subject}").make
            for _ in range(share if not selected else subject == selected):
                index = int(number) if number else numbers[subject]
                numbers[subject] += 1
                yield f"{subject}:{index}", make(random.Random(f"{seed}:{subject}:{index}"), index)
                if number:
                    return


def compare_requests(directory: Path, arguments: argparse.Namespace, report: Report) -> str:
    """Compares `--n` requests and adds the differences to the report. Returns a summary."""
    bodies.remove_newer_fields()
    with start_both(directory, arguments.upstream, arguments.emulate) as peers:
        comparison = Comparison(*peers, report, verbose=arguments.verbose)
        for name, case in generate_cases(arguments.seed, arguments.only):
            comparison.run(name, case)
            if comparison.coverage.distinct >= (arguments.n or FULL_RUN):
                break
        if not arguments.only and (arguments.n or FULL_RUN) >= FULL_RUN:
            # More cases of `verbs`, until every combination of kind and verb has been requested often enough.
            for number in range(FIRST_EXTRA_CASE, FIRST_EXTRA_CASE + MAX_EXTRA_CASES):
                missing = comparison.coverage.missing()
                if not missing:
                    break
                info = verbs.KINDS[number % len(verbs.KINDS)]
                if f"{info.api_version} {info.kind}" in missing:
                    name = f"verbs:{number}"
                    comparison.run(name, verbs.make(random.Random(f"{arguments.seed}:{name}"), number))
    return comparison.summary()


def compare_scenarios(directory: Path, arguments: argparse.Namespace, report: Report) -> str:
    only = arguments.case
    if arguments.subject == SCENARIOS:
        numbers = [int(only)] if only else range(arguments.n or DEFAULT_SCENARIOS)
        scenarios = {f"{SCENARIOS}:{number}": generate.random_scenario(arguments.seed, number) for number in numbers}
    else:
        scenarios = {
            f"{CONTROLLERS}:{name}": scenario for name, scenario in generate.workloads().items() if only in ("", name)
        }
    JOURNAL_DIR.mkdir(exist_ok=True)
    total = len(scenarios)
    undecided = []
    journal = JOURNAL_DIR / f"scenarios-{arguments.seed}-{total}.jsonl"
    with journal.open("a+") as file:
        file.seek(0)
        for line in map(json.loads, file):
            if not (line["found"] or line.get("varying")):  # rerun failures: they may be fixed
                scenarios.pop(line["name"], None)
        done = itertools.count((earlier := total - len(scenarios)) + 1)
        print(f"({len(scenarios)} of {total} scenarios left to run)", file=sys.stderr)

        def record(line: dict[str, Any]) -> None:
            print(json.dumps(line), file=file, flush=True)
            print(f"({next(done)} of {total}: {line['name']})", file=sys.stderr)
            if line["found"]:
                print(run.format_table_row(line), flush=True)
            elif line["varying"]:
                undecided.append(line["name"])
                print(f"# {line['name']} is undecided: each run differed, the last in {'; '.join(line['varying'])}")
            for entry in line["found"]:
                report.add(
                    line["name"], entry["about"], "", Difference(entry["field"], entry["ours"], entry["upstream"])
                )

        asyncio.run(run.run_scenarios(directory, arguments.upstream, scenarios, record))
    journal.unlink(missing_ok=True)  # runs of single scenarios share it
    return f"{total} scenarios ({len(undecided)} undecided{f', {earlier} of an interrupted run' if earlier else ''})"


def _stop(number: int, _: object) -> None:
    stop_all()
    raise SystemExit(128 + number)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument(
        "upstream", nargs="?", type=Path, help="directory of upstream binaries (default: compare with itself)"
    )
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument(
        "--n", type=int, default=0, help=f"number of requests ({FULL_RUN}) or scenarios ({DEFAULT_SCENARIOS})"
    )
    subjects = (*SUBJECTS, REQUESTS, CONTROLLERS, SCENARIOS)
    parser.add_argument("--only", default="", help=f"one of {', '.join(subjects)}, or one case of it: objects:17")
    help_text = "the release of upstream's binaries, which ours then emulates; controllers are not compared"
    parser.add_argument("--emulate", default="", choices=RELEASES, help=help_text)
    parser.add_argument("--verbose", action="store_true", help="print each request with both responses")
    arguments = parser.parse_args()
    selected, _, arguments.case = arguments.only.partition(":")
    arguments.subject = selected
    if selected == REQUESTS:
        arguments.only = ""
    if selected not in ("", *subjects):
        parser.error(f"--only: unknown subject {arguments.only}")
    if arguments.emulate and selected in (CONTROLLERS, SCENARIOS):
        parser.error("--emulate: only the apiserver emulates older releases, so only requests can be compared")
    parts = (
        [compare_scenarios if selected in (CONTROLLERS, SCENARIOS) else compare_requests]
        if selected or arguments.emulate
        else [compare_requests, compare_scenarios]
    )
    if arguments.upstream:
        arguments.upstream = arguments.upstream.resolve()
        needed = SCENARIO_BINARIES if compare_scenarios in parts else BINARIES
        missing = [name for name in needed if not (arguments.upstream / name).is_file()]
        if missing:
            parser.error(f"{arguments.upstream} lacks {' and '.join(missing)}")
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, _stop)
    report = Report(arguments.emulate)
    done = []
    try:
        with tempfile.TemporaryDirectory(prefix="skiff-compare-") as directory:
            for part in parts:
                done.append(part(Path(directory) / part.__name__, arguments, report))
    finally:  # after ^C and SIGTERM, the report has what was found so far
        report.write(sys.stdout)
    print(f"\nseed {arguments.seed}: {' and '.join(done)}: {len(report.groups)} kinds of differences")
    return 1 if report.groups else 0


if __name__ == "__main__":
    sys.exit(main())
