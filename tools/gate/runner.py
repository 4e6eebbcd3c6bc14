"""Installs the prerequisites of one suite and runs it, in the clone that is the current directory."""

import os
import re
import shutil
import signal
import subprocess
import sys
import time
from pathlib import Path

from tools.gate.results import NOT_RUN, Result, evaluate
from tools.gate.suites import Suite

REPORTS = Path("build/test-reports")
PRELUDE = """set -eo pipefail
python() { "$GATE_PYTHON" "$@"; }
pytest() { python -m pytest -q --junitxml="$REPORTS/$RANDOM$RANDOM.xml" $GATE_FLAGS ${ONLY:+-k "$ONLY"} "$@"; }
"""
#: An unattended suite is interrupted after this many times its usual duration, but not before the minimum.
TIMEOUT_FACTOR, MIN_TIMEOUT_MINUTES = 6, 30


def _environment(suite: Suite) -> dict[str, str]:
    tools = os.path.abspath(os.environ.get("TOOLS") or f"build/tools/{suite.name}")
    # A `make test` inside a suite must not inherit the selection.
    inherited = {name: value for name, value in os.environ.items() if name not in ("SUITE", "SINCE", "MAKEFLAGS")}
    return inherited | {
        "TOOLS": tools,
        "PATH": os.environ["PATH"] + (f":{tools}/bin" if suite.conda else ""),
        "REPORTS": str((REPORTS / suite.name).absolute()),
        "GATE_PYTHON": sys.executable,
        # Opt-in tests take minutes by design, which is no reason to print their stacks.
        "GATE_FLAGS": "" if suite.stage else "-o faulthandler_timeout=0",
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


def run_suite(suite: Suite, log: Path | None = None) -> Result:
    """Runs a suite. With `log`, it runs unattended: its output goes to that file, and its time is limited."""
    environment = _environment(suite)
    if missing := _prepare(suite, environment):
        return Result(NOT_RUN, f"needs {'; '.join(missing)}")
    reports = REPORTS / suite.name
    shutil.rmtree(reports, ignore_errors=True)
    reports.mkdir(parents=True)
    command = ["bash", "-c", PRELUDE + suite.command]
    started = time.monotonic()
    if log is None:
        code = subprocess.run(command, env=environment).returncode
    else:
        code = _run_unattended(command, environment, log, max(MIN_TIMEOUT_MINUTES, TIMEOUT_FACTOR * suite.minutes))
    texts = [path.read_text() for path in reports.glob("*.xml")]
    return evaluate(code, texts, bool(re.search(r"\bpytest\b", suite.command)), time.monotonic() - started)


def _run_unattended(command: list[str], environment: dict[str, str], log: Path, minutes: float) -> int:
    # SIGINT lets the tests remove their clusters. `timeout` sends it to its own process group, which Ctrl-C misses.
    limited = ["timeout", "--verbose", "--signal=INT", "--kill-after=5m", f"{minutes}m", *command]
    with log.open("wb") as output:
        process = subprocess.Popen(limited, env=environment, stdin=subprocess.DEVNULL, stdout=output, stderr=output)
    try:
        return process.wait()
    finally:
        process.send_signal(signal.SIGINT)
        process.wait()
