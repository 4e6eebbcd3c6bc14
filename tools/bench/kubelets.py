"""The two node agents that `bench kubelet` compares: our kubelet with its CRI shim, and upstream's kubelet."""

import json
import re
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from skiff.node.config.component_processes import cni_directory
from tests.e2e.cluster import NODE_IP
from tests.integration.components import RunningProcess
from tests.integration.ports import free_port
from tools.bench.control_plane import ControlPlane
from tools.bench.node_environment import OURS, NodeEnvironment


@dataclass(frozen=True, slots=True)
class Agents:
    """The running processes of one side."""

    processes: tuple[RunningProcess, ...]

    def total(self, measure: Callable[[int], float]) -> float:
        """The sum of what `measure` finds out about each process id."""
        return sum(measure(running.process.pid) for running in self.processes)

    def log_tails(self) -> str:
        return "\n".join(f"{running.name}: {running.text()[-1500:]}" for running in self.processes)


def context_switches(pid: int) -> float:
    """How often the threads of a process were given a core."""
    total = 0
    for status in Path(f"/proc/{pid}/task").glob("*/status"):
        with suppress(OSError):  # the thread may have just ended
            total += sum(int(each) for each in re.findall(r"ctxt_switches:\s+(\d+)", status.read_text()))
    return total


def shim_flags(environment: NodeEnvironment) -> list[str]:
    directory = environment.directory / "ours"
    return [
        f"--listen=unix://{directory / 'cri.sock'}",
        f"--containerd={environment.containerd}",
        f"--containerd-namespace={OURS}",
        f"--root={directory / 'shim'}",
        f"--state={directory / 'run'}",
        f"--cni-conf-dir={environment.networks}",
        f"--cni-bin-dir={cni_directory()}",
    ]


def kubelet_flags(environment: NodeEnvironment, plane: ControlPlane) -> list[str]:
    directory = environment.directory / "ours"
    return [
        *_common(plane, directory, "ours"),
        f"--container-runtime-endpoint=unix://{directory / 'cri.sock'}",
        "--address=127.0.0.1",
        f"--port={free_port()}",
        "--healthz-port=0",
        f"--pod-log-dir={directory / 'logs'}",
        f"--cgroup-root={environment.cgroup}/ours",
        "--cluster-dns=10.96.0.10",
    ]


@contextmanager
def ours(environment: NodeEnvironment, plane: ControlPlane) -> Iterator[Agents]:
    flags = {"cri_shim": shim_flags(environment), "kubelet": kubelet_flags(environment, plane)}
    with ExitStack() as stack:
        started = [environment.launch(name, [sys.executable, "-m", name, *args]) for name, args in flags.items()]
        yield Agents(tuple(map(stack.enter_context, started)))


@contextmanager
def upstream(environment: NodeEnvironment, plane: ControlPlane, program: Path) -> Iterator[Agents]:
    directory = environment.directory / "upstream"
    directory.mkdir(exist_ok=True)
    configuration = {
        "apiVersion": "kubelet.config.k8s.io/v1beta1",
        "kind": "KubeletConfiguration",
        "containerRuntimeEndpoint": environment.containerd,
        "cgroupDriver": "cgroupfs",
        "cgroupRoot": f"/{environment.cgroup}/upstream",
        "failCgroupV1": False,
        "failSwapOn": False,
        "address": "127.0.0.1",
        "port": free_port(),
        "healthzPort": 0,
        "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}},
        "authorization": {"mode": "AlwaysAllow"},
        "podLogsDir": str(directory / "logs"),
        "volumePluginDir": str(directory / "plugins"),
        "makeIPTablesUtilChains": False,
        "clusterDNS": ["10.96.0.10"],
        "clusterDomain": "cluster.local",
        "kubeAPIQPS": 5000,
        "kubeAPIBurst": 5000,
        "eventRecordQPS": 0,
    }
    (directory / "config.json").write_text(json.dumps(configuration))
    argv = [str(program), f"--config={directory / 'config.json'}", *_common(plane, directory, "upstream")]
    with environment.launch("upstream-kubelet", argv) as running:
        yield Agents((running,))


def _common(plane: ControlPlane, directory: Path, node: str) -> tuple[str, ...]:
    return (
        f"--kubeconfig={plane.kubeconfig(f'system:node:{node}', ('system:nodes',))}",
        f"--hostname-override={node}",
        f"--node-ip={NODE_IP}",
        f"--root-dir={directory / 'kubelet'}",
        f"--cert-dir={directory / 'kubelet' / 'pki'}",
    )
