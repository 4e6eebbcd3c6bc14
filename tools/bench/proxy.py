"""What one changed object costs a node's proxy, in clusters of several sizes: `python -m tools.bench proxy`.

Needs root; works in networks of its own. All sizes alternate, so that they share whatever else the machine does. The
figures are milliseconds of CPU of the proxy and the binaries that it starts, from the changed object to the rules in
the kernel.
"""

import asyncio
import resource
import shutil
import statistics
import tempfile
import time
from collections.abc import Awaitable, Callable, Sequence
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any

import msgspec

from component_base.clock import SystemClock
from contracts import routes
from kube_proxy.network_policy import table
from kube_proxy.network_policy.pods import PodIPTracker
from kube_proxy.network_policy.views import NetworkPolicy, PodAddress
from kube_proxy.nft import NftablesClient, NftablesTableWriter
from kube_proxy.rules.base import NetworkConfig
from kube_proxy.services.proxier import Proxier
from kube_proxy.views import Service
from kubeclient.informer import InformerFactory
from kubeclient.kubeconfig import KubeConfig
from kubeclient.rest import RestClient
from tests.support.hosts.host import Host, network_host
from tools.bench import ingress

NETWORK = NetworkConfig("node", cluster_cidr="10.128.0.0/9", pod_cidr="10.128.0.0/16")
CHANGES = 50
#: A node has at most 110 pods.
PODS_HERE = 100
ENDPOINTS = 10


def cpu() -> float:
    """Seconds of this process and of the binaries that it has started."""
    children = resource.getrusage(resource.RUSAGE_CHILDREN)
    return time.process_time() + children.ru_utime + children.ru_stime


def pod_ip(number: int) -> str:
    return f"10.{128 + number // 62500}.{number // 250 % 250}.{number % 250 + 2}"


class ProxyHarness:
    """A node's proxy with an event loop of its own."""

    #: Brings the kernel, or HAProxy, to the present state.
    write: Callable[[], Awaitable[object]]

    def __init__(self, host: Host) -> None:
        self.host = host
        self._loop = self.host.do(asyncio.new_event_loop)

    def cpu_cost(self, change: Callable[[], object]) -> float:
        """Milliseconds of CPU for a change."""

        async def timed() -> float:
            used = cpu()
            change()
            await self.write()
            return (cpu() - used) * 1000

        return self.host.do(lambda: self._loop.run_until_complete(timed()))

    def close(self) -> None:
        self.host.do(self._loop.close)


def policy(name: str, group: int) -> NetworkPolicy:
    """Allows a group of pods to receive traffic from the next group of their namespace only."""
    peers = [{"podSelector": {"matchLabels": {"group": str(group // 10 * 10 + (group + 1) % 10)}}}]
    spec = {
        "podSelector": {"matchLabels": {"group": str(group)}},
        "policyTypes": ["Ingress"],
        "ingress": [{"from": peers, "ports": [{"port": 8080, "protocol": "TCP"}]}],
    }
    return msgspec.convert({"metadata": {"name": name, "namespace": f"ns{group // 10}"}, "spec": spec}, NetworkPolicy)


def pod(number: int, group: int, is_here: bool) -> PodAddress:
    metadata = {"name": f"pod{number}", "namespace": f"ns{group // 10}", "labels": {"group": str(group)}}
    node = NETWORK.node_name if is_here else "another"
    return msgspec.convert({"metadata": metadata, "nodeName": node, "addresses": [pod_ip(number)]}, PodAddress)


class Policies(ProxyHarness):
    """As many policies as pods, but at least 100 pods. Ten pods are a group, and ten policies select it. This node has
    a pod of each group, up to a hundred.
    """

    def __init__(self, host: Host, count: int) -> None:
        super().__init__(host)
        draft = table.base_table(NETWORK)
        writer = NftablesTableWriter(NftablesClient(), NETWORK, table.TABLE)
        self.write = lambda: writer.write(writer.take_pending(draft))
        self.known = PodIPTracker(draft, NETWORK)
        self._pods = max(count, 100)
        for number in range(self._pods):
            self.known.put(pod(number, number // 10, number % 10 == 0 and number < 10 * PODS_HERE))
        for number in range(count):
            self.known.isolation.put_policy(policy(f"p{number}", number // 10))
        self.groups = min(PODS_HERE, count // 10)

    def costs(self, round_: int) -> dict[str, float]:
        """Every change is taken back, so that the cluster keeps its size."""
        group = round_ % self.groups
        isolation = self.known.isolation
        new = self._pods
        space = f"ns{group // 10}"
        peer = group * 10 + 1
        other = group // 10 * 10 + (group + 5) % 10
        return {
            "a new policy": self.cpu_cost(lambda: isolation.put_policy(policy("new", group))),
            "a deleted policy": self.cpu_cost(lambda: isolation.remove_policy(space, "new")),
            "a new pod of the node": self.cpu_cost(lambda: self.known.put(pod(new, group, True))),
            "a deleted pod": self.cpu_cost(lambda: self.known.remove(space, f"pod{new}")),
            "another node's pod with new labels": self.cpu_cost(lambda: self.known.put(pod(peer, other, False))),
            "the same, back": self.cpu_cost(lambda: self.known.put(pod(peer, group, False))),
        }


class Services(ProxyHarness):
    """Services with ten endpoints each; every tenth has a node port."""

    def __init__(self, host: Host, count: int) -> None:
        super().__init__(host)
        self._count = count
        self._informers = InformerFactory(RestClient(KubeConfig("http://none")), SystemClock())
        self.write = Proxier(self._informers, NftablesClient(), NETWORK, SystemClock()).sync
        for number in range(count):
            port: dict[str, Any] = {"name": "http", "port": 80, "protocol": "TCP"}
            spec = {"clusterIP": f"10.96.{number // 250}.{number % 250 + 1}", "ports": [port]}
            if number % 10 == 0:
                port["nodePort"] = 30000 + number // 10
                spec["type"] = "NodePort"
            metadata = {"name": f"s{number}", "namespace": "bench"}
            ingress.put(self._informers.informer_for("/api/v1/services", Service), {"metadata": metadata, "spec": spec})
            self._move(number, 0)

    def _move(self, number: int, round_: int) -> None:
        """Replaces the Service's last endpoint by another one in each call."""
        pods = [number * ENDPOINTS + item for item in range(ENDPOINTS)]
        pods[-1] += round_ * self._count * ENDPOINTS
        ingress.put_slice(self._informers, f"s{number}", [pod_ip(item) for item in pods])

    def costs(self, round_: int) -> dict[str, float]:
        which = round_ * 10 % self._count
        return {
            "a changed endpoint": self.cpu_cost(lambda: self._move(which + 1, round_ % 5 + 1)),
            "the same with a node port": self.cpu_cost(lambda: self._move(which, round_ % 5 + 1)),
        }


class Ingresses(ProxyHarness):
    """Hosts with a Service each, served by a real HAProxy."""

    def __init__(self, host: Host, count: int) -> None:
        super().__init__(host)
        self._count = count
        self._directory = Path(tempfile.mkdtemp(prefix="bench-http-"))
        proxy, self._process, self._informers, secrets = ingress.http_proxy(self._directory, 1)
        self.write = proxy.sync
        for number in range(count):
            self._move(number, 0)
            rule = routes.RouteRule(
                shares=(routes.WeightedBackend(routes.RouteBackend("bench", f"s{number}", "http")),)
            )
            listener = routes.ProxyListener(
                routes.HTTP_PORT, sites=(routes.VirtualHost(f"{number}.example.com", (rule,)),)
            )
            data = routes.encode_routes_secret(routes.RoutesDocument((listener,)))
            ingress.put(secrets, {"metadata": {"name": f"bench.{number}", "namespace": "skiff-ingress"}, "data": data})

    def _move(self, number: int, round_: int) -> None:
        ingress.put_slice(self._informers, f"s{number}", ["127.0.0.1", "127.0.0.2", f"127.0.{round_}.3"])

    def costs(self, round_: int) -> dict[str, float]:
        return {"changed endpoints": self.cpu_cost(lambda: self._move(round_ % self._count, round_ + 1))}

    def close(self) -> None:
        self.host.do(lambda: self._loop.run_until_complete(self._process.stop()))
        super().close()
        shutil.rmtree(self._directory)


def compare(label: str, make: Callable[[Host, int], Any], sizes: Sequence[int]) -> None:
    """Prints a table: a row for each kind of change, a column for each size."""
    with ExitStack() as stack:
        hosts = {size: stack.enter_context(closing(network_host(f"bench-changes-{size}"))) for size in sizes}
        harnesses = [stack.enter_context(closing(make(host, size))) for size, host in hosts.items()]
        rows = [("all of them", [harness.cpu_cost(lambda: None) for harness in harnesses])]
        rounds = [[harness.costs(round_) for harness in harnesses] for round_ in range(CHANGES)]
    for name in rounds[0][0]:
        rows.append((name, [statistics.mean(item[name] for item in own) for own in zip(*rounds, strict=True)]))
    print(f"\n{label.ljust(36)}" + "".join(f"{size:>10,}" for size in sizes))
    for name, values in rows:
        print(name.ljust(36) + "".join(f"{value:>7.{2 if value < 1000 else 0}f} ms" for value in values))


def main() -> None:
    compare("NetworkPolicies", Policies, (10, 100, 1000, 3000))
    compare("Services with 10 endpoints", Services, (100, 1000, 10_000))
    compare("hosts of Ingresses", Ingresses, (10, 100, 1000))
    ingress.main()
