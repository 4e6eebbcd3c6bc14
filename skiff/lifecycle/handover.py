"""Moves a node's traffic to the other nodes before its pods stop (decision 63).

It stands in for the kubelet, which has exited, and writes only what that may write: the status of its Node and pods,
and its Lease. Every step is bounded, and no failure prevents the stop.
"""

import asyncio
import math
from collections.abc import Awaitable, Callable, Sequence
from contextlib import AsyncExitStack
from dataclasses import dataclass
from typing import TypeVar

from apimachinery import Obj, timestamps
from apimachinery.conditions import find_condition, is_condition_true
from apimachinery.errors import tolerate
from component_base.clock import Clock
from component_base.polling import poll
from component_base.tasks import for_each_concurrently, wait_for_first
from contracts import planned_stop
from contracts.load_balancers import DRAIN_SECONDS
from kube_proxy.services.conntrack import TcpFlow, tcp_flows
from kubeclient.kubeconfig import KubeConfig, KubeConfigError
from kubeclient.request_errors import SuppressRequestErrors, failures
from kubeclient.rest import MERGE_PATCH, RestClient
from skiff.lifecycle import node_traffic
from skiff.lifecycle.node_traffic import NodeTraffic
from skiff.node.config.settings import Layout
from skiff.node.workflow import Reporter

T = TypeVar("T")

NODES = "/api/v1/nodes"
LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases"
#: The limit for each step that only calls the API.
API_SECONDS = 10.0
#: How long the controllers get to move addresses and withdraw endpoints. It covers a leader election.
WITHDRAW_SECONDS = 25.0
#: How long no new connection must have arrived. Other nodes' proxies do not say when they have applied a change.
QUIET_SECONDS = 2.0
POLL_SECONDS = 0.5
RENEW_SECONDS = 5.0
CONCURRENT_WRITES = 8


async def around(
    stop_pods: Callable[[], Awaitable[None]],
    name: str,
    layout: Layout,
    max_wait: float | None,
    clock: Clock,
    report: Reporter,
) -> None:
    """Calls `stop_pods` within the handover of the node `name`, or without one if the node has no credentials."""
    async with AsyncExitStack() as stack:
        try:
            writer, reader = [
                await stack.enter_async_context(RestClient(KubeConfig.load(layout.kubeconfigs / file), "skiff"))
                for file in ("kubelet.conf", "kube-proxy.conf")
            ]
        except (KubeConfigError, OSError):
            await stop_pods()
            return
        await Handover(name, writer, reader, clock, report, max_wait).run(stop_pods)


@dataclass
class Handover:
    name: str
    #: With the kubelet's credentials.
    writer: RestClient
    #: With kube-proxy's credentials, since a kubelet cannot list Nodes and EndpointSlices.
    reader: RestClient
    clock: Clock
    report: Reporter
    #: Caps the waits for the controllers and for clients together, in seconds.
    max_wait: float | None = None
    list_flows: Callable[[], Sequence[TcpFlow]] = tcp_flows

    async def run(self, stop_pods: Callable[[], Awaitable[None]]) -> None:
        """Hands the traffic over, calls `stop_pods`, and reports the pods as stopped. It can be repeated."""
        await wait_for_first(self._hand_over_and_stop(stop_pods), self._renew_lease())

    async def _hand_over_and_stop(self, stop_pods: Callable[[], Awaitable[None]]) -> None:
        has_begun = False
        try:
            has_begun = await self._call(self._begin)
            if has_begun and self.max_wait != 0:
                await self._move_traffic()
        except Exception as error:  # noqa: BLE001 - whatever has failed, the pods must still stop gracefully
            self.report(f"stopping without a handover to other nodes: {_describe(error)}")
        await stop_pods()
        if has_begun:
            try:
                await self._call(self._finish)
            except failures() as error:
                self.report(f"warning: the cluster was not told that the pods have stopped: {_describe(error)}")

    async def _renew_lease(self) -> None:
        """Renews the node's Lease until cancelled, since a failover takes its expiry for the end of all pods."""
        while True:
            with SuppressRequestErrors():
                async with asyncio.timeout(API_SECONDS):
                    spec = {"renewTime": timestamps.format_micro(self.clock.now())}
                    await self.writer.patch(f"{LEASES}/{self.name}", {"spec": spec}, MERGE_PATCH)
            await self.clock.sleep(RENEW_SECONDS)

    async def _call(self, step: Callable[[], Awaitable[T]]) -> T:
        """Runs an idempotent step, with one retry: a write fails if the datastore's leader changes meanwhile."""
        async with asyncio.timeout(API_SECONDS):
            with SuppressRequestErrors():
                return await step()
            await self.clock.sleep(POLL_SECONDS)
            return await step()

    async def _begin(self) -> bool:
        """Marks the node as stopping. Returns False instead if there is nothing to hand over, or nobody to take it."""
        nodes = await self._list(NODES)
        own = next((node for node in nodes if node["metadata"]["name"] == self.name), None)
        if own is None:
            return False
        reason = find_condition(own, "Ready").get("reason")
        if reason == planned_stop.STOPPED:  # `skiff down` stops the unit, which runs `skiff down` again
            return False
        if reason != planned_stop.STOPPING and not node_traffic.inspect(self.name, nodes, (), ()).has_other_node:
            return False
        await self._set_not_ready(planned_stop.STOPPING, "node is shutting down")
        return True

    async def _finish(self) -> None:
        await self._mark_pods_not_ready()
        await self._set_not_ready(planned_stop.STOPPED, "node was shut down")

    async def _set_not_ready(self, reason: str, message: str) -> None:
        now = timestamps.format(self.clock.now())
        ready = {"type": "Ready", "status": "False", "reason": reason, "message": message, "lastHeartbeatTime": now}
        if reason == planned_stop.STOPPING:
            ready["lastTransitionTime"] = now
        await self.writer.patch(f"{NODES}/{self.name}/status", {"status": {"conditions": [ready]}})

    async def _move_traffic(self) -> None:
        self.report("moving this node's traffic to the other nodes")
        latest = math.inf if self.max_wait is None else self.clock.monotonic() + self.max_wait
        async for _ in poll(self.clock, POLL_SECONDS, min(latest - self.clock.monotonic(), WITHDRAW_SECONDS)):
            traffic = await self._call(self._inspect)
            if not traffic.has_other_node:
                self.report("no other node is Ready any more")
                return
            pending = sorted(traffic.pending_addresses | traffic.pending_endpoints)
            if not pending:
                break
        if pending:
            listed = ", ".join(pending[:3]) + (f" and {len(pending) - 3} more" if pending[3:] else "")
            self.report(f"warning: the controller manager has not withdrawn {listed} in time; requests may fail")
        if traffic.pending_endpoints:  # the controller manager has not reacted to the node
            await self._call(self._mark_pods_not_ready)
        if remaining := await self._drain(traffic, min(latest, self.clock.monotonic() + DRAIN_SECONDS)):
            self.report(f"no longer waiting for clients; connections that are still open or new: {remaining}")
        if not pending:
            self.report("traffic is handed over")

    async def _inspect(self) -> NodeTraffic:
        paths = NODES, "/api/v1/services", "/apis/discovery.k8s.io/v1/endpointslices"
        nodes, services, slices = [await self._list(path) for path in paths]
        return node_traffic.inspect(self.name, nodes, services, slices)

    async def _list(self, path: str) -> list[Obj]:
        return (await self.reader.get(path)).get("items") or []

    async def _drain(self, traffic: NodeTraffic, deadline: float) -> int:
        """Waits until no new connections arrive, and those that enter the cluster here have closed.

        A pod finishes its other connections itself, within its grace period. Returns the number of connections that
        were open or new at the deadline.
        """
        quiet_since = self.clock.monotonic()
        known: set[tuple[str, int]] = set()
        async for _ in poll(self.clock, POLL_SECONDS, deadline - quiet_since):
            flows = await asyncio.to_thread(self.list_flows)
            entering = [flow for flow in flows if flow.is_dnat and flow.destination in traffic.released_addresses]
            to_pods = [flow for flow in flows if flow.server in traffic.replaced_endpoints]
            clients = {flow.client for flow in (*entering, *to_pods)}
            now = self.clock.monotonic()
            if new := clients - known:
                quiet_since = now
            known = clients
            active = new | {flow.client for flow in entering if flow.is_open}
            if not active and now - quiet_since >= QUIET_SECONDS:
                break
        return len(active)

    async def _mark_pods_not_ready(self) -> None:
        """Does what the node lifecycle controller would do a minute later. The next kubelet overwrites it."""
        ready = {"type": "Ready", "status": "False", "lastTransitionTime": timestamps.format(self.clock.now())}

        async def mark(meta: Obj) -> None:
            path = f"/api/v1/namespaces/{meta['namespace']}/pods/{meta['name']}/status"
            with tolerate(400, 403, 404, 409, 422):  # it was deleted or replaced, or a policy protects it
                await self.writer.patch(path, {"metadata": {"uid": meta["uid"]}, "status": {"conditions": [ready]}})

        pods = await self.writer.get("/api/v1/pods", {"fieldSelector": f"spec.nodeName={self.name}"})
        ready_pods = [pod["metadata"] for pod in pods.get("items") or () if is_condition_true(pod, "Ready")]
        await for_each_concurrently(ready_pods, mark, CONCURRENT_WRITES)


def _describe(error: Exception) -> str:
    return "the API does not respond" if isinstance(error, TimeoutError) else str(error) or repr(error)
