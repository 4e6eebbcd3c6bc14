"""`make test` and `make verify` do not report success for tests that did not run."""

import os
import re
import signal
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from tests.support.waiting import eventually
from tools.gate import runner
from tools.gate.__main__ import main
from tools.gate.results import FAILED, NOT_RUN, PASSED, Result, evaluate, format_table
from tools.gate.schedule import next_suite
from tools.gate.suites import LIST, Suite, load_suites

CASE = "<testcase/>"
SUITES = {
    "first": 'tier = "fast"\ncovers = ["a"]\ncommand = "echo ran >> build/first"',
    "flaky": 'tier = "fast"\ncovers = ["ab"]\ncommand = "test -e build/fixed; true"',
    "external": 'covers = []\nvariables = ["UNSET_SOURCES"]\ncommand = "true"',
}
Gate = Callable[..., tuple[int, dict[str, str]]]


def skipped(reason: str) -> str:
    return f'<testcase><skipped message="{reason}"/></testcase>'


@pytest.mark.parametrize(
    ("runs", "status", "text"),
    [
        ([CASE], PASSED, "1 passed"),
        ([CASE + skipped("this host has no IPv6")], PASSED, "1 skipped: this host has no IPv6"),
        ([CASE + 2 * skipped("clusters need root")], NOT_RUN, "2 skipped: clusters need root"),
        ([CASE + '<testcase><skipped type="pytest.xfail" message="containerd"/></testcase>'], PASSED, "1 xfailed"),
        ([skipped("no browser")], NOT_RUN, "all tests were skipped"),
        ([CASE, skipped("no browser")], NOT_RUN, "all tests were skipped"),
        ([CASE + "<testcase><error/></testcase>"], FAILED, "1 passed, 1 failed"),
        ([], FAILED, "no report"),
    ],
)
def test_results(runs: list[str], status: str, text: str) -> None:
    result = evaluate(0, [f"<testsuites><testsuite>{cases}</testsuite></testsuites>" for cases in runs], True, 0)
    assert result.status == status
    assert text in format_table({"e2e": result})


def add_suite(name: str, keys: str) -> None:
    with LIST.open("a") as file:
        file.write(f'[suites.{name}]\ndescription = ""\nminutes = 1\n{keys}\n')


@pytest.fixture
def gate(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> Gate:
    """Runs the gate in a new repository, and returns its exit code and table."""
    monkeypatch.chdir(tmp_path)
    for name in ("ALLOW_SKIPS", "ONLY", "SEED"):
        monkeypatch.delenv(name, raising=False)
    LIST.parent.mkdir()
    for name, keys in SUITES.items():
        add_suite(name, keys)
    commit = "git -c user.name=a -c user.email=a@example.org commit --no-gpg-sign -qm first"
    subprocess.run(f"echo build > .gitignore; mkdir a ab; git init -q; git add .; {commit}", shell=True, check=True)

    def run(*arguments: str) -> tuple[int, dict[str, str]]:
        monkeypatch.setattr("sys.argv", ["gate", *arguments])
        return main(), dict(re.findall(r"(?m)^(\w+) +(passed|FAILED|not run)", capsys.readouterr().out))

    return run


@pytest.mark.slow
def test_only_skips_can_be_accepted(gate: Gate, monkeypatch: pytest.MonkeyPatch) -> None:
    Path("test_it.py").write_text("import pytest\ndef test_it(): pytest.skip('no browser')")
    add_suite("skipped", 'covers = []\ncommand = "PYTEST_DISABLE_PLUGIN_AUTOLOAD=1 pytest test_it.py"')
    assert gate("test", "first", "skipped") == (1, {"first": PASSED, "skipped": NOT_RUN})
    monkeypatch.setenv("ALLOW_SKIPS", "1")
    assert gate("test", "external") == (0, {"external": NOT_RUN})
    assert gate("test") == (1, {"first": PASSED, "flaky": FAILED})


@pytest.mark.slow
def test_verify_resumes_until_sources_or_variables_change(gate: Gate, monkeypatch: pytest.MonkeyPatch) -> None:
    assert gate("verify") == (1, {"first": PASSED, "flaky": FAILED, "external": NOT_RUN})
    Path("build/fixed").touch()
    assert gate("verify") == (0, {"first": PASSED, "flaky": PASSED, "external": NOT_RUN})
    assert Path("build/first").read_text() == "ran\n"
    for content in ("new", "changed"):
        Path("a/file").write_text(content)
        gate("verify")
    monkeypatch.setenv("ONLY", "some")
    gate("verify")
    assert Path("build/first").read_text() == 4 * "ran\n"
    assert gate("verify", "external")[0] == 1


def test_each_command_runs_its_tiers_and_names_the_others(
    gate: Gate, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    for tier in ("slow", "nightly", "release"):
        add_suite(tier, f'tier = "{tier}"\ncovers = []\ncommand = "true"')
    assert set(gate("test")[1]) == {"first", "flaky"}
    assert gate("test", "--tier=slow") == (0, {"slow": PASSED})
    assert set(gate("verify")[1]) == {"first", "flaky", "slow", "nightly", "external"}
    assert gate("verify", "--tier=release") == gate("test", "release") == (0, {"release": PASSED})
    monkeypatch.setattr("sys.argv", ["gate", "test"])
    main()
    assert capsys.readouterr().out.splitlines()[-3:] == [
        "Left out: the slow tier (slow). Run it with `make test TIER=slow`.",
        "Left out: the nightly tier (external, nightly). Run it with `make verify`.",
        "Left out: the release tier (release). Run it with `make verify TIER=release`.",
    ]
    add_suite("misspelled", 'tier = "nighly"\ncovers = []\ncommand = "true"')
    with pytest.raises(ValueError, match="suite misspelled"):
        gate("verify")


def run_rounds(command: str, use_budget: bool) -> tuple[Result, list[str]]:
    """Runs a random suite with a budget of ten minutes. Returns its result, and the seed of each round."""
    seeds, results = Path("seeds"), []
    seeds.write_text("")
    script = f"echo $SEED >> seeds; {command}"
    suite = Suite(name="random", description="", covers=(), minutes=10, random=True, command=script)
    runner.run_suites([suite], 1, Path("."), lambda _, result: results.append(result), use_budget)
    return results[0], seeds.read_text().split()


@pytest.mark.usefixtures("gate")
def test_random_rounds_get_new_seeds_and_a_failure_names_its_own(monkeypatch: pytest.MonkeyPatch) -> None:
    third_fails = "test $(wc -l < seeds) != 3; true"
    result, seeds = run_rounds(third_fails, use_budget=True)
    assert len(set(seeds)) == 3
    assert (result.status, result.detail) == (FAILED, f"exit code 1, with SEED={seeds[2]}")
    result, once = run_rounds(third_fails, use_budget=False)
    assert (result.status, len({*seeds, *once})) == (PASSED, 4)
    monkeypatch.setenv("SEED", "7")
    assert run_rounds(third_fails, use_budget=True)[1] == ["7"]


@pytest.mark.usefixtures("gate")
def test_no_round_starts_that_would_exceed_the_budget(monkeypatch: pytest.MonkeyPatch) -> None:
    # Assigning to SECONDS advances bash's clock: each round seems to take four minutes.
    monkeypatch.setattr(runner, "ROUNDS", runner.ROUNDS.replace("  round\n", "  round; SECONDS=$((began + 240))\n"))
    result, seeds = run_rounds("true", use_budget=True)
    assert (result.status, len(seeds)) == (PASSED, 2)


def test_verify_selects_by_changed_paths(gate: Gate) -> None:
    assert gate("verify", "--since=HEAD") == (0, {})
    Path("ab/new").touch()
    assert gate("verify", "--since=HEAD") == (1, {"flaky": FAILED})
    with pytest.raises(SystemExit, match="nonsense"):
        gate("verify", "--since=nonsense")


@pytest.mark.parametrize(
    ("waiting", "running", "expected"),
    [
        ("short long", "", "long"),
        ("long build later", "", "later"),
        ("long short", "later", "short"),
        ("build", "long short", None),
        ("optional short", "", "short"),
        ("optional", "short", None),
        ("alone", "optional", None),
        ("optional", "alone", None),
        ("alone", "", "alone"),
    ],
)
def test_schedule(waiting: str, running: str, expected: str | None) -> None:
    keys: dict[str, dict[str, Any]] = {
        "short": {"minutes": 1, "cores": 1, "tier": "slow"},
        "long": {"minutes": 5, "cores": 2, "tier": "slow"},
        "build": {"minutes": 2, "cores": 1, "tier": "slow"},
        "later": {"minutes": 9, "cores": 2, "tier": "slow"},
        "optional": {"minutes": 20, "cores": 1},
        "alone": {"minutes": 20},
    }

    def suites(names: str) -> list[Suite]:
        return [Suite(name=name, description="", command="", covers=(), **keys[name]) for name in names.split()]

    chosen = next_suite(suites(waiting), suites(running), cores=2)
    assert (chosen.name if chosen else None) == expected


def add_waiting_suite(name: str, on_interrupt: str = "exit") -> None:
    """Adds a suite that creates NAME.started, waits for SIGINT, creates NAME.ended and runs `on_interrupt`."""
    wait = "while ((SECONDS < 600)); do sleep 0.1 || true; done"
    script = f"trap ': > {name}.ended; {on_interrupt}' INT; : > {name}.started; {wait}"
    add_suite(name, f'covers = []\ncores = 1\ncommand = "{script}"')


@pytest.mark.usefixtures("gate")
@pytest.mark.parametrize("action", ["test", "verify"])
def test_suites_overlap_and_clean_up_when_the_gate_is_terminated(action: str, pytestconfig: pytest.Config) -> None:
    for name in ("x", "y"):
        add_waiting_suite(name)
    command = [sys.executable, "-m", "tools.gate", action, "x", "y", "--cores=2"]
    with subprocess.Popen(command, env=os.environ | {"PYTHONPATH": str(pytestconfig.rootpath)}) as process:
        try:
            eventually(lambda: len(list(Path().glob("*.started"))) == 2)
        finally:
            process.terminate()
    assert process.returncode == 130
    assert len(list(Path().glob("*.ended"))) == 2


@pytest.mark.usefixtures("gate")
def test_a_suite_cleans_up_when_the_gate_is_interrupted_while_it_starts_that_suite(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    add_waiting_suite("x")
    popen = subprocess.Popen

    def interrupted_popen(*args: Any, **kwargs: Any) -> Any:
        process = popen(*args, **kwargs)
        eventually(Path("x.started").exists)
        signal.raise_signal(signal.SIGTERM)
        return process

    monkeypatch.setattr(subprocess, "Popen", interrupted_popen)
    handler = signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        with pytest.raises(KeyboardInterrupt):
            runner.run_suites([load_suites()["x"]], 1, Path(), lambda *_: None)
    finally:
        signal.signal(signal.SIGTERM, handler)
    assert Path("x.ended").exists()


@pytest.mark.usefixtures("gate")
@pytest.mark.parametrize("on_interrupt", ["exit 0", "true"], ids=["exits with 0", "goes on"])
def test_a_suite_fails_at_its_time_limit(on_interrupt: str, monkeypatch: pytest.MonkeyPatch) -> None:
    add_waiting_suite("x", on_interrupt)
    clock = SimpleNamespace(now=0.0)

    def sleep(_: float) -> None:
        eventually(Path("x.ended" if clock.now else "x.started").exists)
        clock.now += 60 * runner.MIN_TIMEOUT_MINUTES

    monkeypatch.setattr(runner, "time", SimpleNamespace(monotonic=lambda: clock.now, sleep=sleep))
    results: list[Result] = []
    runner.run_suites([load_suites()["x"]], 1, Path(), lambda _, result: results.append(result))
    assert [(result.status, result.detail) for result in results] == [(FAILED, "exceeded its time limit")]
