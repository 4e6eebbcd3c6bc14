"""A second node for the cluster of these tests."""

import re
import subprocess
from collections.abc import Iterator
from contextlib import closing, contextmanager

from tests.e2e.cluster import WITH_IPV6, Cluster
from tests.support.hosts.host import Host
from tests.support.hosts.network import state_directories

WORKER_IP = "10.89.77.2"


class Worker(Host):
    cluster: Cluster

    def join(self, *flags: str, check: bool = True) -> subprocess.CompletedProcess[str]:
        return self.skiff("join", *flags, check=check)

    def join_flags(self) -> list[str]:
        """The flags that `skiff token create` prints."""
        line = self.cluster.skiff("token", "create", "--ttl=10m").stdout
        found = re.fullmatch(r"skiff join (--server \S+) (--token \S+) (--ca-hash \S+)\n", line)
        assert found is not None, line
        return [word for part in found.groups() for word in part.split()]


@contextmanager
def second_host(cluster: Cluster, name: str = "worker") -> Iterator[Worker]:
    """Yields a host on the cluster's switch that has not joined. The caller deletes its Node object."""
    with state_directories() as directory, closing(Worker(directory / "w", name, address=WORKER_IP).create()) as host:
        host.cluster = cluster
        cluster.switch.connect(host, f"{WORKER_IP}/24 {'fd89:77::2/64' if WITH_IPV6 else ''}")
        # Like a cloud, the switch drops packets from pod addresses.
        cluster.switch.filter("ip saddr 10.244.0.0/16 drop; ip6 saddr fd00:10:244::/56 drop")
        host.ip("route add default dev eth0")
        try:
            yield host
        finally:
            host.delete_node()
            cluster.switch.disconnect(host)
