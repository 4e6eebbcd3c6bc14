"""Reads the list of suites and benchmarks, and selects the suites that a change touches."""

import math
import re
import tomllib
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path, PurePath

LIST = Path("tests/suites.toml")
#: The tiers in the order in which they run, and the command of each.
TIERS = {
    "fast": "make test",
    "slow": "make test TIER=slow",
    "nightly": "make verify",
    "release": "make verify TIER=release",
}


@dataclass(frozen=True, kw_only=True)
class Suite:
    name: str
    description: str
    #: The usual duration on two cores, roughly. For a `random` suite, its time budget.
    minutes: float
    #: A bash script. `python` and `pytest` are those of .venv, and make's variables are in its environment.
    command: str
    #: Files and directories whose changes call for this suite, in addition to those that the command names.
    #: What they import counts too; see `imports.py`.
    covers: Sequence[str]
    #: One of TIERS. CI runs the first two for every change.
    tier: str = "nightly"
    #: Whether the command is one round of a random test, which gets a new SEED unless the user has set one.
    #: `make verify` runs as many rounds as fit into `minutes`, and `make test` runs one.
    random: bool = False
    #: The cores to reserve for it: at least its average use. Without this key it runs alone, which it must if it
    #: measures time, or shares a network namespace, cgroup or port with another suite.
    cores: float = math.inf
    #: Whether the hosted workflows run it for each push, although `.ci/run` does not.
    on_push: bool = False
    root: bool = False
    #: Variables that the user must set, since they name something that cannot be installed.
    variables: Sequence[str] = ()
    #: Program -> the Debian package that has it, beyond those of `make setup`.
    packages: Mapping[str, str] = field(default_factory=dict)
    #: Program -> the conda-forge packages that micromamba installs into $TOOLS if it is missing.
    conda: Mapping[str, str] = field(default_factory=dict)
    #: Prerequisite -> a bash command that succeeds if it is met.
    probes: Mapping[str, str] = field(default_factory=dict)

    def __post_init__(self) -> None:
        if self.tier not in TIERS:
            raise ValueError(f"the tier of suite {self.name} must be one of {', '.join(TIERS)}, not {self.tier!r}")

    @property
    def guards_main(self) -> bool:
        return self.tier in ("fast", "slow")

    @property
    def paths(self) -> list[str]:
        return [*self.covers, *re.findall(r"\b(?:tests|deploy)/[\w./-]+(?![\w./%-])", self.command)]

    @property
    def prerequisites(self) -> list[str]:
        programs = [*self.packages.values(), *(name.rpartition("/")[2] for name in self.conda)]
        return [*["root"] * self.root, *programs, *self.probes, *(f"{name}=" for name in self.variables)]

    def is_touched_by(self, changed_files: Iterable[str], related: Mapping[str, Iterable[str]]) -> bool:
        """`related` is the result of `imports.related_files`."""
        paths = self.paths
        files = {file for changed in changed_files for file in (changed, *related.get(changed, ()))}
        return any(PurePath(file).is_relative_to(path) for file in files for path in paths)


def load_suites(file: Path = LIST) -> dict[str, Suite]:
    """Returns the suites by name, in the file's order, with each `@group` in `covers` expanded."""
    document = tomllib.loads(file.read_text())
    groups = {f"@{name}": paths for name, paths in document.get("groups", {}).items()}
    suites = {}
    for name, keys in document["suites"].items():
        covers = [path for entry in keys.pop("covers") for path in groups.get(entry, [entry])]
        suites[name] = Suite(name=name, covers=covers, **keys)
    return suites


def load_benchmarks(file: Path = LIST) -> dict[str, str]:
    """Returns the description of each benchmark by name."""
    return tomllib.loads(file.read_text())["benchmarks"]
