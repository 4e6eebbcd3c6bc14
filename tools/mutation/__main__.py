"""Tests the mutants of the groups in tests/mutation.toml, and lists the survivors in build/mutation/GROUP.txt."""

import argparse
import json
import math
import os
import shutil
import subprocess
import sys
import tempfile
import tomllib
from collections.abc import Sequence
from dataclasses import asdict
from glob import glob
from pathlib import Path
from typing import Any

from tools.mutation.mutants import Mutant
from tools.mutation.sandbox import sandbox_command

RESULTS = Path("build/mutation").absolute()
GENERATOR = Path("build/mutation-tools/bin/python").absolute()
PYTEST = "-m pytest -qq --tb=short --assert=plain -W ignore --timeout=0 -o faulthandler_timeout=0"
PLUGINS = "-p tools.mutation.plugin -p no:cacheprovider -p no:xdist"


def copy_tree(destination: Path) -> None:
    """Copies the working tree, so that it can be edited during the run."""
    listing = subprocess.check_output(["git", "ls-files", "-z", "-co", "--exclude-standard"], text=True)
    prepared_schemas = glob("apimachinery/schema/v*.json")  # ignored by git, and the sandbox cannot write them
    for file in filter(os.path.isfile, [*listing.split("\0"), *prepared_schemas]):
        (destination / file).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy2(file, destination / file)


def generate_mutants(tree: Path, targets: Sequence[str]) -> list[Mutant]:
    """Returns the mutants of `targets`, each "FILE" or "FILE FUNCTION..."."""
    functions = {file: names for file, *names in map(str.split, targets)}
    output = subprocess.check_output([GENERATOR, "-m", "tools.mutation.generate", *functions], cwd=tree)
    mutants = [Mutant(**fields) for fields in json.loads(output)]
    return [mutant for mutant in mutants if not functions[mutant.file] or mutant.function in functions[mutant.file]]


def read_results(file: Path) -> dict[Mutant, str | None]:
    """Returns the test that killed each mutant, or None for a survivor. Later lines replace earlier ones."""
    lines = file.read_text().splitlines() if file.exists() else []
    return {Mutant(**fields): killer for fields, killer in map(json.loads, lines)}


def run_mutants(
    tree: Path, mutants: Sequence[Mutant], tests: Sequence[str], required_kills: int, seconds: float
) -> tuple[Path, bool]:
    """Returns the file with the decided mutants, for `read_results`, and whether pytest has finished without error."""
    output = RESULTS / "sandbox"
    output.mkdir(exist_ok=True)
    job = {"mutants": [asdict(mutant) for mutant in mutants], "required_kills": required_kills}
    (output / "job.json").write_text(json.dumps(job))
    (output / "results.jsonl").write_text("")
    command = [
        *sandbox_command(tree, output),
        sys.executable,
        *PYTEST.split(),
        *PLUGINS.split(),
        "-m",
        "not (long or opt_in or root)",
    ]
    try:
        has_finished = not subprocess.run([*command, *tests], timeout=seconds, stdin=subprocess.DEVNULL).returncode
    except subprocess.TimeoutExpired:
        print("the time limit has passed; continue with --resume")
        has_finished = False
    return output / "results.jsonl", has_finished


def run_group(name: str, group: dict[str, Any], tree: Path, seconds: float, is_exhaustive: bool) -> bool:
    """Tests the mutants that are not recorded as killed. Returns whether the group reached its minimum score."""
    record = RESULTS / f"{name}.jsonl"
    mutants = generate_mutants(tree, group["targets"])
    earlier = read_results(record)
    pending = [mutant for mutant in mutants if not earlier.get(mutant)]
    pending.sort(key=lambda mutant: mutant in earlier)  # survivors are slowest, and would use up the time again
    tests = [f"tests/unit/{path}" for path in group["tests"]]
    may_survive = 0 if is_exhaustive else len(mutants) - math.ceil(len(mutants) * group["minimum"] / 100)
    new_results, has_finished = run_mutants(tree, pending, tests, len(pending) - may_survive, seconds)
    with record.open("a") as file:
        file.write(new_results.read_text())
    results = read_results(record)
    alive = [mutant for mutant in mutants if not results.get(mutant)]
    undecided = set(alive) - read_results(new_results).keys()  # an earlier survivor may not have met a new test
    listing = "".join(f"{mutant}{' (undecided)' if mutant in undecided else ''}\n" for mutant in alive)
    (RESULTS / f"{name}.txt").write_text(listing)
    killed = len(mutants) - len(alive)
    score = 100 * killed // len(mutants)
    summary = f"killed {killed} of {len(mutants)}, {score}% (minimum {group['minimum']}%), {len(undecided)} undecided"
    print(f"{name}: {summary}", flush=True)
    return has_finished and score >= group["minimum"]


def main() -> int:
    groups = tomllib.loads(Path("tests/mutation.toml").read_text())
    parser = argparse.ArgumentParser(prog="python -m tools.mutation", description=__doc__)
    parser.add_argument("groups", nargs="*", default=list(groups), help=f"default: {' '.join(groups)}")
    parser.add_argument("--minutes", type=float, default=60, help="the time limit of each group (default: 60)")
    parser.add_argument("--resume", action="store_true", help="skip the mutants that an earlier run killed")
    parser.add_argument("--exhaustive", action="store_true", help="go on after a group has reached its minimum")
    parser.add_argument("--sample", type=int, metavar="SEED", help="run only one of the groups, chosen by this seed")
    arguments = parser.parse_args()
    if unknown := set(arguments.groups) - set(groups):
        parser.error(f"no group {min(unknown)}; choose from {', '.join(groups)}")
    if arguments.sample is not None:
        arguments.groups = [arguments.groups[arguments.sample % len(arguments.groups)]]
    os.nice(5)
    seconds = 60 * arguments.minutes
    RESULTS.mkdir(parents=True, exist_ok=True)
    if not arguments.resume:
        for name in arguments.groups:
            (RESULTS / f"{name}.jsonl").unlink(missing_ok=True)
    with tempfile.TemporaryDirectory(dir=RESULTS) as tree:
        copy_tree(Path(tree))
        failed = [
            name
            for name in arguments.groups
            if not run_group(name, groups[name], Path(tree), seconds, arguments.exhaustive)
        ]
    print(f"Survivors: {RESULTS}/GROUP.txt. Failed groups: {', '.join(failed) or 'none'}.")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
