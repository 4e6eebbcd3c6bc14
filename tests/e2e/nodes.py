"""Builds a cluster on test hosts, and runs `skiff` and kubectl on its nodes.

The hosts come from `lan_hosts`, or from `system_lan` if they need their own files and disks. `cluster.py` has the
single node that most other tests share.
"""

import json
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from subprocess import DEVNULL, PIPE, STDOUT
from typing import Any

from apimachinery import Obj
from skiff.node.config.settings import DEFAULT_STATE
from skiff.operations.cluster import Volume
from tests.e2e.cluster import kubectls
from tests.support.hosts.host import COMMAND_TIMEOUT, SKIFF, Host
from tests.support.hosts.network import Lan, state_directories
from tests.support.hosts.system import System
from tests.support.waiting import TIMEOUT_FACTOR


def skiff(host: Host, *words: str, code: int = 0) -> str:
    """Runs a command and returns its output, which is also shown as it appears."""
    print(f"{host.name}$ skiff {words[0]}", flush=True)
    command, output = host.command("timeout", str(COMMAND_TIMEOUT * TIMEOUT_FACTOR), SKIFF, *words), ""
    with subprocess.Popen(command, stdin=DEVNULL, stdout=PIPE, stderr=STDOUT, text=True) as process:
        for line in process.stdout or ():
            print(line, end="", flush=True)
            output += line
    assert process.returncode == code, host.logs()
    return output


def up(host: Host, *flags: str) -> str:
    """Starts the first node of a cluster, or a new host that was restored, with a cgroup of its own."""
    return skiff(host, "up", "--no-kubeconfig", host.cgroup_flag, *flags)


def join(control_plane: Host, node: Host, *token_flags: str, node_flags: Sequence[str] = ()) -> None:
    """Adds a worker, or with "--control-plane" a control-plane node."""
    output = control_plane.skiff("token", "create", *token_flags).stdout
    words = output[output.index("join --") :].splitlines()[0].split()
    skiff(node, *words, "--no-kubeconfig", node.cgroup_flag, *node_flags)


def kubectl(host: Host, *words: str, stdin: str = "") -> str:
    """Runs kubectl as the administrator of a control-plane node, and returns its output. Raises CommandFailedError."""
    return host.run(kubectls()[-1], f"--kubeconfig={host.kubeconfig}", *words, input=stdin, timeout=900).stdout


def get(host: Host, *words: str) -> Obj:
    """Returns the object or the list that `kubectl get` finds."""
    return json.loads(kubectl(host, "get", *words, "-ojson"))


def volume_of(host: Host, claim: str) -> Volume:
    """Returns the PersistentVolume of the PVC NAMESPACE/NAME."""
    return next(volume for volume in map(Volume, get(host, "pv")["items"]) if str(volume.claim) == claim)


class SystemLan(Lan):
    """A LAN whose hosts have their own /etc, /var, processes and disks, and skiff's default state directory."""

    def __init__(self, directory: Path, net: str) -> None:
        super().__init__(directory.name, net)
        self.hosts: list[Host] = []
        self._directory = directory

    def add_host(self, name: str, **system_options: Any) -> Host:
        """Boots a host with the next address. The options are those of `System`. After a power loss, call `add`."""
        address, system = f"{self.net}.{len(self.hosts) + 1}", System(self._directory / name, **system_options)
        host = Host(DEFAULT_STATE, name, namespace=f"{self.name}-{name}", address=address, system=system)
        self.hosts.append(host)
        self.add(host)
        return host


@contextmanager
def system_lan(net: str) -> Iterator[SystemLan]:
    """Yields a LAN without hosts. Afterwards, prints the end of their logs and removes them."""
    with state_directories() as directory:
        lan = SystemLan(directory, net)
        try:
            lan.create([])
            yield lan
        finally:
            print(*(host.logs() for host in lan.hosts), sep="\n")
            lan.close(lan.hosts)
