"""Measures creates and gets on 1 and 8 simulated cores. Needs root.

A simulated core is a CPU quota of 10 %. Each skiff process is limited to one, since it is single-threaded.
"""

import os
import tempfile
import time
from functools import partial
from pathlib import Path

import uvloop

from component_base.processes import child_pids
from kubelet.containers.cgroups import CgroupManager
from kubelet.containers.resources import CFS_PERIOD, MAX_SHARES, PodCgroup
from tests.support.waiting import eventually
from tools.bench import comparison, lean_http
from tools.bench.applications import MAPS
from tools.bench.control_plane import ControlPlane

GROUP = "/skiff-bench-cores"
#: So many that each process always has something to do, although it rests for nine tenths of the time.
CONNECTIONS = 256
#: Creates for each core; there are four times as many gets.
COUNT = 1000


def limit_cpu(plane: ControlPlane, cores: int, part: float) -> None:
    """Limits the control plane to `cores` simulated cores, each the fraction `part` of a real one."""
    tree = CgroupManager()
    quota = int(CFS_PERIOD * part)
    upstream = plane.upstream is not None
    pids = [pid for item in plane.processes.values() for pid in (item.process.pid, *child_pids(item.process.pid))]
    plane.afterwards.callback(tree.remove, GROUP)
    tree.ensure(GROUP, PodCgroup(MAX_SHARES, quota * cores))
    for number, pid in enumerate(pids):
        alone = f"{GROUP}/{0 if upstream else number}"
        tree.ensure(alone, PodCgroup(MAX_SHARES, quota * (cores if upstream else 1)))
        (tree.mount / ("cpu" if tree.version == 1 else "") / alone[1:] / "cgroup.procs").write_text(str(pid))


def measure(cores: int, upstream: Path | None) -> list[float]:
    """Creates and gets in a second."""
    os.environ["GOMAXPROCS"] = str(cores)
    workers = max(1, cores - 1)
    flags = [] if upstream else [f"--workers={workers}"]
    with (
        tempfile.TemporaryDirectory(prefix="skiff-bench-") as directory,
        ControlPlane(Path(directory), upstream, *flags) as plane,
    ):
        plane.make_namespace("bench")
        eventually(lambda: upstream or plane.server.text().count("serving https://") == workers)
        time.sleep(5.0)  # components load what they need after that, too; with a tenth of a core it would take minutes
        limit_cpu(plane, cores, 0.1)
        body = {"data": {"key": "x" * 200}}
        return [
            uvloop.run(lean_http.rate(plane.config, CONNECTIONS, count, request))
            for count, request in (
                (cores * COUNT, lambda c, n: c.prepared("POST", MAPS, {"metadata": {"name": f"m{n}"}, **body})),
                (cores * COUNT * 4, lambda c, n: c.prepared("GET", f"{MAPS}/m{n % COUNT}")),
            )
        ]


def main() -> None:
    args = comparison.argument_parser(__doc__, rounds=1).parse_args()
    for cores in (1, 8):
        sides = [comparison.medians(side) for side in comparison.run_rounds(args, partial(measure, cores))]
        for name, which in (("creates", 0), ("gets", 1)):
            rates = "".join(f"{side[which]:10.0f}/s" for side in sides)
            print(f"{cores} cores, {name:8}{rates}{comparison.ratios(sides, which)}", flush=True)
