"""The node lifecycle controller: marks nodes without heartbeats Unknown and their pods unready, and taints nodes by
condition (upstream's pkg/controller/nodelifecycle).

A node is alive while this process sees changes of its Lease or of Ready's heartbeat: other hosts' clocks do not matter.
Taints that evict pods come at the rate of the node's zone (`eviction_rate.py`), and not while no zone has a node that
reports.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any

import msgspec

from apimachinery import timestamps
from component_base.clock import Clock
from controller_manager.node.eviction_rate import EvictionRates, ZoneEvictionLimiter
from controller_manager.views import Lease, Node, Pod, Taint, find_condition, index_pod_by_node
from kubeclient.controller_runner import Controller
from kubeclient.events import build_object_reference
from kubeclient.informer import InformerFactory
from kubeclient.reconcile_plan import EMPTY_PLAN, Action, Batches, Event, Patch, Plan, min_delay
from kubeclient.request_errors import SuppressRequestErrors
from kubeclient.rest import MERGE_PATCH, STRATEGIC_MERGE_PATCH, RestClient

LEASE_NAMESPACE = "kube-node-lease"


class NodeLifecycleController(Controller):
    name = "nodelifecycle"

    def __init__(
        self,
        informers: InformerFactory,
        clock: Clock,
        grace: float,
        startup_grace: float = 60.0,
        rates: EvictionRates | None = None,
        client: RestClient | None = None,
    ) -> None:
        """A node is unreachable after `grace` seconds without a heartbeat, a new node after `startup_grace`.

        With a `client`, the live Lease is read first, since the watch may lag.
        """
        self._client = client
        self._eviction_limiter = ZoneEvictionLimiter(rates or EvictionRates())
        self._clock = clock
        self._grace = grace
        self._startup_grace = startup_grace
        self._nodes = informers.informer_for("/api/v1/nodes", Node)
        self._leases = informers.informer_for("/apis/coordination.k8s.io/v1/leases", Lease)
        self._pods = informers.informer_for("/api/v1/pods", Pod)
        self._pods.add_index("node", index_pod_by_node)
        self._heartbeats: dict[str, NodeHeartbeat] = {}
        self._last_sync_at = self._busy_since = clock.monotonic()
        #: Node -> the reference for its events.
        self._registered: dict[str, dict[str, Any]] = {}

    def watch(self, enqueue: Callable[[str], None]) -> None:
        def on_node(old: Node | None, new: Node | None) -> None:
            node = new or old
            now = self._clock.monotonic()
            suspended = self._eviction_limiter.suspended
            assert node is not None
            name = node.metadata.name
            if new is None:
                to_requeue = self._eviction_limiter.forget(name, now)
            else:
                to_requeue = self._eviction_limiter.observe(name, new.metadata.labels, new.is_healthy, now)
            if suspended and not self._eviction_limiter.suspended:
                # The other nodes may have missed heartbeats only because the apiserver was unreachable.
                for heartbeat in self._heartbeats.values():
                    heartbeat.observed_at = now
            for other in (name, *to_requeue):
                enqueue(other)

        self._nodes.add_handler(on_node)

        def on_lease(old: Lease | None, new: Lease | None) -> None:
            lease = new or old
            if lease is None or lease.metadata.namespace != LEASE_NAMESPACE:
                return
            name, node = lease.metadata.name, self._nodes.get(lease.metadata.name)
            if new is None:
                if node is None:
                    self._heartbeats.pop(name, None)  # its kubelet has renewed it after the node was gone
            elif self._observe_lease(name, new.spec.renewTime) and node is not None and node.is_unreachable:
                enqueue(name)

        self._leases.add_handler(on_lease)

    def _observe_lease(self, name: str, renew_time: str | None) -> bool:
        """Records a Lease's renewTime as a heartbeat. Returns whether it changed."""
        heartbeat = self._heartbeats.get(name)
        if heartbeat is not None and heartbeat.renew_time == renew_time:
            return False
        now = self._clock.monotonic()
        self._heartbeats[name] = (
            NodeHeartbeat(renew_time, heartbeat.status, now, heartbeat.was_ready)
            if heartbeat is not None
            else NodeHeartbeat(renew_time, (), now)
        )
        return True

    async def prepare(self, key: str) -> None:
        node = self._nodes.get(key)
        now = self._clock.monotonic()
        if now - self._last_sync_at > self._grace / 2:
            self._busy_since = now
        self._last_sync_at = now
        if (
            self._client is None
            or node is None
            or node.is_unreachable
            or (remaining := self._grace_remaining(node)) > 0
        ):
            return
        # A timeout noticed this late, without a queue backlog, means this process was paused. Nodes may have been, too.
        if now + remaining < self._busy_since - self._grace / 2:
            self._heartbeats[key].observed_at = now
            return
        with SuppressRequestErrors():  # on failure, fall back to the cache
            lease = await self._client.get(f"/apis/coordination.k8s.io/v1/namespaces/{LEASE_NAMESPACE}/leases/{key}")
            self._observe_lease(key, lease["spec"].get("renewTime"))

    def reconcile(self, key: str, now: float) -> Plan:
        node = self._nodes.get(key)
        if node is None:
            self._heartbeats.pop(key, None)
            removed = self._registered.pop(key, None)
            message = f"Node {key} event: Removing Node {key} from Controller"
            return EMPTY_PLAN if removed is None else Plan([[Event(removed, "Normal", "RemovingNode", message)]])
        remaining = self._grace_remaining(node)
        status_patch = unreachable_status(node, now) if remaining <= 0 and not node.is_unreachable else None
        path = f"/api/v1/nodes/{key}"
        batch: list[Action] = []
        reference = {"apiVersion": "v1", "kind": "Node", "name": key, "uid": node.metadata.uid}
        if self._registered.get(key) != reference:  # once after each start of this controller, as in upstream
            self._registered[key] = reference
            message = f"Node {key} event: Registered Node {key} in Controller"
            batch.append(Event(reference, "Normal", "RegisteredNode", message))
        if status_patch:
            batch.append(Patch(f"{path}/status", {"status": status_patch}, STRATEGIC_MERGE_PATCH))
            self._heartbeats[key].was_ready = node.is_healthy
            if self._heartbeats[key].was_ready:
                message = f"Node {key} status is now: NodeNotReady"
                batch.append(Event(reference, "Normal", "NodeNotReady", message))
        # Taints wait until the watch shows the new conditions. Then the node's resourceVersion is known, and the zone's
        # state includes all nodes that became unreachable at the same time.
        taints = desired_taints(node, now)
        wait = None if status_patch else self._eviction_delay(node, taints)
        if wait != 0:
            taints = [taint for taint in taints if not is_eviction_taint(taint)]
        if not status_patch and _taint_keys(taints) != _taint_keys(node.spec.taints):
            meta = {"resourceVersion": node.metadata.resourceVersion}
            body = {"metadata": meta, "spec": {"taints": msgspec.to_builtins(taints) or None}}
            batch.append(Patch(path, body, MERGE_PATCH))
        labels = node.metadata.labels
        beta_labels = {
            f"beta.{name}": labels[name] for name in ("kubernetes.io/os", "kubernetes.io/arch") if name in labels
        }
        if not beta_labels.items() <= labels.items():
            batch.append(Patch(path, {"metadata": {"labels": beta_labels}}, MERGE_PATCH))
        # A node that reports NotReady itself also reports the status of its pods.
        is_unreachable = self._heartbeats[key].was_ready and (status_patch or node.is_unreachable)
        pods = self._mark_pods_not_ready(key, now) if is_unreachable else []
        # An unreachable node needs no timer: its next heartbeat enqueues it.
        requeue_after = remaining + 0.1 if remaining > 0 else None
        return Plan([[action] for action in batch], min_delay(wait or None, requeue_after), independent=pods)

    def _eviction_delay(self, node: Node, taints: Sequence[Taint]) -> float | None:
        """0 if the node may get the taints that evict its pods; seconds to wait; None if the time is unknown."""
        if not any(map(is_eviction_taint, taints)):
            return 0
        if self._eviction_limiter.suspended:
            return None
        if any(map(is_eviction_taint, node.spec.taints)):
            return 0  # one eviction taint replaces the other
        return self._eviction_limiter.eviction_delay(node.metadata.name, self._clock.monotonic())

    def _grace_remaining(self, node: Node) -> float:
        """Seconds until the node counts as unreachable; zero or negative if it does."""
        name = node.metadata.name
        now = self._clock.monotonic()
        ready = find_condition(
            node.status.conditions, "Ready"
        )  # problem detectors update others even without a kubelet
        ready_heartbeat = () if ready is None else (ready.lastHeartbeatTime,)
        heartbeat = self._heartbeats.setdefault(name, NodeHeartbeat(None, ready_heartbeat, now))
        if heartbeat.status != ready_heartbeat:
            if heartbeat.status or not node.is_unreachable:
                heartbeat.observed_at = now
            heartbeat.status = ready_heartbeat
        return heartbeat.observed_at + (self._startup_grace if ready is None else self._grace) - now

    def _mark_pods_not_ready(self, node: str, now: float) -> list[Batches]:
        """Marks the pods of an unreachable node as not ready, so that endpoints no longer include them."""
        plans: list[Batches] = []
        for pod in self._pods.by_index("node", node):
            if pod.is_terminal or not pod.is_ready:
                continue
            not_ready = {"type": "Ready", "status": "False", "lastTransitionTime": timestamps.format(now)}
            path = f"/api/v1/namespaces/{pod.metadata.namespace}/pods/{pod.metadata.name}/status"
            body = {"metadata": {"uid": pod.metadata.uid}, "status": {"conditions": [not_ready]}}
            event = Event(
                build_object_reference("v1", "Pod", pod.metadata), "Warning", "NodeNotReady", "Node is not ready"
            )
            plans.append([[Patch(path, body, STRATEGIC_MERGE_PATCH)], [event]])
        return plans


def _taint_keys(taints: Sequence[Any]) -> set[tuple[str, str, str]]:
    return {(t.key, t.effect, t.value) for t in taints}


NOT_READY = "node.kubernetes.io/not-ready"
UNREACHABLE = "node.kubernetes.io/unreachable"
UNSCHEDULABLE = "node.kubernetes.io/unschedulable"
CONDITION_TAINTS = {
    "MemoryPressure": "node.kubernetes.io/memory-pressure",
    "DiskPressure": "node.kubernetes.io/disk-pressure",
    "PIDPressure": "node.kubernetes.io/pid-pressure",
    "NetworkUnavailable": "node.kubernetes.io/network-unavailable",
}
MANAGED_TAINTS = frozenset({NOT_READY, UNREACHABLE, UNSCHEDULABLE, *CONDITION_TAINTS.values()})
MONITORED_CONDITIONS = ("Ready", "MemoryPressure", "DiskPressure", "PIDPressure")


@dataclass(slots=True)
class NodeHeartbeat:
    """The last observed heartbeat of a node."""

    renew_time: str | None
    status: tuple[str | None, ...]  # the heartbeat of Ready; empty without that condition
    observed_at: float
    #: Whether the node was Ready or withdrawn before it became unreachable.
    was_ready: bool = True


def unreachable_status(node: Node, now: float) -> dict[str, Any]:
    """Returns a strategic merge patch that sets an unreachable node's monitored conditions to Unknown.

    Conditions that the node lacks are appended.
    """
    changed = []
    order = dict.fromkeys([*(c.type for c in node.status.conditions), *MONITORED_CONDITIONS])
    for condition_type in (name for name in order if name in MONITORED_CONDITIONS):
        old = find_condition(node.status.conditions, condition_type)
        new = {"type": condition_type, "status": "Unknown", "lastTransitionTime": timestamps.format(now)}
        if old is None:
            new |= {"reason": "NodeStatusNeverUpdated", "message": "Kubelet never posted node status."}
            changed.append({**new, "lastHeartbeatTime": node.metadata.creationTimestamp})
        elif old.status != "Unknown":
            new |= {"reason": "NodeStatusUnknown", "message": "Kubelet stopped posting node status."}
            changed.append({**new, "lastHeartbeatTime": old.lastHeartbeatTime})
    return {
        "$setElementOrder/conditions": [{"type": condition_type} for condition_type in order],
        "conditions": changed,
    }


def desired_taints(node: Node, now: float) -> list[Taint]:
    """Returns the full list of taints that a node should have: those derived from its conditions, such as not-ready,
    plus its unrelated existing taints.
    """
    statuses = {c.type: c.status for c in node.status.conditions}
    taint_key = {"False": NOT_READY, "Unknown": UNREACHABLE}.get(statuses.get("Ready", ""))
    effects = [(taint_key, "NoSchedule")] if taint_key else []
    if taint_key and not node.is_withdrawn:
        effects.append((taint_key, "NoExecute"))
    if "Ready" not in statuses:  # without a Ready condition, keep the eviction taints as they are
        effects += [(t.key, t.effect) for t in node.spec.taints if is_eviction_taint(t)]
    effects += [
        (key, "NoSchedule")
        for condition_type, key in CONDITION_TAINTS.items()
        if statuses.get(condition_type) == "True"
    ]
    if node.spec.unschedulable:
        effects.append((UNSCHEDULABLE, "NoSchedule"))
    existing = {(t.key, t.effect): t for t in node.spec.taints}
    result = [
        t
        for t in node.spec.taints
        if not (is_eviction_taint(t) or (t.key in MANAGED_TAINTS and t.effect == "NoSchedule"))
    ]
    time_added = timestamps.format(now)
    return result + [existing.get(key_effect) or Taint(*key_effect, timeAdded=time_added) for key_effect in effects]


def is_eviction_taint(taint: Taint) -> bool:
    """Returns whether this is the not-ready or unreachable taint with the effect NoExecute."""
    return taint.effect == "NoExecute" and taint.key in (NOT_READY, UNREACHABLE)
