"""Installs the prerequisites of suites and runs them, in the clone that is the current directory."""

import math
import os
import re
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

from tools.gate.results import FAILED, NOT_RUN, Result, evaluate
from tools.gate.schedule import next_suite
from tools.gate.suites import Suite

REPORTS = Path("build/test-reports")
PRELUDE = """set -eo pipefail
python() { "$GATE_PYTHON" "$@"; }
pytest() { python -m pytest -q -m "" --junitxml="$REPORTS/$RANDOM$RANDOM.xml" $GATE_FLAGS ${ONLY:+-k "$ONLY"} "$@"; }
"""
#: Runs the function `round` with new seeds, as long as another round like the last one fits into BUDGET_SECONDS.
ROUNDS = """
[ -z "$SEED" ] || BUDGET_SECONDS=0
while true; do
  export SEED=${SEED:-$((RANDOM * 32768 + RANDOM + 1))}
  echo "$SEED" > "$REPORTS/seed"
  echo "Round with SEED=$SEED"
  began=$SECONDS
  round
  ((SECONDS + (SECONDS - began) < BUDGET_SECONDS)) || break
  SEED=
done
"""
#: An unattended suite is interrupted after this many times its usual duration, but not before the minimum.
#: The minimum allows for a slow and busy host. Most hangs end much earlier, at the time limit of their test.
TIMEOUT_FACTOR, MIN_TIMEOUT_MINUTES = 6, 180
#: An interrupted suite has this long to remove its clusters.
KILL_AFTER_MINUTES = 5
POLL_SECONDS = 0.05
SELECTION = "SUITE", "TIER", "SINCE", "MAKEFLAGS"


def _script(suite: Suite, use_budget: bool) -> str:
    if not suite.random:
        return PRELUDE + suite.command
    budget = round(60 * suite.minutes) if use_budget else 0
    return f"{PRELUDE}BUDGET_SECONDS={budget}\nround() (\n{suite.command}\n){ROUNDS}"


def _environment(suite: Suite) -> dict[str, str]:
    tools = os.path.abspath(os.environ.get("TOOLS") or f"build/tools/{suite.name}")
    # A `make test` inside a suite must not inherit the selection.
    inherited = {name: value for name, value in os.environ.items() if name not in SELECTION}
    # Tests start thousands of processes, each of which would compile the modules that have changed since `make setup`.
    inherited.pop("PYTHONDONTWRITEBYTECODE", None)
    return inherited | {
        "TOOLS": tools,
        **({"SKIFF_TEST_TOOLS": tools} if suite.conda else {}),
        # The first directory is that of `deploy/setup/kubectl.sh`.
        "PATH": f"{sys.prefix}/kubectl:" + os.environ["PATH"] + (f":{tools}/bin" if suite.conda else ""),
        "REPORTS": str((REPORTS / suite.name).absolute()),
        "GATE_PYTHON": sys.executable,
        # Opt-in tests take minutes by design, which is no reason to print their stacks.
        "GATE_FLAGS": "" if suite.guards_main else "-o faulthandler_timeout=0",
    }


def _prepare(suite: Suite, environment: dict[str, str]) -> list[str]:
    """Installs missing packages, unless the suite could not run anyway. Returns the prerequisites that are not met."""

    def succeeds(script: str) -> bool:
        return subprocess.run(["bash", "-c", script], env=environment, capture_output=True).returncode == 0

    def lacks(program: str) -> bool:
        return not succeeds(f'command -v "{program}"')

    missing = ["root"] if suite.root and os.geteuid() else []
    missing += [f"{name}=" for name in suite.variables if not environment.get(name)]
    missing += [name for name, probe in suite.probes.items() if not succeeds(probe)]
    if missing:
        return missing
    if packages := [f"{program}={package}" for program, package in suite.packages.items() if lacks(program)]:
        subprocess.run(["bash", "deploy/setup/system-packages.sh", "only", *packages])
    packages = [package for program, names in suite.conda.items() if lacks(program) for package in names.split()]
    if packages and shutil.which("micromamba"):
        print(f"setup: installing {' '.join(packages)}", flush=True)
        verb = "install" if os.path.isdir(environment["TOOLS"]) else "create"
        subprocess.run(["micromamba", verb, "-qy", "-p", environment["TOOLS"], "-c", "conda-forge", *packages])
    return [
        *(f"the package {package}" for program, package in suite.packages.items() if lacks(program)),
        *(f"{program}, or micromamba to install it" for program in suite.conda if lacks(program)),
    ]


@contextmanager
def _signals_deferred() -> Iterator[None]:
    """Delivers SIGINT, SIGTERM and SIGHUP after the block. Processes that it starts can be interrupted by SIGINT.

    They would inherit a signal mask, and also that a shell's background job ignores SIGINT, but not a handler.
    """
    received: list[int] = []
    handled = [signum for signum in (signal.SIGTERM, signal.SIGHUP) if signal.getsignal(signum) != signal.SIG_IGN]
    handlers = {
        signum: signal.signal(signum, lambda number, _: received.append(number)) for signum in (signal.SIGINT, *handled)
    }
    try:
        yield
    finally:
        for signum, handler in handlers.items():
            signal.signal(signum, handler)
        for number in received:
            signal.raise_signal(number)


class _Run:
    """A started suite. With `log`, it runs unattended: its output goes to that file, and its time is limited."""

    def __init__(self, suite: Suite, log: Path | None, use_budget: bool) -> None:
        self.suite = suite
        self._reports = REPORTS / suite.name
        shutil.rmtree(self._reports, ignore_errors=True)
        self._reports.mkdir(parents=True)
        self._started = time.monotonic()
        self._log = log
        self._deadline = math.inf
        self._interrupted = False
        command = ["bash", "-c", _script(suite, use_budget)]
        if log is None:
            self.process = subprocess.Popen(command, env=_environment(suite))
            return
        print(f"{suite.name}: started, about {suite.minutes} min, output in {log}", flush=True)
        self._deadline = self._started + 60 * max(MIN_TIMEOUT_MINUTES, TIMEOUT_FACTOR * suite.minutes)
        with log.open("wb") as output:
            self.process = subprocess.Popen(
                command,
                env=_environment(suite),
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                # Linux may share the CPU among sessions (sched(7)), and each component of a cluster has its own.
                start_new_session=True,
            )

    def interrupt(self) -> None:
        """Sends SIGINT, which lets the tests remove their clusters. A second one would stop that, so it is not sent."""
        if self._interrupted or self.process.poll() is not None:
            return
        self._interrupted = True
        if self._log is None:
            self.process.send_signal(signal.SIGINT)
            return
        self._deadline = time.monotonic() + 60 * KILL_AFTER_MINUTES
        os.killpg(self.process.pid, signal.SIGINT)

    def has_ended(self) -> bool:
        """Returns whether the suite has ended. Past its deadline, interrupts it first, and later kills it."""
        if self.process.poll() is not None:
            return True
        if self._log is None or time.monotonic() < self._deadline:
            return False
        if self._interrupted:
            os.killpg(self.process.pid, signal.SIGKILL)
        else:
            self.interrupt()
        return False

    def result(self) -> Result:
        result = self._evaluate()
        seed = self._reports / "seed"
        if result.status == FAILED and seed.exists():
            return replace(result, detail=f"{result.detail}, with SEED={seed.read_text().strip()}")
        return result

    def _evaluate(self) -> Result:
        seconds = time.monotonic() - self._started
        if self._interrupted:
            return Result(FAILED, "exceeded its time limit", seconds=seconds)
        texts = [path.read_text() for path in self._reports.glob("*.xml")]
        expects_reports = bool(re.search(r"\bpytest\b", self.suite.command))
        return evaluate(self.process.returncode, texts, expects_reports, seconds)


def run_suites(
    suites: Sequence[Suite],
    cores: float,
    logs: Path | None,
    on_result: Callable[[Suite, Result], None],
    use_budgets: bool = False,
) -> None:
    """Runs as many suites at a time as fit on `cores`. Output goes to NAME.log in `logs`, or else to the terminal.

    With `use_budgets`, a random suite runs rounds for its listed minutes; otherwise it runs one.
    After an exception such as KeyboardInterrupt, interrupts the running suites and waits until they have cleaned up.
    """
    waiting = list(suites)
    runs: list[_Run] = []
    try:
        while waiting or runs:
            if suite := next_suite(waiting, [run.suite for run in runs], cores):
                waiting.remove(suite)
                if missing := _prepare(suite, _environment(suite)):
                    on_result(suite, Result(NOT_RUN, f"needs {'; '.join(missing)}"))
                else:
                    # A suite that has started but is not yet listed would outlive the gate.
                    with _signals_deferred():
                        runs.append(_Run(suite, logs / f"{suite.name}.log" if logs else None, use_budgets))
            elif ended := next((run for run in runs if run.has_ended()), None):
                runs.remove(ended)
                on_result(ended.suite, ended.result())
            else:
                time.sleep(POLL_SECONDS)
    finally:
        for run in runs:
            run.interrupt()
        while runs := [run for run in runs if not run.has_ended()]:
            time.sleep(POLL_SECONDS)
