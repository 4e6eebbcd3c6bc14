"""Reports whether ports of this node are free, for Services of type LoadBalancer.

Requests and results are Node annotations (`kubeclient/contracts/host_ports.py`). A port in use is rechecked every
`PERIOD` seconds, so that a Service gets it soon after it is freed. Without requests this costs nothing.
"""

import asyncio
import logging
from collections.abc import Callable, Iterable, Sequence

from apimachinery import Obj
from component_base.clock import Clock
from component_base.listeners import listener
from component_base.tasks import wait_at_most
from kubeclient.contracts import host_ports
from kubeclient.contracts.host_ports import CHECK_REQUEST, FREE, Port
from kubeclient.failures import failures
from kubelet.api import Api, node_path
from kubelet.pod import Pod
from kubelet.sync.admit import host_ports_of

log = logging.getLogger(__name__)
PERIOD = 10.0
#: How long a port must stay free before it is reported, so that a restarting process can bind it again.
RESTART_SECONDS = 20.0


class HostPortChecker:
    def __init__(
        self, node: str, api: Api, clock: Clock, ips: Callable[[], Sequence[str]], pods: Callable[[], Sequence[Pod]]
    ) -> None:
        """`ips` returns the node's IPs, and `pods` the pods on the node."""
        self._node, self._api, self._clock = node, api, clock
        self._ips, self._pods = ips, pods
        self._notes: dict[Port, str] = {}
        #: Ports that were in use, and since when they are free.
        self._free_since: dict[Port, float] = {}
        self._wake = asyncio.Event()

    def told(self, node: Obj | None) -> None:
        """Reads port check requests from the annotations of an updated Node."""
        annotations = node["metadata"].get("annotations") or {} if node is not None else {}
        notes = host_ports.notes(annotations)
        if notes != self._notes:
            self._notes = notes
            self._wake.set()

    async def run(self) -> None:
        """Checks the requested ports until cancelled; sleeps while all are free."""
        while True:
            are_free = all(note == FREE for note in self._notes.values())
            await wait_at_most(None if are_free else PERIOD, self._wake, self._clock)
            self._wake.clear()
            await self._answer({port: note for port, note in self._notes.items() if note != FREE})

    async def _answer(self, asked: dict[Port, str]) -> None:
        pods, addresses, changed = self._pods(), self._ips(), {}
        for port, note in asked.items():
            text = host_ports.answer(await asyncio.to_thread(holder_of, port, addresses, pods))
            if text != FREE:
                self._free_since.pop(port, None)
            elif note != CHECK_REQUEST:
                now = self._clock.monotonic()
                if now - self._free_since.setdefault(port, now) < RESTART_SECONDS:
                    continue
            if text != note:
                changed[port] = text
                self._free_since.pop(port, None)
        if not changed:
            return
        annotations = {host_ports.annotation(port): text for port, text in changed.items()}
        try:
            await self._api.patch(node_path(self._node), {"metadata": {"annotations": annotations}})
        except failures() as error:
            log.warning("cannot report host port availability, retrying in %.0f s: %s", PERIOD, error)
            return
        # Cache the results until the watch delivers them, or the same requests would be handled again immediately.
        self._notes = self._notes | changed


def holder_of(port: Port, addresses: Iterable[str], pods: Iterable[Pod]) -> str:
    """Returns what uses a port of this node: a pod through its hostPort, or a listening process. Blocks."""
    for pod in pods:
        if any((one.protocol.lower(), one.hostPort) == port for one in host_ports_of(pod)):
            return f"pod {pod.metadata.namespace}/{pod.metadata.name}"
    return listener(*port, addresses)
