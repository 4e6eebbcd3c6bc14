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
from controller_manager.views import Lease, Node, Pod, Taint, by_node, condition, is_true
from kubeclient.events import reference_to
from kubeclient.failures import SuppressFailures
from kubeclient.informer import InformerFactory
from kubeclient.plan import NOTHING, Action, Batches, Event, Patch, Plan, soonest
from kubeclient.rest import MERGE, STRATEGIC, RestClient
from kubeclient.runner import Controller

LEASES = "kube-node-lease"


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
        self._evictions = ZoneEvictionLimiter(rates or EvictionRates())
        self._clock = clock
        self._grace = grace
        self._startup_grace = startup_grace
        self._nodes = informers.of("/api/v1/nodes", Node)
        self._leases = informers.of("/apis/coordination.k8s.io/v1/leases", Lease)
        self._pods = informers.of("/api/v1/pods", Pod)
        self._pods.add_index("node", by_node)
        self._heard: dict[str, NodeHeartbeat] = {}
        self._worked_at = self._busy_since = clock.monotonic()
        #: Node -> the reference for its events.
        self._registered: dict[str, dict[str, Any]] = {}

    def watch(self, enqueue: Callable[[str], None]) -> None:
        def on_node(old: Node | None, new: Node | None) -> None:
            node, now, suspended = new or old, self._clock.monotonic(), self._evictions.suspended
            assert node is not None
            name = node.metadata.name
            if new is None:
                others = self._evictions.forget(name, now)
            else:
                is_ready = is_true(new.status.conditions, "Ready")
                others = self._evictions.observe(name, new.metadata.labels, is_ready, now)
            if suspended and not self._evictions.suspended:
                # The other nodes may have missed heartbeats only because the apiserver was unreachable.
                for heard in self._heard.values():
                    heard.at = now
            for other in (name, *others):
                enqueue(other)

        self._nodes.add_handler(on_node)

        def on_lease(old: Lease | None, new: Lease | None) -> None:
            lease = new or old
            if lease is None or lease.metadata.namespace != LEASES:
                return
            name, node = lease.metadata.name, self._nodes.get(lease.metadata.name)
            if new is None:
                if node is None:
                    self._heard.pop(name, None)  # its kubelet has renewed it after the node was gone
            elif self._is_renewed(name, new.spec.renewTime) and node is not None and node.is_silent:
                enqueue(name)

        self._leases.add_handler(on_lease)

    def _is_renewed(self, name: str, at: str | None) -> bool:
        """Records a Lease's renewTime as a heartbeat. Returns whether it changed."""
        heard = self._heard.get(name)
        if heard is not None and heard.renewed == at:
            return False
        now = self._clock.monotonic()
        self._heard[name] = (
            NodeHeartbeat(at, heard.status, now, heard.was_ready) if heard is not None else NodeHeartbeat(at, (), now)
        )
        return True

    async def prepare(self, key: str) -> None:
        node, now = self._nodes.get(key), self._clock.monotonic()
        if now - self._worked_at > self._grace / 2:
            self._busy_since = now
        self._worked_at = now
        if self._client is None or node is None or node.is_silent or (left := self._time_left(node)) > 0:
            return
        # A timeout noticed this late, without a queue backlog, means this process was paused. Nodes may have been, too.
        if now + left < self._busy_since - self._grace / 2:
            self._heard[key].at = now
            return
        with SuppressFailures():  # on failure, fall back to the cache
            lease = await self._client.get(f"/apis/coordination.k8s.io/v1/namespaces/{LEASES}/leases/{key}")
            self._is_renewed(key, lease["spec"].get("renewTime"))

    def reconcile(self, key: str, now: float) -> Plan:
        node = self._nodes.get(key)
        if node is None:
            self._heard.pop(key, None)
            gone = self._registered.pop(key, None)
            text = f"Node {key} event: Removing Node {key} from Controller"
            return NOTHING if gone is None else Plan([[Event(gone, "Normal", "RemovingNode", text)]])
        left = self._time_left(node)
        changed = unreachable_status(node, now) if left <= 0 and not node.is_silent else None
        path = f"/api/v1/nodes/{key}"
        batch: list[Action] = []
        reference = {"apiVersion": "v1", "kind": "Node", "name": key, "uid": node.metadata.uid}
        if self._registered.get(key) != reference:  # once after each start of this controller, as in upstream
            self._registered[key] = reference
            text = f"Node {key} event: Registered Node {key} in Controller"
            batch.append(Event(reference, "Normal", "RegisteredNode", text))
        if changed:
            batch.append(Patch(f"{path}/status", {"status": changed}, STRATEGIC))
            self._heard[key].was_ready = is_true(node.status.conditions, "Ready")
            if self._heard[key].was_ready:
                text = f"Node {key} status is now: NodeNotReady"
                batch.append(Event(reference, "Normal", "NodeNotReady", text))
        # Taints wait until the watch shows the new conditions. Then the node's resourceVersion is known, and the zone's
        # state includes all nodes that became unreachable at the same time.
        taints = desired_taints(node, now)
        wait = None if changed else self._may_evict(node, taints)
        if wait != 0:
            taints = [taint for taint in taints if not is_eviction_taint(taint)]
        if not changed and _keys(taints) != _keys(node.spec.taints):
            meta = {"resourceVersion": node.metadata.resourceVersion}
            body = {"metadata": meta, "spec": {"taints": msgspec.to_builtins(taints) or None}}
            batch.append(Patch(path, body, MERGE))
        labels = node.metadata.labels
        older = {f"beta.{name}": labels[name] for name in ("kubernetes.io/os", "kubernetes.io/arch") if name in labels}
        if not older.items() <= labels.items():
            batch.append(Patch(path, {"metadata": {"labels": older}}, MERGE))
        # A node that reports NotReady itself also reports the status of its pods.
        is_lost = self._heard[key].was_ready and (changed or node.is_silent)
        pods = self._unready_pods(key, now) if is_lost else []
        # An unreachable node needs no timer: its next heartbeat enqueues it.
        again = left + 0.1 if left > 0 else None
        return Plan([[action] for action in batch], soonest(wait or None, again), apart=pods)

    def _may_evict(self, node: Node, taints: Sequence[Taint]) -> float | None:
        """0 if the node may get the taints that evict its pods; seconds to wait; None if the time is unknown."""
        if not any(map(is_eviction_taint, taints)):
            return 0
        if self._evictions.suspended:
            return None
        if any(map(is_eviction_taint, node.spec.taints)):
            return 0  # one eviction taint replaces the other
        return self._evictions.wait(node.metadata.name, self._clock.monotonic())

    def _time_left(self, node: Node) -> float:
        """Seconds until the node counts as unreachable; zero or negative if it does."""
        name, now = node.metadata.name, self._clock.monotonic()
        ready = condition(node.status.conditions, "Ready")  # problem detectors update others even without a kubelet
        shown = () if ready is None else (ready.lastHeartbeatTime,)
        heard = self._heard.setdefault(name, NodeHeartbeat(None, shown, now))
        if heard.status != shown:
            if heard.status or not node.is_silent:
                heard.at = now
            heard.status = shown
        return heard.at + (self._startup_grace if ready is None else self._grace) - now

    def _unready_pods(self, node: str, now: float) -> list[Batches]:
        """Marks the pods of an unreachable node as not ready, so that endpoints no longer include them."""
        marks: list[Batches] = []
        for pod in self._pods.indexed("node", node):
            if pod.is_terminal or not pod.is_ready:
                continue
            change = {"type": "Ready", "status": "False", "lastTransitionTime": timestamps.format(now)}
            path = f"/api/v1/namespaces/{pod.metadata.namespace}/pods/{pod.metadata.name}/status"
            body = {"metadata": {"uid": pod.metadata.uid}, "status": {"conditions": [change]}}
            event = Event(reference_to("v1", "Pod", pod.metadata), "Warning", "NodeNotReady", "Node is not ready")
            marks.append([[Patch(path, body, STRATEGIC)], [event]])
        return marks


def _keys(taints: Sequence[Any]) -> set[tuple[str, str, str]]:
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
OWN_TAINTS = frozenset({NOT_READY, UNREACHABLE, UNSCHEDULABLE, *CONDITION_TAINTS.values()})
WATCHED = ("Ready", "MemoryPressure", "DiskPressure", "PIDPressure")


@dataclass(slots=True)
class NodeHeartbeat:
    """The last observed heartbeat of a node."""

    renewed: str | None
    status: tuple[str | None, ...]  # the heartbeat of Ready; empty without that condition
    at: float
    #: Whether the node was Ready before it became unreachable.
    was_ready: bool = True


def unreachable_status(node: Node, now: float) -> dict[str, Any]:
    """A strategic merge patch by which all watched conditions become Unknown; missing ones are added at the end."""
    changed, order = [], dict.fromkeys([*(one.type for one in node.status.conditions), *WATCHED])
    for kind in (one for one in order if one in WATCHED):
        old = condition(node.status.conditions, kind)
        new = {"type": kind, "status": "Unknown", "lastTransitionTime": timestamps.format(now)}
        if old is None:
            new |= {"reason": "NodeStatusNeverUpdated", "message": "Kubelet never posted node status."}
            changed.append({**new, "lastHeartbeatTime": node.metadata.creationTimestamp})
        elif old.status != "Unknown":
            new |= {"reason": "NodeStatusUnknown", "message": "Kubelet stopped posting node status."}
            changed.append({**new, "lastHeartbeatTime": old.lastHeartbeatTime})
    return {"$setElementOrder/conditions": [{"type": kind} for kind in order], "conditions": changed}


def desired_taints(node: Node, now: float) -> list[Taint]:
    """All taints for the node: its other taints, and those that follow from its conditions."""
    known = {c.type: c.status for c in node.status.conditions}
    taint_key = {"False": NOT_READY, "Unknown": UNREACHABLE}.get(known.get("Ready", ""))
    effects = [(taint_key, "NoSchedule"), (taint_key, "NoExecute")] if taint_key else []
    if "Ready" not in known:  # without a Ready condition, keep the eviction taints as they are
        effects += [(t.key, t.effect) for t in node.spec.taints if is_eviction_taint(t)]
    effects += [(key, "NoSchedule") for kind, key in CONDITION_TAINTS.items() if known.get(kind) == "True"]
    if node.spec.unschedulable:
        effects.append((UNSCHEDULABLE, "NoSchedule"))
    present = {(t.key, t.effect): t for t in node.spec.taints}
    result = [
        t for t in node.spec.taints if not (is_eviction_taint(t) or (t.key in OWN_TAINTS and t.effect == "NoSchedule"))
    ]
    added = timestamps.format(now)
    return result + [present.get(one) or Taint(*one, timeAdded=added) for one in effects]


def is_eviction_taint(taint: Taint) -> bool:
    """Returns whether this is the not-ready or unreachable taint with the effect NoExecute."""
    return taint.effect == "NoExecute" and taint.key in (NOT_READY, UNREACHABLE)
