"""Hosts that are network namespaces on one bridge, each with a name and a state directory of its own.

cp-1, worker-1, … ── eth0 ── bridge0 ── skiff-lab ── this machine, if it is connected

They share this machine's binaries, files and processes, so `skiff` runs on them as it is.
"""

import contextlib
import os
import shlex
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from component_base.processes import child_pids, start_ticks
from kube_proxy.entry import http_proxy_pid
from skiff.node.config.settings import Layout
from skiff.node.phases.containers import containerd_shim_pids
from skiff.node.supervisor import launch, status

SKIFF = Path(sys.executable).with_name("skiff")
#: Gives a process, and all that it starts, a host name of its own.
SET_HOSTNAME_SCRIPT = 'echo "$0" > /proc/sys/kernel/hostname && exec "$@"'
#: This machine's end of the veth pair, and the last octet of its address.
VETH_NAME, GATEWAY_OCTET = "skiff-lab", 254
STOP_TIMEOUT = 30.0
#: `skiff up` itself gives up earlier, if the machine is not very busy.
COMMAND_TIMEOUT = 400.0


def ip(args: str, check: bool = True) -> None:
    subprocess.run(["ip", *args.split()], check=check, capture_output=True)


@dataclass(frozen=True)
class Lan:
    """A lab's network. `name` is the prefix of its namespaces; `net` is the first three octets of its addresses."""

    name: str
    net: str

    @property
    def namespace(self) -> str:
        return f"{self.name}-lan"


@dataclass(frozen=True)
class Host:
    """A host in its own network namespace. `number` is the last octet of its address."""

    name: str
    number: int
    directory: Path
    lan: Lan

    @property
    def namespace(self) -> str:
        return f"{self.lan.name}-{self.name}"

    @property
    def address(self) -> str:
        return f"{self.lan.net}.{self.number}"

    @property
    def kubeconfigs(self) -> Path:
        return self.directory / "kubeconfig"

    @property
    def user_kubeconfig(self) -> Path:
        return self.directory.with_name(f"{self.name}.kubeconfig")

    def command(self, *args: str | Path) -> list[str]:
        """Returns a command line that execs `args` on this host."""
        records = f"SKIFF_HOST_RECORD_DIR={self.directory.parent / 'host-records'}"
        variables = [f"SKIFF_STATE_DIR={self.directory}", records]
        if args[0] == SKIFF:  # `skiff join` must not change the kubeconfig of this machine's user
            variables.append(f"KUBECONFIG={self.user_kubeconfig}")
        prefix = ["env", *variables, "nsenter", f"--net=/run/netns/{self.namespace}"]
        return [*prefix, "unshare", "--uts", "sh", "-c", SET_HOSTNAME_SCRIPT, self.name, *map(str, args)]

    def run(self, *args: str | Path) -> str:
        return subprocess.run(self.command(*args), check=True, capture_output=True, text=True, timeout=60).stdout

    def skiff(self, *args: str, check: bool = True) -> subprocess.CompletedProcess[str]:
        command = self.command(SKIFF, *args)
        result = subprocess.run(command, capture_output=True, text=True, timeout=COMMAND_TIMEOUT, check=False)
        assert result.returncode == 0 or not check, (
            f"{shlex.join(command)}\n{result.stdout}\n{result.stderr}\n{self.logs()}"
        )
        return result

    def change_address(self, number: int) -> "Host":
        """Gives the host another address on the same network; returns the host as it is then."""
        namespace = self.namespace
        ip(f"-n {namespace} address delete {self.address}/24 dev eth0")
        ip(f"-n {namespace} address add {self.lan.net}.{number}/24 dev eth0")
        ip(f"-n {namespace} route replace default dev eth0")
        return replace(self, number=number)

    def start(self, name: str, *args: str | Path) -> None:
        """Starts a detached background process. `name` is used for its log and pid files."""
        self.directory.mkdir(parents=True, exist_ok=True)
        with (self.directory / f"{name}.log").open("ab") as log:
            pid = subprocess.Popen(
                self.command(*args), stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True
            ).pid
        (self.directory / f"{name}.pid").write_text(f"{pid} {start_ticks(pid)}")

    def stop(self, name: str, signum: signal.Signals = signal.SIGTERM) -> None:
        """Stops a process that `start` has started, and waits for it to exit."""
        try:
            pid, started = (self.directory / f"{name}.pid").read_text().split()
        except (FileNotFoundError, ValueError):
            return
        deadline = time.monotonic() + STOP_TIMEOUT
        while start_ticks(int(pid)) == started:
            with contextlib.suppress(ProcessLookupError):
                os.kill(int(pid), signum if time.monotonic() < deadline else signal.SIGKILL)
            time.sleep(0.1)

    def lose_power(self) -> None:
        for pid_file in self.directory.glob("*.pid"):
            self.stop(pid_file.stem, signal.SIGKILL)
        cut_power(self.directory)

    def pids(self) -> dict[str, int]:
        """The process ids of the components, by name."""
        return {process.name: process.pid for process in status.processes(Layout.of(self.directory).status)}

    def logs(self) -> str:
        tails = (path.read_text(errors="replace").splitlines()[-10:] for path in (self.directory / "log").glob("*.log"))
        return "\n".join(line for tail in tails for line in tail)


def cut_power(directory: Path) -> None:
    """Simulates a power loss: kills the supervisor of a state directory, every component and every container.

    Recorded PIDs may predate the last reboot and belong to other processes by now.
    """
    layout = Layout.of(directory)
    components = [
        process.pid for process in status.processes(layout.status) if status.is_running(process.pid, process.argv)
    ]
    for pid in (launch.supervisor_pid(layout), *components, *_container_pids(layout)):
        if pid:  # 0 would be this process itself
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
    # kube_proxy leaves HAProxy running, and `skiff down` finds it only by its files.
    with contextlib.suppress(ProcessLookupError):
        if proxy := http_proxy_pid(layout.http_proxy):
            os.killpg(proxy, signal.SIGKILL)
    deadline = time.monotonic() + STOP_TIMEOUT
    while _container_pids(layout) and time.monotonic() < deadline:
        time.sleep(0.1)


def _container_pids(layout: Layout) -> list[int]:
    """Every process that one of its containerd shims has started."""
    return [pid for shim in containerd_shim_pids(layout) for pid in (shim, *child_pids(shim))]


def connect(hosts: Sequence[Host], to_this_machine: bool = False) -> None:
    lan = hosts[0].lan
    bridge = lan.namespace
    disconnect(hosts)
    ip(f"netns add {bridge}")
    ip(f"-n {bridge} link add bridge0 type bridge")
    ip(f"-n {bridge} link set bridge0 up")
    for host in hosts:
        ip(f"netns add {host.namespace}")
        ip(f"-n {host.namespace} link set lo up")
        ip(f"-n {bridge} link add port{host.number} type veth peer name eth0 netns {host.namespace}")
        ip(f"-n {bridge} link set port{host.number} master bridge0 up")
        ip(f"-n {host.namespace} address add {host.address}/24 dev eth0")
        ip(f"-n {host.namespace} link set eth0 up")
        route = f"via {lan.net}.{GATEWAY_OCTET}" if to_this_machine else "dev eth0"
        ip(f"-n {host.namespace} route add default {route}")
    if to_this_machine:
        ip(f"link add {VETH_NAME} type veth peer name outside netns {bridge}")
        ip(f"-n {bridge} link set outside master bridge0 up")
        ip(f"address add {lan.net}.{GATEWAY_OCTET}/24 dev {VETH_NAME}")
        ip(f"link set {VETH_NAME} up")
        # NAT through this machine, so that the hosts can pull images.
        Path("/proc/sys/net/ipv4/ip_forward").write_text("1")
        rule = f'ip saddr {lan.net}.0/24 oifname != "{VETH_NAME}" masquerade'
        chain = f"chain out {{ type nat hook postrouting priority srcnat; {rule}; }}"
        subprocess.run(["nft", f"table ip {VETH_NAME} {{ {chain}; }}"], check=True, capture_output=True)
        _change_forward_rules("-I")


def disconnect(hosts: Sequence[Host]) -> None:
    for namespace in (*(host.namespace for host in hosts), hosts[0].lan.namespace):
        ip(f"netns delete {namespace}", check=False)


def remove_uplink() -> None:
    """Reverts what `connect` has changed on this machine, except net.ipv4.ip_forward, which others may need by now."""
    ip(f"link delete {VETH_NAME}", check=False)
    subprocess.run(["nft", "delete", "table", "ip", VETH_NAME], check=False, capture_output=True)
    _change_forward_rules("-D")


def _change_forward_rules(action: str) -> None:
    """Inserts (-I) or deletes (-D) rules that accept the lab's traffic, which Docker's firewall, for one, would
    drop.
    """
    for direction in ("-i", "-o") if shutil.which("iptables") else ():
        rule = ["iptables", "-w", action, "FORWARD", direction, VETH_NAME, "-j", "ACCEPT"]
        subprocess.run(rule, check=False, capture_output=True)
