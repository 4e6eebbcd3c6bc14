"""Deletes pods because of NoExecute taints that they do not tolerate: those of their nodes and of devices that they use
(upstream's pkg/controller/tainteviction and pkg/controller/devicetainteviction).

A taint that no toleration matches evicts a pod at once, also a finished one. Otherwise the smallest `tolerationSeconds`
counts, from the time when pod and taint are first seen together; `timeAdded` does not matter. That deadline stays as it
is until the pod tolerates all taints for ever, or they are gone: then an event says that it is cancelled.

A device's taint comes from its driver, in a ResourceSlice, or from a DeviceTaintRule (KEP-5055). The status of a rule
says how many pods are evicted because of it; with the effect None, how many would.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from math import inf

from apimachinery import Obj, timestamps
from contracts import devices
from controller_manager.resourceclaim.controller import claim_keys
from controller_manager.views import Node, Pod, Taint, index_pod_by_node
from kinds.podspec.node_matching import Toleration, tolerates
from kubeclient.controller_runner import Controller
from kubeclient.events import build_object_reference
from kubeclient.informer import InformerFactory
from kubeclient.reconcile_plan import EMPTY_PLAN, Delete, Event, Patch, Plan
from kubeclient.rest import STRATEGIC_MERGE_PATCH
from kubeclient.views import disruption_target_patch


def toleration_seconds(pod: Pod, taints: Sequence[Taint]) -> float | None:
    """Returns how many seconds the pod tolerates the taints, or None for forever."""
    limits: list[float] = []
    for taint in taints:
        first = next((t for t in pod.spec.tolerations if tolerates(t, taint)), None)
        if first is None:
            return 0.0
        if first.tolerationSeconds is not None:
            limits.append(max(0.0, float(first.tolerationSeconds)))
    return min(limits, default=None)


class TaintEvictionControllerBase(Controller):
    """The base of the taint eviction controllers: deletes a pod at the deadline that a subclass computes."""

    #: The event reason, and the reason and message prefix of the DisruptionTarget condition.
    event = "TaintManagerEviction"
    reason, manager = "DeletionByTaintManager", "Taint manager"

    def __init__(self, informers: InformerFactory) -> None:
        self._pods = informers.informer_for("/api/v1/pods", Pod)
        #: Pod key -> (eviction deadline, the pod's object reference).
        self._deadlines: dict[str, tuple[float, Obj]] = {}

    def _scheduled_deadline(self, key: str, pod: Pod | None) -> float | None:
        deadline, reference = self._deadlines.get(key, (None, {}))
        return deadline if pod is None or pod.metadata.uid == reference.get("uid") else None

    def _plan_eviction(self, key: str, pod: Pod | None, deadline: float | None, now: float) -> Plan:
        """Evicts the pod at `deadline`, or cancels a scheduled eviction if that is None."""
        previous = self._scheduled_deadline(key, pod)
        if pod is None or deadline is None:
            _, reference = self._deadlines.pop(key, (None, {}))
            if previous is None or previous <= now:
                return EMPTY_PLAN
            return Plan([[Event(reference, "Normal", self.event, f"Cancelling deletion of Pod {key}")]])
        meta = pod.metadata
        reference = build_object_reference("v1", "Pod", pod.metadata)
        self._deadlines[key] = deadline, reference
        if deadline > now:
            return Plan(requeue_after=deadline - now)
        path = f"/api/v1/namespaces/{meta.namespace}/pods/{meta.name}"
        message = f"{self.manager}: deleting due to NoExecute taint"
        status = disruption_target_patch(pod.status.conditions, meta.generation, self.reason, message, now)
        status_patch = Patch(f"{path}/status", {"metadata": {"uid": meta.uid}, "status": status}, STRATEGIC_MERGE_PATCH)
        event = Event(reference, "Normal", self.event, f"Marking for deletion Pod {key}")
        return Plan([[event], [status_patch], [Delete(path, meta.uid)]])


class TaintEvictionController(TaintEvictionControllerBase):
    name = "taint-eviction-controller"

    def __init__(self, informers: InformerFactory) -> None:
        super().__init__(informers)
        self._nodes = informers.informer_for("/api/v1/nodes", Node)
        self._pods.add_index("node", index_pod_by_node)

    def watch(self, enqueue: Callable[[str], None]) -> None:
        def on_node(old: Node | None, new: Node | None) -> None:
            if new is not None and (old is None or old.spec.taints != new.spec.taints):
                for pod in self._pods.by_index("node", new.metadata.name):
                    enqueue(pod.metadata.key)

        def on_pod(old: Pod | None, new: Pod | None) -> None:
            if new is None:
                if old is not None and old.metadata.key in self._deadlines:
                    enqueue(old.metadata.key)
            elif new.spec.nodeName and (old is None or old.spec != new.spec or old.metadata.uid != new.metadata.uid):
                enqueue(new.metadata.key)

        self._nodes.add_handler(on_node)
        self._pods.add_handler(on_pod)

    def reconcile(self, key: str, now: float) -> Plan:
        pod = self._pods.get(key)
        node = self._nodes.get(pod.spec.nodeName) if pod is not None else None
        taints = [t for t in node.spec.taints if t.effect == "NoExecute"] if node is not None else []
        seconds = toleration_seconds(pod, taints) if pod is not None else None
        deadline = self._scheduled_deadline(key, pod)
        if seconds is not None and (deadline is None or not seconds):
            deadline = now + seconds
        return self._plan_eviction(key, pod, deadline if seconds is not None else None, now)


_RULE_KEY_PREFIX = "rule:"
EVICTION_IN_PROGRESS = "EvictionInProgress"
#: The minimum interval between status updates of a rule.
STATUS_INTERVAL_SECONDS = 10.0


class DeviceTaintEvictionController(TaintEvictionControllerBase):
    name = "device-taint-eviction-controller"
    event = "DeviceTaintManagerEviction"
    reason, manager = "DeletionByDeviceTaintManager", "Device Taint manager"

    def __init__(self, informers: InformerFactory) -> None:
        super().__init__(informers)
        self._claims = informers.informer_for(devices.CLAIMS, devices.ResourceClaim)
        self._slices = informers.informer_for(devices.SLICES, devices.ResourceSlice)
        self._rules = informers.informer_for(devices.TAINT_RULES, devices.DeviceTaintRule)
        #: The taints of the published devices; None if they have changed.
        self._taints_by_device: dict[devices.DeviceId, list[devices.DeviceTaint]] | None = None
        #: Pod UID -> the rules that caused its eviction; and the number of evicted pods per rule.
        self._evicting: dict[str, set[str]] = {}
        self._evicted_counts: Counter[str] = Counter()
        self._enqueue: Callable[[str], None] = lambda key: None

    def watch(self, enqueue: Callable[[str], None]) -> None:
        self._enqueue = enqueue

        def consumer_keys(claim: devices.ResourceClaim) -> list[str]:
            return [f"{claim.metadata.namespace}/{consumer.name}" for consumer in claim.status.reservedFor]

        def enqueue_all_consumers() -> None:
            for pod in {pod for claim in self._claims.values() for pod in consumer_keys(claim)}:
                enqueue(pod)

        def on_pod(old: Pod | None, new: Pod | None) -> None:
            if new is None or new.metadata.deletionTimestamp is not None:
                uid = (new or old).metadata.uid  # type: ignore[union-attr]
                self._evicted_counts.update(self._evicting.pop(uid, set()))
            elif claim_keys(new) and (old is None or old.spec.nodeName != new.spec.nodeName):
                enqueue(new.metadata.key)

        def on_slice(old: devices.ResourceSlice | None, new: devices.ResourceSlice | None) -> None:
            self._taints_by_device = None
            if any(device.taints for s in (old, new) if s is not None for device in s.spec.devices):
                enqueue_all_consumers()

        def on_rule(old: devices.DeviceTaintRule | None, new: devices.DeviceTaintRule | None) -> None:
            if old is not None and new is not None and old.spec == new.spec:
                return
            if new is not None:
                enqueue(_RULE_KEY_PREFIX + new.metadata.name)
            elif old is not None:
                del self._evicted_counts[old.metadata.name]
            enqueue_all_consumers()

        self._claims.add_key_handler(enqueue, consumer_keys)
        self._pods.add_handler(on_pod)
        self._slices.add_handler(on_slice)
        self._rules.add_handler(on_rule)

    def reconcile(self, key: str, now: float) -> Plan:
        if key.startswith(_RULE_KEY_PREFIX):
            rule = self._rules.get(key.removeprefix(_RULE_KEY_PREFIX))
            return self._update_rule_status(rule, now) if rule is not None else EMPTY_PLAN
        pod = self._pods.get(key)
        if pod is None or pod.metadata.deletionTimestamp is not None:
            self._deadlines.pop(key, None)
            return EMPTY_PLAN
        deadline, rule_names = self._eviction_deadline(
            pod, [r for r in self._rules.values() if r.spec.taint.effect == "NoExecute"]
        )
        for name in rule_names:
            self._enqueue(_RULE_KEY_PREFIX + name)
        if deadline <= now:
            self._evicting[pod.metadata.uid] = rule_names
        return self._plan_eviction(key, pod, deadline if deadline < inf else None, now)

    def _eviction_deadline(self, pod: Pod, rules: Iterable[devices.DeviceTaintRule]) -> tuple[float, set[str]]:
        """Returns the pod's eviction time, treating the rules' taints as NoExecute, and the names of the causing
        rules.
        """
        deadline = inf
        rule_names = set[str]()
        for claim in map(self._claims.get, claim_keys(pod) if pod.spec.nodeName else ()):
            if claim is None or claim.status.allocation is None or not claim.is_reserved_for(pod.metadata.uid):
                continue
            for device in claim.status.allocation.devices.results:
                taints = [(t, "") for t in self._device_taints().get(device.id, ()) if t.effect == "NoExecute"]
                taints += [(r.spec.taint, r.metadata.name) for r in rules if r.spec.selects(device.id)]
                for taint, rule in taints:
                    if (tolerated_until := _tolerated_until(taint, device.tolerations)) < inf:
                        deadline = min(deadline, tolerated_until)
                        rule_names.add(rule)
        return deadline, rule_names - {""}

    def _device_taints(self) -> dict[devices.DeviceId, list[devices.DeviceTaint]]:
        """The devices of the newest generation of each pool, with their taints."""
        if self._taints_by_device is None:
            specs = [resource_slice.spec for resource_slice in self._slices.values()]
            specs.sort(key=lambda spec: spec.pool.generation)
            newest = {(spec.driver, spec.pool.name): spec.pool.generation for spec in specs}
            current = (spec for spec in specs if spec.pool.generation == newest[spec.driver, spec.pool.name])
            self._taints_by_device = {
                (s.driver, s.pool.name, device.name): device.taints for s in current for device in s.devices
            }
        return self._taints_by_device

    def _update_rule_status(self, rule: devices.DeviceTaintRule, now: float) -> Plan:
        meta = rule.metadata
        effect = rule.spec.taint.effect
        previous: Obj = next((c for c in rule.status.get("conditions") or () if c["type"] == EVICTION_IN_PROGRESS), {})
        if previous.get("observedGeneration") == meta.generation:
            remaining = timestamps.parse(previous["lastTransitionTime"]) + STATUS_INTERVAL_SECONDS - now
            if effect != "NoExecute" or remaining > 0:
                return EMPTY_PLAN if effect != "NoExecute" else Plan(requeue_after=remaining)
        active = [pod for pod in self._pods.values() if claim_keys(pod) and not pod.metadata.deletionTimestamp]
        pending = (
            [pod for pod in active if self._eviction_deadline(pod, [rule])[1]]
            if effect in ("None", "NoExecute")
            else []
        )
        namespace_count = len({pod.metadata.namespace for pod in pending})
        scope = "1 namespace" if namespace_count == 1 else f"{namespace_count} different namespaces"
        evicted = self._evicted_counts[meta.name]
        reason = "OtherEffect"
        message = "Only the effect NoExecute evicts pods."
        if effect == "None":
            published = sum(map(rule.spec.selects, self._device_taints()))
            allocations = [
                claim.status.allocation.devices.results for claim in self._claims.values() if claim.status.allocation
            ]
            allocated = sum(rule.spec.selects(device.id) for results in allocations for device in results)
            reason = "NoEffect"
            message = (
                f"{_pluralize(published, 'published device')} and "
                f"{_pluralize(allocated, 'allocated device')} selected. "
            )
            message += f"{_pluralize(len(pending), 'pod')} would be evicted in {scope} if the effect was NoExecute. "
            message += "This is not updated: create the rule again to see the present state."
        elif pending:
            reason = "PodsPendingEviction"
            message = f"{_pluralize(len(pending), 'pod')} to be evicted in {scope}."
        elif effect == "NoExecute":
            reason = "Completed" if evicted else "NotStarted"
            message = ""
        if evicted:
            message = f"{message} {_pluralize(evicted, 'pod')} evicted since starting the controller.".lstrip()
        status = "True" if reason == "PodsPendingEviction" else "False"
        fields = {"status": status, "reason": reason, "message": message, "observedGeneration": meta.generation}
        requeue_after = STATUS_INTERVAL_SECONDS if pending and effect == "NoExecute" else None
        if fields.items() <= previous.items():
            return Plan(requeue_after=requeue_after)
        condition = {"type": EVICTION_IN_PROGRESS, **fields, "lastTransitionTime": timestamps.format(now)}
        body = {"metadata": {"uid": meta.uid}, "status": {"conditions": [condition]}}
        return Plan([[Patch(f"{devices.TAINT_RULES}/{meta.name}/status", body)]], requeue_after)


def _tolerated_until(taint: devices.DeviceTaint, tolerations: Iterable[Toleration]) -> float:
    """Returns the time until which the taint is tolerated; infinity if forever."""
    matching = [toleration for toleration in tolerations if taint.is_tolerated(toleration)]
    if any(toleration.tolerationSeconds is None or toleration.effect != "NoExecute" for toleration in matching):
        return inf
    seconds = min((toleration.tolerationSeconds or 0 for toleration in matching), default=0)
    return timestamps.parse_or(taint.timeAdded, 0.0) + max(0, seconds)


def _pluralize(count: int, noun: str) -> str:
    return f"{count} {noun}{'' if count == 1 else 's'}"
