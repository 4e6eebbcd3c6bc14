"""Renders the list of suites for `make help`, CONTRIBUTING.md and the hosted workflows."""

import re
from pathlib import Path

from tools.gate.suites import LIST, load_benchmarks, load_suites

_WORKFLOWS = (".github/workflows/test.yml", ".github/workflows/verify.yml", ".gitlab-ci.yml")


def help_text() -> str:
    lines = ["Suites, for `make test SUITE=name`; `make test` runs those with a star; ONLY=pattern selects tests:"]
    for suite in load_suites().values():
        notes = ", ".join([f"{suite.minutes} min", *suite.prerequisites])
        lines.append(f"{'*' if suite.default else ' '} {suite.name:<26}{suite.description} ({notes})")
    lines += ["", "Benchmarks, for `make bench NAME=name`:"]
    return "\n".join(lines + [f"  {name:<26}{text}" for name, text in load_benchmarks().items()])


def render_files(root: Path) -> dict[Path, str]:
    """Returns the text of each file that repeats the list, with its generated parts brought up to date."""
    suites = load_suites(root / LIST).values()
    push = [suite.name for suite in suites if suite.default or suite.on_push]
    matrices = {"push": push, "weekly": [suite.name for suite in suites if not (suite.variables or suite.name in push)]}
    matrices["default"] = [suite.name for suite in suites if suite.default]
    files = {
        root / name: re.sub(
            r"\[.*\]( # generated: (\w+))",
            lambda match: f"[{', '.join(matrices[match[2]])}]{match[1]}",
            (root / name).read_text(),
        )
        for name in _WORKFLOWS
    }
    rows = ["| Suite | Tests | Minutes | Needs |\n", "|---|---|---|---|\n"]
    for suite in suites:
        name = f"**{suite.name}**" if suite.default else suite.name
        summary = suite.description.partition(";")[0]
        rows.append(f"| {name} | {summary} | {suite.minutes} | {', '.join(suite.prerequisites)} |\n")
    guide = root / "CONTRIBUTING.md"
    return files | {guide: re.sub(r"\| Suite \|.*\n(\|.*\n)*", lambda _: "".join(rows), guide.read_text())}
