"""Compares this checkout with another one: `python -m tools.bench regression --baseline DIRECTORY`.

The baseline needs its own `.venv`. The sides alternate, and each row has their medians and the ratio of this checkout
to the baseline.

- creates: the cases of `tools.bench.creates`, with the CPU time of the whole control plane.
- fixture: from the start of the test fixture's process until its first cluster is ready, and the next cluster.
  Here both sides start at once, since other load varies by more than they differ.
- help: the CPU time of `skiff --help`, and of completing a command's name.
- idle (as root): all components of `skiff up` in a network namespace, before and after a request for the dashboard.
- install (as root): from a new clone of each side's last commit and empty caches to the first Ready pod, without apt.
  The CPU time includes the node's components.
- node (as root): an idle node with scheduled backups and, if it has them, notifications. It includes the supervisor
  and short-lived processes, sampled over one interval of the health checks.
"""

import argparse
import os
import re
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from statistics import fmean, median
from typing import TypeVar

import uvloop

from component_base.durability import write_private
from component_base.processes import child_pids, cpu_seconds, read_text_or_empty
from contracts.problems import INTERVAL_SECONDS
from tests.e2e.cluster import NODE_IP, Cluster, eventually
from tests.support.alert_receivers import run_receivers
from tests.support.backup_commands import subcommand
from tools.bench import comparison, creates
from tools.bench.control_plane import ControlPlane, started

Side = TypeVar("Side")

IDLE_SECONDS = 20.0
#: Prints how long the first two tests of a pytest run wait for their clusters, and the fork server's CPU time.
FIXTURE_TESTS = """
import os, time
import pytest
from component_base.processes import child_pids, cpu_seconds

@pytest.mark.parametrize("number", [1, 2])
def test_start(request, number):
    start = time.monotonic()
    request.getfixturevalue("cluster")
    print("milliseconds:", 1000 * (time.monotonic() - start))
    if number == 1:
        print("milliseconds:", 1000 * sum(map(cpu_seconds, child_pids(os.getpid()))))
"""


def compare(
    titles: Sequence[str], sides: Sequence[Side], measure: Callable[[Side], Sequence[float]], rounds: int
) -> None:
    """Prints a row for each value that `measure` returns. The first side is the baseline."""
    results: list[list[Sequence[float]]] = [[], []]
    for number in range(rounds):
        for index in (1, 0) if number % 2 else (0, 1):
            results[index].append(measure(sides[index]))
    print_medians(titles, results)


def print_medians(titles: Sequence[str], results: Sequence[Sequence[Sequence[float]]]) -> None:
    """`results` is indexed by side, round and title."""
    for title, old, new in zip(titles, comparison.medians(results[0]), comparison.medians(results[1]), strict=True):
        print(f"{title:52}{old:10.2f}{new:10.2f}{new / old:8.2f}", flush=True)


def compare_creates(pythons: Sequence[Path], rounds: int, names: Sequence[str]) -> None:
    def measure(case: creates.Case, plane: ControlPlane) -> tuple[float, float]:
        return uvloop.run(creates.run_round([plane], case, tuple(plane.processes)))

    with ExitStack() as stack:
        planes = [stack.enter_context(started(None, elects=True, python=str(python))) for python in pythons]
        for plane in planes:
            plane.start_scheduler()
        time.sleep(5.0)  # components still load modules
        for name in names:
            case = creates.CASES[name]
            titles = f"{name}, concurrency {case[0]}: creates/s", "  CPU ms per create"
            compare(titles, planes, partial(measure, case), rounds)


def compare_fixture(pythons: Sequence[Path], rounds: int) -> None:
    with tempfile.TemporaryDirectory() as directory, ThreadPoolExecutor() as pool:
        Path(directory, "test_start.py").write_text(FIXTURE_TESTS)
        env = os.environ | {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "XDG_CACHE_HOME": directory}

        def measure(python: Path) -> list[float]:
            argv = [str(python), "-m", "pytest", "-s", "-p", "skiff.testing.plugin", "-p", "no:cacheprovider"]
            output = subprocess.check_output(argv, cwd=directory, env=env, text=True)
            return [float(value) for value in re.findall(r"milliseconds: (\S+)", output)]

        list(pool.map(measure, pythons))
        cache = Path(directory, "skiff-testing")  # background processes write it; file names are 16 hex digits
        eventually(lambda: len(list(cache.glob("[0-9a-f]" * 16))) == len(pythons), "both import caches are written")
        titles = "fixture: first cluster, ms", "  CPU ms", "fixture: next cluster, ms"
        pairs = [list(pool.map(measure, pythons)) for _ in range(3 * rounds)]
        print_medians(titles, list(zip(*pairs, strict=True)))


def compare_help(pythons: Sequence[Path], rounds: int) -> None:
    completion = {"_SKIFF_COMPLETE": "bash_complete", "COMP_WORDS": "skiff ", "COMP_CWORD": "1"}

    def measure(python: Path) -> list[float]:
        seconds = []
        for variables in ({}, completion):
            before = comparison.children_cpu_seconds()
            subprocess.check_output([python.with_name("skiff"), "--help"], env=os.environ | variables)
            seconds.append(comparison.children_cpu_seconds() - before)
        return seconds

    compare(("skiff --help: CPU s", "completion of a command: CPU s"), pythons, measure, rounds)


def measure_idle(python: Path) -> list[float]:
    """Returns MB of PSS and RSS, the percentage of a core, and both sizes again after a request for the dashboard."""
    with ExitStack() as stack:
        directory = Path(tempfile.mkdtemp(prefix="skiff-", dir="/var/lib"))
        directory.chmod(0o711)
        cluster = Cluster(directory / "s", "bench")
        stack.callback(cluster.remove)
        cluster.create()
        flags = f"--state-dir={cluster.directory}", f"--node-ip={NODE_IP}", "--no-kubeconfig"
        cgroup = cluster.cgroup_flag
        cluster.run(python.with_name("skiff"), "up", *flags, cgroup, cwd=directory)
        time.sleep(IDLE_SECONDS)
        pids = list(cluster.pids().values())
        cpu_before = sum(map(cpu_seconds, pids))
        time.sleep(IDLE_SECONDS)
        cpu_percent = 100 * (sum(map(cpu_seconds, pids)) - cpu_before) / IDLE_SECONDS
        fresh = memory(pids)
        cluster.run("curl", "--fail", "--insecure", "--noproxy", "*", f"https://{NODE_IP}:6443/ui/")
        return [*fresh, cpu_percent, *memory(pids)]


def memory(pids: Sequence[int]) -> list[float]:
    """Returns the total PSS and RSS in MB. PSS falls if unrelated processes map the same libraries."""
    text = "".join(Path(f"/proc/{pid}/smaps_rollup").read_text() for pid in pids)
    return total_megabytes(text, "Pss", "Rss")


def total_megabytes(text: str, *fields: str) -> list[float]:
    return [sum(map(int, re.findall(rf"^{field}:\s+(\d+)", text, re.MULTILINE))) / 1000 for field in fields]


def compare_idle(pythons: Sequence[Path], rounds: int) -> None:
    if os.geteuid() != 0:
        sys.exit("idle was not measured: a whole cluster needs root")
    titles = "idle: PSS, MB", "idle: RSS, MB", "idle: % of a core", "with dashboard: PSS, MB", "with dashboard: RSS, MB"
    compare(titles, pythons, measure_idle, max(1, rounds // 3))


def measure_node(python: Path) -> list[float]:
    """Returns the median, mean and peak of PSS and of its anonymous part in MB, and the percentage of a core."""
    with Cluster.temporary("bench") as cluster, cluster.entered(), run_receivers() as inbox:
        directory = cluster.directory.parent

        def skiff(*arguments: str) -> str:
            state = f"--state-dir={cluster.directory}"
            return cluster.run(python.with_name("skiff"), *arguments, state, cwd=directory, timeout=400).stdout

        skiff("up", f"--node-ip={NODE_IP}", "--no-kubeconfig", cluster.cgroup_flag)
        write_private(directory / "password", b"only for this benchmark")
        skiff(
            "backup",
            *subcommand(cluster.run(python.with_name("skiff"), "backup", "--help").stdout, "schedule", "set"),
            f"--repository={directory}/repository",
            f"--password-file={directory}/password",
            "--every=24h",
        )
        if "alerts" in cluster.run(python.with_name("skiff"), "--help").stdout:
            skiff("alerts", "set", inbox.mail_url, f"--heartbeat-url=http://{inbox.web_address}/")
        time.sleep(0.75 * INTERVAL_SECONDS)  # the first round is over by then
        supervisor = int((cluster.directory / "run/supervisor.pid").read_text())
        samples = []
        start, ticks = time.monotonic(), tree_ticks(supervisor)
        while time.monotonic() < start + INTERVAL_SECONDS:
            text = "".join(read_text_or_empty(Path(f"/proc/{pid}/smaps_rollup")) for pid in process_tree(supervisor))
            samples.append(total_megabytes(text, "Pss", "Pss_Anon"))
            time.sleep(0.25 - time.monotonic() % 0.25)
        cpu_percent = 100 * (tree_ticks(supervisor) - ticks) / os.sysconf("SC_CLK_TCK") / INTERVAL_SECONDS
        return [*(f(series) for series in zip(*samples, strict=True) for f in (median, fmean, max)), cpu_percent]


def process_tree(pid: int) -> list[int]:
    return [pid, *(descendant for child in child_pids(pid) for descendant in process_tree(child))]


def tree_ticks(root: int) -> int:
    """Returns the CPU time of a process tree, including that of its exited children; see proc_pid_stat(5)."""
    lines = [read_text_or_empty(Path(f"/proc/{pid}/stat")) for pid in process_tree(root)]
    return sum(int(ticks) for line in lines for ticks in line.rpartition(")")[2].split()[11:15])


def compare_node(pythons: Sequence[Path], rounds: int) -> None:
    if os.geteuid() != 0:
        sys.exit("node was not measured: a whole cluster needs root")
    titles = [f"node: {value} {size}, MB" for size in ("PSS", "anonymous") for value in ("median", "mean", "peak")]
    compare([*titles, "node: % of a core"], pythons, measure_node, max(1, rounds // 3))


def measure_install(python: Path) -> list[float]:
    """Runs the steps of `make up` but apt. Returns the wall and CPU seconds to the first pod, and those for `.venv`."""
    with Cluster.temporary("bench") as cluster:
        directory = cluster.directory.parent
        clone, commands = directory / "clone", directory / "bin"
        subprocess.run(["git", "clone", "--quiet", "-c", "advice.detachedHead=0", python.parents[2], clone], check=True)
        caches = {name: str(directory / "cache") for name in ("XDG_CACHE_HOME", "PIP_CACHE_DIR", "UV_CACHE_DIR")}
        cluster.environment |= caches
        os.sync()  # the other side's files are not written at this side's expense
        start, cpu_before = time.monotonic(), comparison.children_cpu_seconds()

        def elapsed() -> list[float]:
            return [time.monotonic() - start, comparison.children_cpu_seconds() - cpu_before]

        # This runs outside of the test host, which cannot reach a package index.
        environment = os.environ | caches | {"PATH": f"{commands}:{os.environ['PATH']}"}
        subprocess.check_output(["make", "link", f"BINDIR={commands}"], cwd=clone, env=environment)
        for_venv = elapsed()
        skiff, skiffctl = clone / ".venv/bin/skiff", clone / ".venv/bin/skiffctl"
        flags = f"--state-dir={cluster.directory}", f"--node-ip={NODE_IP}", "--no-kubeconfig", cluster.cgroup_flag
        cluster.run(skiff, "up", *flags, cwd=clone, timeout=400)
        cluster.run(skiffctl, "apply", "--filename=deploy/samples/hello.yaml", cwd=clone)
        cluster.run(skiffctl, "wait", "deployment/hello", "--for=jsonpath={.status.readyReplicas}", "--timeout=100s")
        wall, cpu = elapsed()
        supervisor = int((cluster.directory / "run/supervisor.pid").read_text())
        return [wall, cpu + tree_ticks(supervisor) / os.sysconf("SC_CLK_TCK"), *for_venv]


def compare_install(pythons: Sequence[Path], rounds: int) -> None:
    if os.geteuid() != 0:
        sys.exit("install was not measured: a whole cluster needs root")
    titles = "from a clone to the first pod: s", "  CPU s", "  of these, building .venv: s", "    CPU s"
    compare(titles, pythons, measure_install, max(1, rounds // 2))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--baseline", type=Path, required=True, metavar="DIRECTORY", help="the other checkout")
    parser.add_argument("--only", choices=("creates", "fixture", "help", "idle", "install", "node"))
    parser.add_argument("--cases", nargs="+", choices=creates.CASES, default=list(creates.CASES), help="of creates")
    parser.add_argument(
        "--rounds", type=int, default=5, help="of creates; fixture: 3 times as many, install: half, idle: a third"
    )
    args = parser.parse_args()
    baseline = args.baseline.resolve() / ".venv/bin/python"
    if not baseline.exists():
        parser.error(f"{baseline} does not exist; run `make setup` in that checkout")
    print(f"{'':52}{'baseline':>10}{'this':>10}{'ratio':>8}", flush=True)
    parts: dict[str, Callable[[Sequence[Path], int], None]] = {
        "creates": partial(compare_creates, names=args.cases),
        "fixture": compare_fixture,
        "help": compare_help,
        "idle": compare_idle,
        "install": compare_install,
        "node": compare_node,
    }
    for name in [args.only] if args.only else parts:
        parts[name]([baseline, Path(sys.executable)], args.rounds)
