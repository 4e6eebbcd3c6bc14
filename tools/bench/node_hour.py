"""Measures an idle hour of the four node components, using accelerated clocks. Needs root."""

import argparse
import asyncio
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

import uvloop

from component_base.processes import cpu_seconds
from kubeclient.rest import RestClient
from tests.e2e.cluster import NODE_IP
from tests.integration.components import RunningProcess
from tests.integration.ports import free_port
from tools.bench import fast_clock
from tools.bench.applications import PODS
from tools.bench.cluster import proportional_memory
from tools.bench.control_plane import NO_HEARTBEATS, ControlPlane
from tools.bench.kubelets import context_switches, kubelet_flags, shim_flags
from tools.bench.node_environment import NodeEnvironment, load_images, prepared
from tools.bench.probed_pods import ProbeServer, pod_spec, watched
from tools.bench.simulated_nodes import make_namespace

HOUR = 3600.0


@contextmanager
def services(environment: NodeEnvironment, plane: ControlPlane, speed: float) -> Iterator[dict[str, RunningProcess]]:
    kubeconfig = f"--kubeconfig={plane.kubeconfig()}"
    flags = {
        "cri_shim": shim_flags(environment),
        "kubelet": kubelet_flags(environment, plane),
        "kube_proxy": [
            kubeconfig,
            "--hostname-override=ours",
            "--cluster-cidr=10.97.0.0/16",
            f"--metrics-bind-address=127.0.0.1:{free_port()}",
            f"--healthz-bind-address=127.0.0.1:{free_port()}",
        ],
        "cluster_dns": [
            kubeconfig,
            f"--bind-address={NODE_IP}",
            f"--port={free_port()}",
            "--service-address=10.96.0.10",
            f"--metrics-bind-address=127.0.0.1:{free_port()}",
        ],
    }
    with ExitStack() as stack:
        python = (sys.executable, "-P", fast_clock.__file__, str(speed))
        yield {name: stack.enter_context(environment.launch(name, [*python, name, *flags[name]])) for name in flags}


def sample(pid: int) -> tuple[float, float, float]:
    return cpu_seconds(pid), context_switches(pid), proportional_memory(pid)


async def report(pids: dict[str, int], seconds: float) -> None:
    before = {name: sample(pid) for name, pid in pids.items()}
    await asyncio.sleep(seconds)
    print(f"{'':14}{'CPU':>8}{'% of a core':>14}{'wake-ups/s':>12}{'memory':>12}{'after it':>10}")
    for name, pid in pids.items():
        (cpu, woken, memory), (later, woken_after, grown) = before[name], sample(pid)
        share, rate = (later - cpu) / HOUR * 100, (woken_after - woken) / HOUR
        print(f"{name:14}{later - cpu:6.1f} s{share:14.2f}{rate:12.1f}{memory:9.1f} MB{grown:7.1f} MB", flush=True)


async def measure(environment: NodeEnvironment, plane: ControlPlane, args: argparse.Namespace) -> None:
    await load_images(environment)
    async with RestClient(plane.config) as client, ProbeServer().serving() as probes:
        await make_namespace(client, "bench")
        with services(environment, plane, args.speed) as running:
            async with watched(client) as pods:
                names = [f"idle-{number}" for number in range(args.pods)]
                for name in names:
                    await client.create(PODS, {"metadata": {"name": name}, "spec": pod_spec("ours", probes.port, name)})
                await pods.until(lambda: all(pods.ready.get(name) for name in names))
                await asyncio.sleep(20)  # what the start costs is not measured
                await report({name: item.process.pid for name, item in running.items()}, HOUR / args.speed)
                await client.delete(PODS)
                await pods.until(lambda: not pods.ready)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--pods", type=int, default=10)
    parser.add_argument("--speed", type=float, default=12.0, help="12: the hour takes five minutes")
    args = parser.parse_args()
    with prepared() as environment, ControlPlane(environment.directory / "plane", None) as plane:
        plane.start_controllers(NO_HEARTBEATS)
        uvloop.run(measure(environment, plane, args))
