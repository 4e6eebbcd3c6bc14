"""Measures the startup time and memory of fixture clusters, and the startup time of envtest."""

import os
import statistics
import subprocess
import sys
import tempfile
import time
from contextlib import closing
from pathlib import Path

from component_base.processes import child_pids
from skiff.testing.cluster import Cluster
from skiff.testing.fork_server import ForkServer
from tests.integration.simcluster.go_envtest import Environment
from tools.bench import comparison
from tools.bench.cluster import proportional_memory

CLUSTERS = 20


#: Seconds until a request is answered, and the CPU seconds that this has taken.
Start = tuple[float, float]


def main() -> None:
    args = comparison.argument_parser(__doc__, rounds=5).parse_args()
    binaries = Path(subprocess.check_output([sys.executable, "-m", "skiff", "envtest"], text=True).strip())
    titles = ("first cluster ready", "each additional cluster", "envtest", "envtest with upstream's")
    found: list[list[Start]] = [[] for _ in titles]
    first, additional, envtest, upstream = found
    memory: list[float] = []
    for _ in range(args.rounds):  # in rounds, so that a busy moment of the machine meets all of them
        with tempfile.TemporaryDirectory() as name:
            envtest.append(_envtest(Path(name, "ours"), binaries))
            if args.upstream:
                upstream.append(_envtest(Path(name, "upstream"), args.upstream))
            starts, sizes = _ours(Path(name))
        first.append(starts[0])
        additional += starts[1:]
        memory += sizes
    for title, starts in zip(titles, found, strict=True):
        if starts:
            wall, cpu = comparison.medians(starts)
            print(f"{title:28} {wall * 1000:7.0f} ms, {cpu * 1000:5.0f} ms of CPU")
    print(f"{'memory of each (PSS)':28} {statistics.median(memory):7.0f} MB, {CLUSTERS} side by side")


def _ours(directory: Path) -> tuple[list[Start], list[float]]:
    """How long clusters take to start without a running process, and the MB that each cluster uses."""
    starts, clusters, start_time, used = [], [], time.perf_counter(), 0.0
    with closing(ForkServer()) as server:
        for _ in range(CLUSTERS):
            cluster = Cluster(server.connect(), directory)
            clusters.append(cluster)
            assert cluster.get("namespace/default") is not None
            wall, total = time.perf_counter() - start_time, sum(map(_cpu, _descendants(os.getpid())))
            starts.append((wall, total - used))
            start_time, used = time.perf_counter(), total
        sizes = [proportional_memory(pid) for pid in _descendants(os.getpid())[1:]]
        for cluster in clusters:
            cluster.close()
    return starts, sizes


def _envtest(directory: Path, binaries: Path) -> Start:
    """A start as Go's envtest does it, which polls every 0.1 s whether a process is ready."""
    directory.mkdir()
    environment, used, start_time = Environment(binaries, directory), _cpu_of(binaries), time.perf_counter()
    environment.start()
    started = time.perf_counter() - start_time, _cpu_of(binaries) - used
    environment.stop()
    return started


def _descendants(pid: int) -> list[int]:
    return [process for child in child_pids(pid) for process in (child, *_descendants(child))]


def _cpu_of(binaries: Path) -> float:
    """CPU seconds of all processes that were started from this directory, or forked from such ones."""
    lines = Path("/proc").glob("[0-9]*/cmdline")
    return sum(_cpu(int(line.parent.name)) for line in lines if bytes(binaries) in line.read_bytes())


def _cpu(pid: int) -> float:
    """Seconds of all threads, to 1 ns."""
    return sum(int(task.read_text().split()[0]) for task in Path(f"/proc/{pid}/task").glob("*/schedstat")) / 1e9
