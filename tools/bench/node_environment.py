"""The network namespace, containerd and cgroup that the node benchmarks run in."""

import contextlib
import ctypes
import json
import os
import shutil
import signal
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from pyroute2 import netns

from component_base import mount_table
from component_base.http2.channel import Http2Channel
from component_base.mounting import mount, unmount
from cri_shim.containerd_client import ContainerdClient
from cri_shim.containerd_config import containerd_config
from cri_shim.images.image_store import ImageStore
from cri_shim.settings import NAMESPACE
from kubelet.containers.cgroups import CgroupManager
from kubelet.containers.resources import PodCgroup
from skiff.node.config.component_processes import cni_directory
from tests.e2e.cluster import Cluster
from tests.integration.components import RunningProcess, launch

#: The containerd namespace of our shim; containerd's own CRI plugin uses another one, so neither sees the other's pods.
OURS = "skiff"
START_SECONDS = 30.0
#: The node's CPU shares, and the nice value of the benchmark itself with its apiserver: other work on the machine then
#: hardly disturbs what is measured.
SHARES, NICE = 40 * 1024, -15
#: The kernel weighs sessions before processes.
SESSION = Path("/proc/self/autogroup")
CLONE_NEWNS, MS_REC, MS_SLAVE = 0x20000, 0x4000, 0x80000
#: Upstream's kubelet changes these settings of the host.
KERNEL_SETTINGS = ("vm/overcommit_memory", "vm/panic_on_oom", "kernel/panic", "kernel/panic_on_oops")


@dataclass(frozen=True, slots=True)
class NodeEnvironment:
    directory: Path

    @property
    def cgroup(self) -> str:
        """The path below the root; also the name of the network namespace. Each run has its own."""
        return self.directory.name

    @property
    def containerd(self) -> str:
        return f"unix://{self.directory / 'containerd.sock'}"

    @property
    def networks(self) -> Path:
        return self.directory / "cni"

    def launch(self, name: str, argv: list[str]) -> RunningProcess:
        """Starts a process in the cgroup. The processes that it starts are there, too."""
        running = launch(name, argv, self.directory / "log")
        # Where the kernel counts CPU time.
        (_hierarchy(self.cgroup) / "services" / "cgroup.procs").write_text(str(running.process.pid))
        return running

    def cpu(self) -> float:
        """Seconds that everything on the node has computed: kubelets, containerd, runc, CNI plugins, containers."""
        return CgroupManager().cpu_seconds(self.cgroup) or 0.0


@contextmanager
def prepared() -> Iterator[NodeEnvironment]:
    """Needs root. The calling process stays in the network namespace, and in a mount namespace of its own."""
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # a run that is ended cleans up, too
    directory = Path(tempfile.mkdtemp(prefix="skb-", dir="/var/lib"))
    environment = NodeEnvironment(directory)
    network = Cluster(directory, "bench")
    network.create()
    netns.setns(network.namespace)
    _leave_foreign_cgroups()
    CgroupManager().ensure(environment.cgroup, PodCgroup(shares=SHARES))
    for group in ("services", "ours", "upstream"):
        CgroupManager().ensure(f"{environment.cgroup}/{group}", PodCgroup(shares=1024))
    try:
        with (
            _restored_sysctls(),
            _raised_priority(),
            environment.launch("containerd", _containerd(environment)) as running,
        ):
            deadline = time.monotonic() + START_SECONDS
            while not (directory / "containerd.sock").exists():
                if running.process.poll() is not None or time.monotonic() > deadline:
                    raise RuntimeError(f"{running.name} does not start:\n{running.text()[-2000:]}")
                time.sleep(0.05)
            yield environment
    finally:
        _kill_processes(environment.cgroup)
        for point in reversed(mount_table.mount_points_under(str(directory), mount_table.read())):
            unmount(point)
        shutil.rmtree(directory, ignore_errors=True)
        CgroupManager().remove(environment.cgroup)
        network.close()


async def load_images(environment: NodeEnvironment) -> None:
    """The pause image, which is also the benchmark's container: it waits, and ends on SIGTERM."""
    for namespace in (NAMESPACE, OURS):
        channel = Http2Channel(environment.containerd)
        try:
            await ImageStore(ContainerdClient(channel, namespace), None).load_pause()
        finally:
            await channel.close()


def _containerd(environment: NodeEnvironment) -> list[str]:
    directory = environment.directory
    environment.networks.mkdir()
    addresses = {
        "type": "host-local",
        "dataDir": str(directory / "addresses"),
        "ranges": [[{"subnet": "10.97.0.0/16"}]],
        "routes": [{"dst": "0.0.0.0/0"}],
    }
    bridge = {"type": "bridge", "bridge": "cbr0", "isGateway": True, "hairpinMode": True, "ipam": addresses}
    network = {"cniVersion": "1.0.0", "name": "bench", "plugins": [bridge]}
    (environment.networks / "10-bench.conflist").write_text(json.dumps(network))
    text = containerd_config(
        str(directory / "root"),
        str(directory / "run"),
        str(directory / "containerd.sock"),
        cri_plugin=True,
        cni_bin_dir=str(cni_directory()),
        cni_conf_dir=str(environment.networks),
    )
    (directory / "containerd.toml").write_text(text)
    return ["containerd", "--config", str(directory / "containerd.toml")]


def _leave_foreign_cgroups() -> None:
    """Upstream's kubelet does not start unless its cgroup is in every hierarchy that is mounted anywhere, also in those
    that tests have mounted for machines in containers.
    """
    if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNS) != 0:
        raise OSError(ctypes.get_errno(), "cannot make a mount namespace")
    # What others mount or unmount meanwhile is seen here, but not the other way round.
    mount("none", "/", "none", MS_REC | MS_SLAVE)
    for line in Path("/proc/self/mounts").read_text().splitlines():
        _, point, kind, *_ = line.split()
        if kind == "cgroup" and not point.startswith("/sys/fs/cgroup/"):
            unmount(point)


def _hierarchy(cgroup: str) -> Path:
    tree = CgroupManager()
    return tree.mount / ("" if tree.version == 2 else "cpuacct") / cgroup


def _kill_processes(cgroup: str) -> None:
    """Containers outlive containerd, so an interrupted run would leave them."""
    deadline = time.monotonic() + START_SECONDS
    while time.monotonic() < deadline:
        pids = {int(pid) for file in _hierarchy(cgroup).rglob("cgroup.procs") for pid in file.read_text().split()}
        if not pids:
            return
        for pid in pids:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        time.sleep(0.1)


@contextmanager
def _raised_priority() -> Iterator[None]:
    """Changes the benchmark's priority for a while. Where root may not do that, as in some containers, it stays."""
    before, own = SESSION.read_text().split()[-1] if SESSION.exists() else "", os.getpriority(os.PRIO_PROCESS, 0)

    def prefer(nice: int, session: str) -> None:
        with contextlib.suppress(OSError):
            os.setpriority(os.PRIO_PROCESS, 0, nice)
            if before:
                SESSION.write_text(session)

    prefer(NICE, str(NICE))
    try:
        yield
    finally:
        prefer(own, before)


@contextmanager
def _restored_sysctls() -> Iterator[None]:
    files = [Path("/proc/sys", name) for name in KERNEL_SETTINGS]
    before = {file: file.read_text() for file in files}
    try:
        yield
    finally:
        for file, value in before.items():
            if file.read_text() != value:
                file.write_text(value)
