"""Measures the control plane of a home cluster that is a year old. Needs root, and helm on PATH.

It has 148 CRDs, 60 Helm releases with ten revisions each, and 25 simulated operators with 300 watches. This checkout,
upstream and the baseline run at the same time, each on an ext4 filesystem of its own. There are no nodes.
`helm list` runs --rounds times, and everything else once.
Memory is the anonymous memory of the datastore, the apiserver, the controller manager and the scheduler.
"""

import asyncio
import os
import shutil
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import AsyncExitStack, ExitStack, suppress
from dataclasses import dataclass, field
from pathlib import Path
from statistics import median

import httpx
import uvloop

from component_base.processes import anonymous_bytes, child_pids
from tests.integration.components import START_SECONDS
from tests.support.waiting import eventually
from tools.bench import comparison, home_cluster_load, home_cluster_objects
from tools.bench.control_plane import ControlPlane
from tools.bench.disk import Disk, mounted
from tools.bench.home_cluster_objects import CRDS, NAMESPACE, OPERATORS, RELEASES

DAY_SECONDS = 86_400
#: Before the sample, and for a controller manager to fill its caches.
SETTLE_SECONDS, CACHE_SECONDS = 45.0, 15.0
MEMORY_INTERVAL_SECONDS = 5.0
CONTROLLER_LEASE = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases/kube-controller-manager"


@dataclass
class Side:
    plane: ControlPlane
    disk: Disk
    #: By the title of a row. It shows their median.
    results: dict[str, list[float]] = field(default_factory=lambda: defaultdict(list))

    def record(self, values: Mapping[str, float]) -> None:
        for title, value in values.items():
            self.results[title].append(value)

    def megabytes(self, *components: str) -> float:
        pids = [self.plane.processes[name].process.pid for name in components]
        return sum(anonymous_bytes(each) for pid in pids for each in (pid, *child_pids(pid))) / 1e6

    def totals(self) -> tuple[float, int, int]:
        """Returns the CPU seconds, the written bytes and the flushes so far."""
        return sum(self.plane.cpu().values()), *self.disk.written()


def start(stack: ExitStack, upstream: Path | None, python: str = sys.executable) -> Side:
    directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="skiff-bench-")))
    disk = stack.enter_context(mounted(directory, size=4 << 30))
    assert disk is not None
    plane = stack.enter_context(ControlPlane(disk.directory, upstream, elects=True, python=python))
    plane.start_controllers()
    plane.start_scheduler()
    return Side(plane, disk)


async def measure_idle(sides: Mapping[str, Side], seconds: float) -> None:
    """Samples all sides at the same time, while only the simulated operators use them."""
    async with AsyncExitStack() as stack:
        loads = {}
        for name, side in sides.items():
            loads[name] = await stack.enter_async_context(home_cluster_load.running(side.plane.config))
        await asyncio.sleep(SETTLE_SECONDS)
        await asyncio.to_thread(os.sync)  # what was written before
        counts_before = {name: counts.copy() for name, counts in loads.items()}
        totals_before, start_time = {name: side.totals() for name, side in sides.items()}, time.monotonic()
        while (elapsed := time.monotonic() - start_time) < seconds:
            for side in sides.values():
                side.record({"Memory, MB": side.megabytes(*side.plane.processes)})
                side.record({"Controller manager's memory, MB": side.megabytes("controller_manager")})
            await asyncio.sleep(min(MEMORY_INTERVAL_SECONDS, seconds - elapsed))
        for name, side in sides.items():
            cpu, written, flushes = (now - then for now, then in zip(side.totals(), totals_before[name], strict=True))
            side.record({"CPU, % of a core": 100 * cpu / elapsed})
            side.record({"Disk writes, GB a day": written / 1e9 * DAY_SECONDS / elapsed})
            side.record({"Disk flushes, thousands a day": flushes / 1000 * DAY_SECONDS / elapsed})
            requests = ", ".join(f"{count} {kind}" for kind, count in (loads[name] - counts_before[name]).items())
            print(f"{name}: {loads[name]['watches']} watches; in {elapsed:.0f} s: {requests}", flush=True)
            for component, running in side.plane.processes.items():
                if running.process.poll() is not None:
                    raise RuntimeError(f"{name}: the {component} has exited:\n{running.text()[-2000:]}")


def measure_helm_list(side: Side) -> None:
    plane = side.plane
    command = "helm", "list", "--all-namespaces", "--short", f"--kubeconfig={plane.kubeconfig()}"

    def server_cpu() -> float:
        return sum(plane.cpu("store", "apiserver").values())

    client_before, server_before = comparison.children_cpu_seconds(), server_cpu()
    listed = subprocess.check_output(command, text=True).split()
    client, server = comparison.children_cpu_seconds() - client_before, server_cpu() - server_before
    if len(listed) != RELEASES:
        raise RuntimeError(f"helm listed {len(listed)} of {RELEASES} releases")
    side.record({"helm list -A: CPU in total, s": client + server, "helm list -A: the server's share, s": server})


def measure_restart(side: Side) -> None:
    """Kills all components, and starts the datastore and the apiserver until they serve all kinds of objects."""
    plane = side.plane
    for running in plane.processes.values():
        running.kill()
    paths = [path for operator in range(OPERATORS) for path in home_cluster_objects.resource_paths(operator)]
    pending = ["/readyz", f"/api/v1/namespaces/{NAMESPACE}/secrets?limit=1", *paths]
    assert len(paths) == CRDS
    with plane.server.http() as client:

        def serves_all() -> bool:
            with suppress(httpx.TransportError):
                while pending and client.get(pending[0]).is_success:
                    del pending[0]
            return not pending

        start_time = time.monotonic()
        plane.start_again("store")
        plane.start_again("apiserver")
        eventually(serves_all, "the apiserver serves again", seconds=START_SECONDS, pause=0.05)
        seconds, cpu = time.monotonic() - start_time, plane.cpu("store", "apiserver")
        client.delete(CONTROLLER_LEASE).raise_for_status()  # or the next controller manager would wait for it
    side.record({"Restart after a kill, s": seconds, "Restart: CPU, s": sum(cpu.values())})
    side.record({"Restart: memory afterwards, MB": side.megabytes("store", "apiserver")})


def measure_controller_start(sides: Sequence[Side]) -> None:
    """Measures a controller manager that lists all objects at its start, and has not seen them arrive."""
    for side in sides:
        side.plane.start_again("controller_manager")
        side.plane.make_namespace("after-restart")  # its ServiceAccount shows that the controllers run
    time.sleep(CACHE_SECONDS)
    for side in sides:
        side.record({"Restarted controller manager, MB": side.megabytes("controller_manager")})


def print_results(sides: Mapping[str, Side]) -> None:
    medians = {name: {title: median(v) for title, v in side.results.items()} for name, side in sides.items()}
    ours = medians.pop("skiff")
    print(f"\n{'':40}{'skiff':>10}" + "".join(f"{name:>10}{'ratio':>8}" for name in medians))
    for title, value in ours.items():
        others = "".join(f"{other[title]:10.2f}{value / other[title]:8.2f}" for other in medians.values())
        print(f"{title:40}{value:10.2f}{others}")
    if "upstream" in medians:
        print("\nFor tools/bench/results.yaml:\n  rows:")
        for title, value in ours.items():
            pair = (f"{float(f'{each:.3g}'):g}" for each in (value, medians["upstream"][title]))
            print(f'    "{title}": [{", ".join(pair)}]')


def main() -> None:
    parser = comparison.argument_parser(__doc__, rounds=5)
    parser.add_argument("--baseline", type=Path, metavar="CHECKOUT", help="another version of skiff, with its .venv")
    parser.add_argument(
        "--seconds",
        type=float,
        default=300,
        help="the length of the sample; a shorter one can miss what runs every five minutes, such as compaction",
    )
    args = parser.parse_args()
    baseline = args.baseline and args.baseline.resolve() / ".venv/bin/python"
    if baseline and not baseline.exists():
        parser.error(f"{baseline} does not exist; run `make setup` in that checkout")
    if os.geteuid() != 0:
        parser.error("counting the writes to a disk needs root")
    if not shutil.which("helm"):
        parser.error("helm is not on PATH")
    with ExitStack() as stack:
        sides = {"skiff": start(stack, None)}
        if args.upstream:
            sides["upstream"] = start(stack, args.upstream.resolve())
        if baseline:
            sides["baseline"] = start(stack, None, str(baseline))
        print("creating the CRDs and releases", flush=True)
        with ThreadPoolExecutor() as pool:
            list(pool.map(home_cluster_objects.create, (side.plane for side in sides.values())))
        print("starting the operators", flush=True)
        uvloop.run(measure_idle(sides, args.seconds))
        for _ in range(args.rounds):
            for side in sides.values():
                measure_helm_list(side)
        for side in sides.values():
            measure_restart(side)
        measure_controller_start(list(sides.values()))
        print_results(sides)
