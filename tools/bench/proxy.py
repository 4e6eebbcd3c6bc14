"""What one changed object costs a node's proxy, in clusters of several sizes: `python -m tools.bench proxy`.

Needs root; works in networks of its own. All sizes take turns, so that they share whatever else the machine does. The
figures are milliseconds of CPU of the proxy and the programs that it starts, from the changed object to the rules in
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
from kube_proxy.nft import Nft, TableWriter
from kube_proxy.policies import table
from kube_proxy.policies.pods import PodIPTracker
from kube_proxy.policies.views import NetworkPolicy, PodAddress
from kube_proxy.proxier import Proxier
from kube_proxy.rules.base import NetworkConfig
from kube_proxy.views import Service
from kubeclient.contracts import routes
from kubeclient.informer import InformerFactory
from kubeclient.kubeconfig import KubeConfig
from kubeclient.rest import RestClient
from tests.unit.kube_proxy.places import Place
from tools.bench import outside

NETWORK = NetworkConfig("node", cluster_cidr="10.128.0.0/9", pod_cidr="10.128.0.0/16")
CHANGES = 50
#: A node has at most 110 pods.
PODS_HERE = 100
ENDPOINTS = 10


def cpu() -> float:
    """Seconds of this process and of the programs that it has started."""
    children = resource.getrusage(resource.RUSAGE_CHILDREN)
    return time.process_time() + children.ru_utime + children.ru_stime


def pod_ip(number: int) -> str:
    return f"10.{128 + number // 62500}.{number // 250 % 250}.{number % 250 + 2}"


class Bed:
    """A node's proxy with an event loop of its own."""

    #: Brings the kernel, or HAProxy, to the present state.
    write: Callable[[], Awaitable[object]]

    def __init__(self, place: Place) -> None:
        self.place = place
        self._loop = self.place.do(asyncio.new_event_loop)

    def spend(self, change: Callable[[], object]) -> float:
        """Milliseconds of CPU for a change."""

        async def timed() -> float:
            used = cpu()
            change()
            await self.write()
            return (cpu() - used) * 1000

        return self.place.do(lambda: self._loop.run_until_complete(timed()))

    def close(self) -> None:
        self.place.do(self._loop.close)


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


class Policies(Bed):
    """As many policies as pods, but at least 100 pods. Ten pods are a group, and ten policies select it. This node has
    a pod of each group, up to a hundred.
    """

    def __init__(self, place: Place, count: int) -> None:
        super().__init__(place)
        draft = table.base_table(NETWORK)
        writer = TableWriter(Nft(), NETWORK, table.TABLE)
        self.write = lambda: writer.write(writer.take_pending(draft))
        self.known = PodIPTracker(draft, NETWORK)
        self._pods = max(count, 100)
        for number in range(self._pods):
            self.known.put(pod(number, number // 10, number % 10 == 0 and number < 10 * PODS_HERE))
        for number in range(count):
            self.known.isolation.put_policy(policy(f"p{number}", number // 10))
        self.groups = min(PODS_HERE, count // 10)

    def costs(self, turn: int) -> dict[str, float]:
        """Every change is taken back, so that the cluster keeps its size."""
        group = turn % self.groups
        isolation = self.known.isolation
        new = self._pods
        space = f"ns{group // 10}"
        peer = group * 10 + 1
        other = group // 10 * 10 + (group + 5) % 10
        return {
            "a new policy": self.spend(lambda: isolation.put_policy(policy("new", group))),
            "a deleted policy": self.spend(lambda: isolation.remove_policy(space, "new")),
            "a new pod of the node": self.spend(lambda: self.known.put(pod(new, group, True))),
            "a deleted pod": self.spend(lambda: self.known.remove(space, f"pod{new}")),
            "another node's pod with new labels": self.spend(lambda: self.known.put(pod(peer, other, False))),
            "the same, back": self.spend(lambda: self.known.put(pod(peer, group, False))),
        }


class Services(Bed):
    """Services with ten endpoints each; every tenth has a node port."""

    def __init__(self, place: Place, count: int) -> None:
        super().__init__(place)
        self._count = count
        self._informers = InformerFactory(RestClient(KubeConfig("http://none")), SystemClock())
        self.write = Proxier(self._informers, Nft(), NETWORK, SystemClock()).sync
        for number in range(count):
            port: dict[str, Any] = {"name": "http", "port": 80, "protocol": "TCP"}
            spec = {"clusterIP": f"10.96.{number // 250}.{number % 250 + 1}", "ports": [port]}
            if number % 10 == 0:
                port["nodePort"] = 30000 + number // 10
                spec["type"] = "NodePort"
            metadata = {"name": f"s{number}", "namespace": "bench"}
            outside.put(self._informers.informer_for("/api/v1/services", Service), {"metadata": metadata, "spec": spec})
            self._move(number, 0)

    def _move(self, number: int, turn: int) -> None:
        """Replaces the Service's last endpoint by another one in each call."""
        pods = [number * ENDPOINTS + one for one in range(ENDPOINTS)]
        pods[-1] += turn * self._count * ENDPOINTS
        outside.put_slice(self._informers, f"s{number}", [pod_ip(one) for one in pods])

    def costs(self, turn: int) -> dict[str, float]:
        which = turn * 10 % self._count
        return {
            "a changed endpoint": self.spend(lambda: self._move(which + 1, turn % 5 + 1)),
            "the same with a node port": self.spend(lambda: self._move(which, turn % 5 + 1)),
        }


class Ingresses(Bed):
    """Hosts with a Service each, served by a real HAProxy."""

    def __init__(self, place: Place, count: int) -> None:
        super().__init__(place)
        self._count = count
        self._directory = Path(tempfile.mkdtemp(prefix="bench-http-"))
        proxy, self._process, self._informers, secrets = outside.http_proxy(self._directory, 1)
        self.write = proxy.sync
        for number in range(count):
            self._move(number, 0)
            rule = routes.RouteRule(
                shares=(routes.WeightedBackend(routes.RouteBackend("bench", f"s{number}", "http")),)
            )
            listener = routes.ProxyListener(
                routes.HTTP_PORT, sites=(routes.VirtualHost(f"{number}.example.com", (rule,)),)
            )
            data = routes.pack(routes.RoutesDocument((listener,)))
            outside.put(secrets, {"metadata": {"name": f"bench.{number}", "namespace": "skiff-ingress"}, "data": data})

    def _move(self, number: int, turn: int) -> None:
        outside.put_slice(self._informers, f"s{number}", ["127.0.0.1", "127.0.0.2", f"127.0.{turn}.3"])

    def costs(self, turn: int) -> dict[str, float]:
        return {"changed endpoints": self.spend(lambda: self._move(turn % self._count, turn + 1))}

    def close(self) -> None:
        self.place.do(lambda: self._loop.run_until_complete(self._process.stop()))
        super().close()
        shutil.rmtree(self._directory)


def compare(what: str, make: Callable[[Place, int], Any], sizes: Sequence[int]) -> None:
    """Prints a table: a row for each kind of change, a column for each size."""
    with ExitStack() as stack:
        places = {size: stack.enter_context(closing(Place(f"bench-changes-{size}"))) for size in sizes}
        beds = [stack.enter_context(closing(make(place, size))) for size, place in places.items()]
        rows = [("all of them", [bed.spend(lambda: None) for bed in beds])]
        turns = [[bed.costs(turn) for bed in beds] for turn in range(CHANGES)]
    for name in turns[0][0]:
        rows.append((name, [statistics.mean(one[name] for one in own) for own in zip(*turns, strict=True)]))
    print(f"\n{what.ljust(36)}" + "".join(f"{size:>10,}" for size in sizes))
    for name, values in rows:
        print(name.ljust(36) + "".join(f"{value:>7.{2 if value < 1000 else 0}f} ms" for value in values))


def main() -> None:
    compare("NetworkPolicies", Policies, (10, 100, 1000, 3000))
    compare("Services with 10 endpoints", Services, (100, 1000, 10_000))
    compare("hosts of Ingresses", Ingresses, (10, 100, 1000))
    outside.main()
