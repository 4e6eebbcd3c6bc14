"""Reports whether ports of this node are free, for Services of type LoadBalancer.

Requests and results are Node annotations (`contracts/host_ports.py`). A port in use is rechecked every
`PERIOD` seconds, so that a Service gets it soon after it is freed. Without requests this costs nothing.
"""

import asyncio
import logging
from collections.abc import Callable, Iterable, Sequence

from apimachinery import Obj
from component_base.clock import Clock
from component_base.port_owners import find_listening_process
from component_base.tasks import wait_at_most
from contracts import host_ports
from contracts.host_ports import CHECK_REQUEST, FREE, Port
from kubeclient.request_errors import failures
from kubelet.api import ApiServerClient, node_path
from kubelet.pod import Pod
from kubelet.sync.admit import pod_host_ports

log = logging.getLogger(__name__)
PERIOD = 10.0
#: How long a port must stay free before it is reported, so that a restarting process can bind it again.
RESTART_SECONDS = 20.0


class HostPortChecker:
    def __init__(
        self,
        node: str,
        api: ApiServerClient,
        clock: Clock,
        ips: Callable[[], Sequence[str]],
        pods: Callable[[], Sequence[Pod]],
    ) -> None:
        """`ips` returns the node's IPs, and `pods` the pods on the node."""
        self._node = node
        self._api = api
        self._clock = clock
        self._ips = ips
        self._pods = pods
        self._port_statuses: dict[Port, str] = {}
        #: Ports that were in use, and since when they are free.
        self._free_since: dict[Port, float] = {}
        self._wake = asyncio.Event()

    def on_node_update(self, node: Obj | None) -> None:
        """Reads from an updated Node's annotations which host ports must be checked for availability, for Services of
        type LoadBalancer.
        """
        annotations = node["metadata"].get("annotations") or {} if node is not None else {}
        statuses = host_ports.parse_annotations(annotations)
        if statuses != self._port_statuses:
            self._port_statuses = statuses
            self._wake.set()

    async def run(self) -> None:
        """Periodically checks whether the host ports requested for LoadBalancer Services are free, until cancelled.

        Sleeps while all of them are free.
        """
        while True:
            are_free = all(status == FREE for status in self._port_statuses.values())
            await wait_at_most(None if are_free else PERIOD, self._wake, self._clock)
            self._wake.clear()
            await self._check_ports({port: status for port, status in self._port_statuses.items() if status != FREE})

    async def _check_ports(self, pending: dict[Port, str]) -> None:
        pods = self._pods()
        addresses = self._ips()
        changed = {}
        for port, status in pending.items():
            result = host_ports.format_response(await asyncio.to_thread(find_port_owner, port, addresses, pods))
            if result != FREE:
                self._free_since.pop(port, None)
            elif status != CHECK_REQUEST:
                now = self._clock.monotonic()
                if now - self._free_since.setdefault(port, now) < RESTART_SECONDS:
                    continue
            if result != status:
                changed[port] = result
                self._free_since.pop(port, None)
        if not changed:
            return
        annotations = {host_ports.annotation_key(port): result for port, result in changed.items()}
        try:
            await self._api.patch(node_path(self._node), {"metadata": {"annotations": annotations}})
        except failures() as error:
            log.warning("cannot report host port availability, retrying in %.0f s: %s", PERIOD, error)
            return
        # Cache the results until the watch delivers them, or the same requests would be handled again immediately.
        self._port_statuses = self._port_statuses | changed


def find_port_owner(port: Port, addresses: Iterable[str], pods: Iterable[Pod]) -> str:
    """Returns what uses a port of this node: a pod through its hostPort, or a listening process. Blocks."""
    for pod in pods:
        # No Service is published on a loopback address.
        external = [host_port for host_port in pod_host_ports(pod) if not host_port.hostIP.startswith("127.")]
        if any((host_port.protocol.lower(), host_port.hostPort) == port for host_port in external):
            return f"pod {pod.metadata.namespace}/{pod.metadata.name}"
    return find_listening_process(*port, addresses)
