"""Writes this node's record and condition to its Node.

It uses the kubelet's credentials, which NodeRestriction limits to that Node. The proxy's own user writes no Nodes.
"""

import asyncio
import logging
from collections.abc import Sequence

from apimachinery import timestamps
from apimachinery.conditions import find_condition
from apimachinery.selectable import PEER_ANNOTATION
from component_base.clock import Clock
from contracts.pod_network import CONDITION
from kubeclient.events import EventRecorder
from kubeclient.kubeconfig import KubeConfig, KubeConfigError
from kubeclient.request_errors import failures
from kubeclient.rest import RestClient

log = logging.getLogger(__name__)
RETRY_SECONDS = 3.0
MAX_ERRORS = 5


class NodeReporter:
    def __init__(self, name: str, kubeconfig: str, recorder: EventRecorder, clock: Clock) -> None:
        self._name = name
        self._kubeconfig = kubeconfig
        self._recorder = recorder
        self._clock = clock
        self._record = self._message = ""
        self._warnings: Sequence[str] = ()
        self._dirty = asyncio.Event()

    def report(self, record: str, published: str, errors: Sequence[str], warnings: Sequence[str]) -> None:
        """Schedules an update of this Node's pod network annotation and condition, if they have changed.

        `record` is the desired annotation value, and `published` its current value on the Node.
        """
        # As in the kubelet's events, the name stands for the UID: `kubectl describe node` searches for that.
        node = {"apiVersion": "v1", "kind": "Node", "name": self._name, "uid": self._name}
        message = "; ".join(errors[:MAX_ERRORS])
        if message and message != self._message:
            self._recorder.event(node, "Warning", "FailedToCreateRoute", message)
        for warning in set(warnings).difference(self._warnings):
            self._recorder.event(node, "Warning", "UnencryptedPodTraffic", warning)
        if self._kubeconfig and (record != published or (record, message) != (self._record, self._message)):
            self._dirty.set()
        self._record, self._message, self._warnings = record, message, warnings

    async def run(self) -> None:
        """Writes pod network status updates to this Node until cancelled.

        Runs as a separate task, so that tunnels can fail over while the apiserver is down.
        """
        last_error = ""
        while True:
            await self._dirty.wait()
            self._dirty.clear()
            try:
                # Loaded each time: the kubelet writes it after it has joined, and rotates its certificate.
                async with RestClient(KubeConfig.load(self._kubeconfig), "kube-proxy", self._clock) as client:
                    await self.write(client)
                last_error = ""
            except failures(KubeConfigError) as error:
                if str(error) != last_error:
                    log.warning("cannot publish this node's part of the pod network: %s", error)
                last_error = str(error)
                self._dirty.set()
                await self._clock.sleep(RETRY_SECONDS)

    async def write(self, client: RestClient) -> None:
        """Patches this Node's pod network annotation and condition where they are outdated.

        The condition is added only once an error has occurred.
        """
        path = f"/api/v1/nodes/{self._name}"
        if (node := await client.find(path)) is None:
            return
        if (node["metadata"].get("annotations") or {}).get(PEER_ANNOTATION) != self._record:
            # Through the status: admission webhooks for `nodes` may be unreachable until the record is there.
            await client.patch(f"{path}/status", {"metadata": {"annotations": {PEER_ANNOTATION: self._record}}})
        current = find_condition(node, CONDITION)
        message = self._message or "the routes to all nodes are set"
        if (current or self._message) and current.get("message") != message:
            now = timestamps.format(self._clock.now())
            status, reason = ("True", "FailedToCreateRoute") if self._message else ("False", "RouteCreated")
            update = {"type": CONDITION, "status": status, "reason": reason, "message": message}
            update["lastHeartbeatTime"] = now
            if current.get("status") != status:
                update["lastTransitionTime"] = now
            await client.patch(f"{path}/status", {"status": {"conditions": [update]}})
