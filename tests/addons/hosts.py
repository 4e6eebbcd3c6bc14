"""Test hosts with their own network, mounts and processes, on which skiff runs with its default directories."""

from tests.e2e.cluster import describe_cluster
from tests.networks.topology import Topology
from tests.support.hosts.host import Host


class AddonNetwork(Topology):
    def machine(self, name: str, address: str) -> Host:
        host = self.system_host(name, "192.168.1.1", lan=f"{address}/24")
        host.environment["KUBECONFIG"] = str(host.kubeconfig)
        host.sh("rm -rf /opt/cni /etc/resolv.conf; echo nameserver 192.168.1.1 > /etc/resolv.conf")
        return host

    def describe(self) -> str:
        logs = "supervisor.log kube_proxy.log kubelet.log cri_shim.log containerd.log pods/*/*/*.log"
        script = f"ip route; cd /var/log/skiff && tail -n 8 {logs}"
        reports = [
            f"== {name}\n{host.run('sh', '-c', script, check=False).stdout}" for name, host in self.nodes.items()
        ]
        return "\n".join([*reports, describe_cluster(self.kubectl.cluster)])
