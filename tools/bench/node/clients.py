"""Measures API clients: lists by client-go, and command-line tools."""

import os
import statistics
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from tools.bench.applications import PODS, pod
from tools.bench.control_plane import ControlPlane
from tools.bench.node.table import Run, compare

LISTED_PODS, LISTS_PER_RUN = 500, 21
PRINTED_PODS, COMMANDS_PER_RUN = 10, 5


def _start(stack: ExitStack, upstream: Path | None, pods: int) -> ControlPlane:
    directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="skiff-bench-")))
    plane = stack.enter_context(ControlPlane(directory, upstream))
    plane.make_namespace("bench")
    with plane.server.http() as client:
        for number in range(pods):
            client.post(PODS, json=pod(f"pod-{number}")).raise_for_status()
    return plane


def _children_cpu() -> float:
    times = os.times()
    return times.children_user + times.children_system


def measure_lists(program: Path, upstream: Path | None, rounds: int) -> None:
    def run(plane: ControlPlane) -> dict[str, float]:
        cpu_before = _children_cpu() + plane.cpu()["apiserver"]
        fields = subprocess.check_output([program, plane.kubeconfig(), str(LISTS_PER_RUN)], text=True).split()
        cpu = _children_cpu() + plane.cpu()["apiserver"] - cpu_before
        assert set(fields[::2]) == {str(LISTED_PODS)}
        return {"wall": statistics.median(map(float, fields[1::2])), "CPU": cpu / LISTS_PER_RUN}

    with ExitStack() as stack:
        sides: dict[str, Run] = {"skiff": partial(run, _start(stack, None, LISTED_PODS))}
        if upstream:
            sides["upstream"] = partial(run, _start(stack, upstream.resolve(), LISTED_PODS))
        compare(f"client-go lists {LISTED_PODS} unchanged pods", sides, rounds)


def measure_commands(kubectl: str, baseline: str | None, rounds: int) -> None:
    programs = {"skiff": str(Path(sys.executable).with_name("skiffctl")), "kubectl": kubectl, "baseline": baseline}
    with ExitStack() as stack:
        kubeconfig = _start(stack, None, PRINTED_PODS).kubeconfig()
        # All get warm caches: Python's bytecode, and kubectl's discovery.
        home = stack.enter_context(tempfile.TemporaryDirectory(prefix="skiff-bench-"))
        environment = {
            "KUBECONFIG": str(kubeconfig),
            "HOME": home,
            "PYTHONPYCACHEPREFIX": home,
            "PATH": os.environ["PATH"],
        }

        def run(program: str) -> dict[str, float]:
            cpu_before = _children_cpu()
            durations = []
            for _ in range(COMMANDS_PER_RUN):
                start = time.monotonic()
                output = subprocess.check_output([program, "get", "pods", "-n", "bench"], env=environment)
                durations.append(time.monotonic() - start)
                assert output.count(b"pod-") == PRINTED_PODS
            return {"wall": statistics.median(durations), "CPU": (_children_cpu() - cpu_before) / COMMANDS_PER_RUN}

        for program in filter(None, programs.values()):
            subprocess.run([program, "get", "pods"], env=environment, capture_output=True, check=True)
        compare("get pods", {name: partial(run, program) for name, program in programs.items() if program}, rounds)
