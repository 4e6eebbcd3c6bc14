"""The node's heartbeat: renews a Lease in kube-node-lease, four times within its duration."""

import asyncio
import logging
from collections.abc import Callable

from apimachinery import Obj, timestamps
from apimachinery.errors import StatusError, tolerate
from component_base.backoff import Backoff
from component_base.clock import Clock
from kubeclient.request_errors import failures
from kubelet.api import ApiServerClient

log = logging.getLogger(__name__)
LEASES_PATH = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases"
FIRST_DELAY = 0.2
MAX_DELAY = 7.0


class NodeLease:
    def __init__(self, api: ApiServerClient, clock: Clock, name: str, lease_duration: int) -> None:
        self._api = api
        self._clock = clock
        self._name = name
        self._lease_duration = lease_duration
        self._lease: Obj | None = None

    async def run(self, node_uid: Callable[[], str]) -> None:
        """Renews the node's Lease until cancelled. Pauses while its owner, the Node, does not exist (UID "")."""
        backoff = Backoff(FIRST_DELAY, MAX_DELAY)
        while True:
            try:
                if uid := node_uid():
                    # A hanging request must not use up the lease.
                    async with asyncio.timeout(min(self._lease_duration / 4, 10)):
                        await self.renew(uid)
            except failures() as error:
                reason = str(error) or type(error).__name__
                log.warning("cannot renew the node's lease, retrying in %.1f s: %s", backoff.delay, reason)
                if isinstance(error, StatusError) and error.code != 429:  # or a busy server gets twice the requests
                    self._lease = None
                await self._clock.sleep(backoff.step())
                continue
            backoff.reset()
            period = self._lease_duration / 4
            # Align with the renewals of this host's scheduler and controllers, so that they share a datastore fsync.
            await self._clock.sleep(period - self._clock.monotonic() % period)

    async def renew(self, node_uid: str) -> None:
        path = f"{LEASES_PATH}/{self._name}"
        if self._lease is None:
            with tolerate(404):
                self._lease = await self._api.get(path)
        spec = {
            "holderIdentity": self._name,
            "leaseDurationSeconds": self._lease_duration,
            "renewTime": timestamps.format_micro(self._clock.now()),
        }
        if self._lease is None:
            owner = {"apiVersion": "v1", "kind": "Node", "name": self._name, "uid": node_uid}
            metadata = {"name": self._name, "namespace": "kube-node-lease", "ownerReferences": [owner]}
            body = {"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": metadata, "spec": spec}
            self._lease = await self._api.create(LEASES_PATH, body)
            return
        self._lease = await self._api.replace(path, {**self._lease, "spec": {**self._lease.get("spec", {}), **spec}})
