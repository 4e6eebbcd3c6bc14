"""Renders the lists of suites and benchmarks for the terminal and for the hosted workflows."""

import re
from collections.abc import Sequence
from pathlib import Path

from tools.gate.suites import LIST, TIERS, Suite, load_benchmarks, load_suites

_WORKFLOWS = (".github/workflows/test.yml", ".github/workflows/verify.yml", ".gitlab-ci.yml")


def list_suites() -> str:
    lines = ["`make test SUITE=name` runs one suite, and ONLY=pattern selects some of its tests."]
    suites = load_suites().values()
    for tier, command in TIERS.items():
        lines += ["", f"The {tier} tier, which `{command}` runs:"]
        for suite in suites:
            if suite.tier == tier:
                notes = ", ".join([f"{suite.minutes} min", *suite.prerequisites])
                lines.append(f"  {suite.name:<26}{suite.description} ({notes})")
    return "\n".join(lines)


def list_benchmarks() -> str:
    lines = [f"  {name:<26}{text}" for name, text in load_benchmarks().items()]
    return "\n".join(["`make bench NAME=name` runs one, and ARGS=--help shows its flags.", "", *lines])


def list_left_out(suites: Sequence[Suite]) -> str:
    """Returns a line for each tier that has some of `suites`, with the command that runs it."""
    lines = []
    for tier, command in TIERS.items():
        names = [suite.name for suite in suites if suite.tier == tier]
        if not names:
            continue
        which = ", ".join(names) if len(names) <= 10 else f"{len(names)} suites; `make suites` lists them"
        lines.append(f"Left out: the {tier} tier ({which}). Run it with `{command}`.\n")
    return "".join(lines)


def render_files(root: Path) -> dict[Path, str]:
    """Returns the text of each workflow, with its generated lists of suites brought up to date."""
    suites = load_suites(root / LIST).values()
    push = [suite.name for suite in suites if suite.guards_main or suite.on_push]
    matrices = {"push": push, "weekly": [suite.name for suite in suites if not (suite.variables or suite.name in push)]}
    matrices["main"] = [suite.name for suite in suites if suite.guards_main]
    return {
        root / name: re.sub(
            r"\[.*\]( # generated: (\w+))",
            lambda match: f"[{', '.join(matrices[match[2]])}]{match[1]}",
            (root / name).read_text(),
        )
        for name in _WORKFLOWS
    }
