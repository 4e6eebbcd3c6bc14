"""Builds networks of hosts, switches and routers from network namespaces, and runs skiff on the hosts."""

import os
import shutil
import subprocess
import tempfile
from contextlib import ExitStack
from pathlib import Path

from contracts.pod_network import PodNetworkStatus, read_status
from skiff.node.config.settings import Layout
from tests.e2e.cluster import Cluster, Kubectl, kubectls


class Host(Cluster):
    """A network namespace, with a state directory in case it becomes a node."""

    name: str

    def sh(self, script: str) -> str:
        return self.run("sh", "-ec", script).stdout

    def status(self) -> PodNetworkStatus:
        status = read_status(Layout.of(self.directory).pod_network_status)
        assert status is not None
        return status

    def nft(self, script: str) -> None:
        self.run("nft", "-f", "-", input=script)


class Topology(ExitStack):
    """Removes everything that it has created when its `with` block ends."""

    def __init__(self, control_plane: Cluster | None = None) -> None:
        """Hosts join `control_plane`, or the cluster that `up` creates."""
        super().__init__()
        self._control_plane = control_plane
        self._directory = Path(tempfile.mkdtemp(prefix="skiff-", dir="/var/lib"))
        self.callback(shutil.rmtree, self._directory, ignore_errors=True)
        self._prefix = f"net{os.getpid()}"
        self._ports = 0
        self._segments: set[str] = set()
        #: All hosts, and those that run skiff, by name.
        self.hosts: dict[str, Host] = {}
        self.nodes: dict[str, Host] = {}
        self._switches = self.host("switches")

    @property
    def kubectl(self) -> Kubectl:
        assert self._control_plane is not None, "call up() first"
        return Kubectl(self._control_plane, kubectls()[-1])

    def host(self, name: str, gateway: str = "", **segments: str) -> Host:
        """Adds a host with a device in each segment, such as `lan="192.168.1.10/24 fd00:1::10/64"`.

        A device has the name of its segment. `gateway` has the default gateway of each IP family, on the first device.
        """
        host = self.hosts[name] = Host(self._directory / name, f"{self._prefix}-{name}")
        host.name = name
        subprocess.run(["ip", "netns", "add", host.namespace], check=True)
        self.callback(host.remove_network)
        host.sh("ip link set lo up; sysctl -qe net.ipv4.conf.all.rp_filter=1 net.ipv6.conf.default.accept_dad=0")
        for segment, addresses in segments.items():
            self.connect(host, segment, addresses)
        for address in gateway.split():
            host.sh(f"ip route add default via {address} dev {next(iter(segments))} onlink")
        return host

    def connect(self, host: Cluster, segment: str, addresses: str) -> None:
        """Plugs a new device of the host into a segment's switch."""
        if segment not in self._segments:
            self._segments.add(segment)
            self._switches.sh(f"ip link add name {segment} up type bridge")
        self._ports += 1
        veth = f"type veth peer name {segment} netns {host.namespace}"
        self._switches.sh(f"ip link add port{self._ports} master {segment} up {veth}")
        commands = [f"ip address add {address} dev {segment}" for address in addresses.split()]
        host.run("sh", "-ec", "; ".join([*commands, f"ip link set dev {segment} up"]))

    def router(self, name: str, gateway: str = "", **segments: str) -> Host:
        """Adds a host that forwards. Like a cloud, it drops packets from addresses to which it has no route."""
        router = self.host(name, gateway, **segments)
        router.sh("sysctl -qe net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1")
        return router

    def nat(self, name: str, gateway: str = "", **segments: str) -> Host:
        """Adds a home router whose first segment is the outside. It picks random ports, and lets nothing in."""
        router, outside = self.router(name, gateway, **segments), next(iter(segments))
        router.nft(f"""table ip home {{
            chain out {{ type nat hook postrouting priority 100; oifname "{outside}" masquerade fully-random; }}
            chain in {{ type filter hook prerouting priority 0; iifname "{outside}" ct state new drop; }}
        }}""")
        return router

    def filter_switches(self, rule: str) -> None:
        """Applies an nftables rule to all frames between hosts."""
        self._switches.nft(
            f"table bridge filter {{\nchain frames {{ type filter hook forward priority 0; {rule}; }}\n}}"
        )

    def up(self, host: Host, *flags: str, check: bool = True) -> subprocess.CompletedProcess[str]:
        """Creates the cluster."""
        self._control_plane = host
        return host.skiff("up", "--no-kubeconfig", *self._register(host, flags), *flags, check=check)

    def join(self, host: Host, *flags: str, check: bool = True) -> subprocess.CompletedProcess[str]:
        """Runs the command that `skiff token create` prints, with additional flags."""
        role = ["--control-plane"] if "--control-plane" in flags else []
        command = self.kubectl.cluster.skiff("token", "create", *role).stdout.split()[1:]
        return host.skiff(*command, *self._register(host, flags), *flags, check=check)

    def _register(self, host: Host, flags: tuple[str, ...]) -> list[str]:
        """Arranges for the node's removal, and returns the flags that keep it apart from others on this machine."""
        if host.name not in self.nodes:
            self.nodes[host.name] = host
            self.callback(remove_cgroups, host.namespace)
            self.callback(host.skiff, "down", "--purge", "--yes", "--grace-period=0", check=False)
        cgroup = [] if "--no-pods" in flags else [f"--extra-config=kubelet.cgroup-root={host.namespace}"]
        return [f"--node-name={host.name}", *cgroup]

    def describe(self) -> str:
        """Returns each node's routes, tunnels and logs, for a failure's report."""
        script = (
            "ip -br address; ip route; cat run/pod-network.json; echo; tail -n 12 log/kube_proxy.log log/kubelet.log"
        )
        return "\n".join(
            f"== {name}\n{host.run('sh', '-c', f'cd {host.directory}; {script}', check=False).stdout}"
            for name, host in self.nodes.items()
        )


def remove_cgroups(name: str) -> None:
    root = Path("/sys/fs/cgroup")
    if directories := [*root.glob(name), *root.glob(f"*/{name}")]:
        subprocess.run(["find", *directories, "-depth", "-type", "d", "-delete"], check=False, capture_output=True)
