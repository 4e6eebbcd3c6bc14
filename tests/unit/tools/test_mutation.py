"""The probes of the mutation runner change no behaviour, and its sandbox confines a mutant."""

import os
import shutil
import subprocess
import tomllib
from collections.abc import Sequence
from pathlib import Path

import pytest

from tools.mutation.mutants import PROBE, Mutant, instrument
from tools.mutation.rounds import run_rounds
from tools.mutation.sandbox import OUTPUT, sandbox_command


def test_nested_probes_report_only_what_is_evaluated() -> None:
    source = "not a and b"
    sites = [(0, source, True), (0, "not a", True), (0, "not a", None), (10, "b", True)]
    mutants = [Mutant("file", "function", 1, start, text, "", forced) for start, text, forced in sites]
    seen: dict[int, object] = {}
    instrumented = instrument(source, dict(enumerate(mutants)))
    assert eval(instrumented, {PROBE: seen.setdefault, "a": True}) is False  # noqa: S307
    assert seen == {0: False, 1: False, 2: None}


@pytest.mark.parametrize(
    ("required_kills", "expected"),
    [
        (1, {0: 0, 3: None}),
        (2, {0: 0, 3: None, 1: 2}),
        (4, {0: 0, 3: None, 1: 2, 2: 99, 4: None}),
    ],
)
def test_a_mutant_survives_only_all_its_tests_and_gets_none_twice(
    required_kills: int, expected: dict[int, int | None]
) -> None:
    seconds = dict.fromkeys(range(101), 0.5)
    candidates = [range(100), range(100), range(100), range(0), range(101)]
    killers: dict[int, int] = {0: 0, 1: 2, 2: 99}
    runs: list[tuple[int, int]] = []

    def find_killer(number: int, tests: Sequence[int]) -> int | None:
        runs.extend((number, test) for test in tests)
        return killers[number] if killers.get(number) in tests else None

    results = run_rounds(5, required_kills, candidates.__getitem__, seconds, find_killer)
    decided = dict(results)
    assert decided == expected
    assert len(runs) == len(set(runs))
    assert (4 in decided) == all((4, test) in runs for test in candidates[4])


def test_the_targets_and_their_tests_exist() -> None:
    for group in tomllib.loads(Path("tests/mutation.toml").read_text()).values():
        assert [file for file in group["tests"] if not Path("tests/unit", file).exists()] == []
        for file, *functions in map(str.split, group["targets"]):
            source = Path(file).read_text()
            assert [name for name in functions if f"def {name}(" not in source] == []


@pytest.mark.skipif(not shutil.which("bwrap") or os.geteuid() != 0, reason="this host has no bubblewrap, or no root")
def test_the_sandbox_shares_only_its_output_directory(tmp_path: Path) -> None:
    for name in ("tree", "output"):
        (tmp_path / name).mkdir()
    checks = [
        *(f"test ! -w {path}" for path in (".", "/etc", "/usr", "/proc/sys/kernel/panic")),
        *(f"test ! -e {path}" for path in (tmp_path, "/run", "/var/log")),  # the checkout may be in /var
        *(f"test $(readlink {path}) != '{os.readlink(path)}'" for path in ("/proc/self/ns/pid", "/proc/self/ns/net")),
        "grep -q 'CapEff:.0*$' /proc/self/status",
        f"touch {OUTPUT}/done",
    ]
    subprocess.run([*sandbox_command(tmp_path / "tree", tmp_path / "output"), "sh", "-exc", "\n".join(checks)])
    assert (tmp_path / "output/done").exists()
