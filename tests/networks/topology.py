"""Builds networks of hosts, switches and routers from network namespaces, and runs skiff on the hosts."""

import subprocess
from contextlib import ExitStack, closing

from contracts.pod_network import PodNetworkStatus, read_status
from skiff.node.config.settings import DEFAULT_STATE, Layout
from tests.e2e.cluster import Kubectl, kubectls
from tests.support.hosts.host import Host
from tests.support.hosts.network import Switch, state_directories
from tests.support.hosts.system import System


def pod_network_status(host: Host) -> PodNetworkStatus:
    status = read_status(Layout.of(host.directory).pod_network_status)
    assert status is not None
    return status


class Topology(ExitStack):
    """Removes everything that it has created when its `with` block ends."""

    def __init__(self, control_plane: Host | None = None) -> None:
        """Hosts join `control_plane`, or the cluster that `up` creates."""
        super().__init__()
        self._control_plane = control_plane
        self._directory = self.enter_context(state_directories())
        self._prefix = self._directory.name
        #: All hosts, and those that run skiff, by name.
        self.hosts: dict[str, Host] = {}
        self.nodes: dict[str, Host] = {}
        self.switch = self.enter_context(closing(Switch(f"{self._prefix}-switch").create()))

    @property
    def kubectl(self) -> Kubectl:
        assert self._control_plane is not None, "call up() first"
        return Kubectl(self._control_plane, kubectls()[-1])

    def host(self, name: str, gateway: str = "", **segments: str) -> Host:
        """Adds a host with a device in each segment, such as `lan="192.168.1.10/24 fd00:1::10/64"`.

        A device has the name of its segment. `gateway` has the default gateway of each IP family, on the first device.
        """
        return self._add(Host(self._directory / name, name, namespace=f"{self._prefix}-{name}"), gateway, segments)

    def system_host(self, name: str, gateway: str = "", **segments: str) -> Host:
        """Adds a host with its own files and processes, on which skiff uses its default paths."""
        host = Host(DEFAULT_STATE, name, namespace=f"{self._prefix}-{name}", system=System(self._directory / name))
        return self._add(host, gateway, segments)

    def _add(self, host: Host, gateway: str, segments: dict[str, str]) -> Host:
        self.hosts[host.name] = self.enter_context(closing(host)).create()
        host.sh("sysctl -qe net.ipv4.conf.all.rp_filter=1 net.ipv6.conf.default.accept_dad=0")
        for segment, addresses in segments.items():
            self.connect(host, segment, addresses)
        for address in gateway.split():
            host.sh(f"ip route add default via {address} dev {next(iter(segments))} onlink")
        return host

    def connect(self, host: Host, segment: str, addresses: str) -> None:
        """Plugs a new device of the host into a segment's switch."""
        self.switch.connect(host, addresses, device=segment, segment=segment)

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
            self.callback(host.delete_node)
        cgroup = [] if "--no-pods" in flags else [host.cgroup_flag]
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
