"""Hosts that are network namespaces on one bridge, each with a name and a state directory of its own.

master-1, worker-1, … ── eth0 ── bridge0 ── skiff-lab ── this machine, if it is connected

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

from component_base.processes import children, start_ticks
from kube_proxy.entry import http_proxy_pid
from skiff.cluster.config.settings import Layout
from skiff.cluster.phases.containers import shims_of
from skiff.cluster.supervisor import launch, status

SKIFF = Path(sys.executable).with_name("skiff")
#: Gives a process, and all that it starts, a host name of its own.
NAMED = 'echo "$0" > /proc/sys/kernel/hostname && exec "$@"'
#: This machine's end of the veth pair, and the last octet of its address.
CABLE, OWN_NUMBER = "skiff-lab", 254
PATIENCE_SECONDS = 30.0
#: `skiff up` itself gives up earlier, if the machine is not very busy.
COMMAND_SECONDS = 400.0


def ip(words: str, check: bool = True) -> None:
    subprocess.run(["ip", *words.split()], check=check, capture_output=True)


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
    folder: Path
    lan: Lan

    @property
    def namespace(self) -> str:
        return f"{self.lan.name}-{self.name}"

    @property
    def address(self) -> str:
        return f"{self.lan.net}.{self.number}"

    @property
    def kubeconfigs(self) -> Path:
        return self.folder / "kubeconfig"

    def command(self, *words: str | Path) -> list[str]:
        """Returns a command line that execs `args` on this host."""
        records = f"SKIFF_HOST_RECORD_DIR={self.folder.parent / 'host-records'}"
        own = ["env", f"SKIFF_STATE_DIR={self.folder}", records, "nsenter", f"--net=/run/netns/{self.namespace}"]
        return [*own, "unshare", "--uts", "sh", "-c", NAMED, self.name, *map(str, words)]

    def run(self, *words: str | Path) -> str:
        return subprocess.run(self.command(*words), check=True, capture_output=True, text=True, timeout=60).stdout

    def skiff(self, *words: str, check: bool = True) -> subprocess.CompletedProcess[str]:
        command = self.command(SKIFF, *words)
        done = subprocess.run(command, capture_output=True, text=True, timeout=COMMAND_SECONDS, check=False)
        assert done.returncode == 0 or not check, f"{shlex.join(command)}\n{done.stdout}\n{done.stderr}\n{self.logs()}"
        return done

    def move(self, number: int) -> "Host":
        """Gives the host another address on the same network; returns the host as it is then."""
        namespace = self.namespace
        ip(f"-n {namespace} address delete {self.address}/24 dev eth0")
        ip(f"-n {namespace} address add {self.lan.net}.{number}/24 dev eth0")
        ip(f"-n {namespace} route replace default dev eth0")
        return replace(self, number=number)

    def start(self, program: str, *words: str | Path) -> None:
        """Starts a detached background process. `name` is used for its log and pid files."""
        self.folder.mkdir(parents=True, exist_ok=True)
        with (self.folder / f"{program}.log").open("ab") as log:
            pid = subprocess.Popen(
                self.command(*words), stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True
            ).pid
        (self.folder / f"{program}.pid").write_text(f"{pid} {start_ticks(pid)}")

    def end(self, program: str, how: signal.Signals = signal.SIGTERM) -> None:
        """Stops a process that `start` has started, and waits for it to exit."""
        try:
            pid, began = (self.folder / f"{program}.pid").read_text().split()
        except (FileNotFoundError, ValueError):
            return
        end = time.monotonic() + PATIENCE_SECONDS
        while start_ticks(int(pid)) == began:
            with contextlib.suppress(ProcessLookupError):
                os.kill(int(pid), how if time.monotonic() < end else signal.SIGKILL)
            time.sleep(0.1)

    def lose_power(self) -> None:
        for note in self.folder.glob("*.pid"):
            self.end(note.stem, signal.SIGKILL)
        cut_power(self.folder)

    def pids(self) -> dict[str, int]:
        """The process ids of the components, by name."""
        return {process.name: process.pid for process in status.processes(Layout.of(self.folder).status)}

    def logs(self) -> str:
        ends = (path.read_text(errors="replace").splitlines()[-10:] for path in (self.folder / "log").glob("*.log"))
        return "\n".join(line for end in ends for line in end)


def cut_power(folder: Path) -> None:
    """Simulates a power loss: kills the supervisor of a state directory, every component and every container.

    Recorded PIDs may predate the last reboot and belong to other processes by now.
    """
    layout = Layout.of(folder)
    services = [one.pid for one in status.processes(layout.status) if status.is_running(one.pid, one.argv)]
    for pid in (launch.supervisor_pid(layout), *services, *_containers(layout)):
        if pid:  # 0 would be this process itself
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
    # kube_proxy leaves HAProxy running, and `skiff down` finds it only by its files.
    with contextlib.suppress(ProcessLookupError):
        if proxy := http_proxy_pid(layout.http_proxy):
            os.killpg(proxy, signal.SIGKILL)
    end = time.monotonic() + PATIENCE_SECONDS
    while _containers(layout) and time.monotonic() < end:
        time.sleep(0.1)


def _containers(layout: Layout) -> list[int]:
    """Every process that one of its containerd shims has started."""
    return [pid for shim in shims_of(layout) for pid in (shim, *children(shim))]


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
        way = f"via {lan.net}.{OWN_NUMBER}" if to_this_machine else "dev eth0"
        ip(f"-n {host.namespace} route add default {way}")
    if to_this_machine:
        ip(f"link add {CABLE} type veth peer name outside netns {bridge}")
        ip(f"-n {bridge} link set outside master bridge0 up")
        ip(f"address add {lan.net}.{OWN_NUMBER}/24 dev {CABLE}")
        ip(f"link set {CABLE} up")
        # NAT through this machine, so that the hosts can pull images.
        Path("/proc/sys/net/ipv4/ip_forward").write_text("1")
        away = f'ip saddr {lan.net}.0/24 oifname != "{CABLE}" masquerade'
        chain = f"chain out {{ type nat hook postrouting priority srcnat; {away}; }}"
        subprocess.run(["nft", f"table ip {CABLE} {{ {chain}; }}"], check=True, capture_output=True)
        _pass_firewall("-I")


def disconnect(hosts: Sequence[Host]) -> None:
    for namespace in (*(host.namespace for host in hosts), hosts[0].lan.namespace):
        ip(f"netns delete {namespace}", check=False)


def leave_this_machine() -> None:
    """Reverts what `connect` has changed on this machine, except net.ipv4.ip_forward, which others may need by now."""
    ip(f"link delete {CABLE}", check=False)
    subprocess.run(["nft", "delete", "table", "ip", CABLE], check=False, capture_output=True)
    _pass_firewall("-D")


def _pass_firewall(change: str) -> None:
    """Inserts (-I) or deletes (-D) rules that accept the lab's traffic, which Docker's firewall, for one, would
    drop.
    """
    for direction in ("-i", "-o") if shutil.which("iptables") else ():
        rule = ["iptables", "-w", change, "FORWARD", direction, CABLE, "-j", "ACCEPT"]
        subprocess.run(rule, check=False, capture_output=True)
