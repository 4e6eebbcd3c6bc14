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
from controller_manager.resourceclaim.controller import claim_keys
from controller_manager.views import Node, Pod, Taint, by_node
from kinds.podspec.node_matching import Toleration, tolerates
from kubeclient.contracts import devices
from kubeclient.events import reference_to
from kubeclient.informer import InformerFactory
from kubeclient.plan import NOTHING, Delete, Event, Patch, Plan
from kubeclient.rest import STRATEGIC
from kubeclient.runner import Controller
from kubeclient.views import disruption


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


class Evictor(Controller):
    """The base of the taint eviction controllers: deletes a pod at the deadline that a subclass computes."""

    #: The event reason, and the reason and message prefix of the DisruptionTarget condition.
    event = "TaintManagerEviction"
    reason, manager = "DeletionByTaintManager", "Taint manager"

    def __init__(self, informers: InformerFactory) -> None:
        self._pods = informers.of("/api/v1/pods", Pod)
        #: Pod key -> (eviction deadline, the pod's object reference).
        self._due: dict[str, tuple[float, Obj]] = {}

    def _appointed(self, key: str, pod: Pod | None) -> float | None:
        due, reference = self._due.get(key, (None, {}))
        return due if pod is None or pod.metadata.uid == reference.get("uid") else None

    def _evict(self, key: str, pod: Pod | None, due: float | None, now: float) -> Plan:
        """Evicts the pod at `deadline`, or cancels a scheduled eviction if that is None."""
        before = self._appointed(key, pod)
        if pod is None or due is None:
            _, reference = self._due.pop(key, (None, {}))
            if before is None or before <= now:
                return NOTHING
            return Plan([[Event(reference, "Normal", self.event, f"Cancelling deletion of Pod {key}")]])
        meta, reference = pod.metadata, reference_to("v1", "Pod", pod.metadata)
        self._due[key] = due, reference
        if due > now:
            return Plan(requeue_after=due - now)
        path = f"/api/v1/namespaces/{meta.namespace}/pods/{meta.name}"
        message = f"{self.manager}: deleting due to NoExecute taint"
        status = disruption(pod.status.conditions, meta.generation, self.reason, message, now)
        mark = Patch(f"{path}/status", {"metadata": {"uid": meta.uid}, "status": status}, STRATEGIC)
        event = Event(reference, "Normal", self.event, f"Marking for deletion Pod {key}")
        return Plan([[event], [mark], [Delete(path, meta.uid)]])


class TaintEvictionController(Evictor):
    name = "taint-eviction-controller"

    def __init__(self, informers: InformerFactory) -> None:
        super().__init__(informers)
        self._nodes = informers.of("/api/v1/nodes", Node)
        self._pods.add_index("node", by_node)

    def watch(self, enqueue: Callable[[str], None]) -> None:
        def on_node(old: Node | None, new: Node | None) -> None:
            if new is not None and (old is None or old.spec.taints != new.spec.taints):
                for pod in self._pods.indexed("node", new.metadata.name):
                    enqueue(pod.metadata.key)

        def on_pod(old: Pod | None, new: Pod | None) -> None:
            if new is None:
                if old is not None and old.metadata.key in self._due:
                    enqueue(old.metadata.key)
            elif new.spec.nodeName and (old is None or old.spec != new.spec or old.metadata.uid != new.metadata.uid):
                enqueue(new.metadata.key)

        self._nodes.add_handler(on_node)
        self._pods.add_handler(on_pod)

    def reconcile(self, key: str, now: float) -> Plan:
        pod = self._pods.get(key)
        node = self._nodes.get(pod.spec.nodeName) if pod is not None else None
        taints = [t for t in node.spec.taints if t.effect == "NoExecute"] if node is not None else []
        seconds, due = toleration_seconds(pod, taints) if pod is not None else None, self._appointed(key, pod)
        if seconds is not None and (due is None or not seconds):
            due = now + seconds
        return self._evict(key, pod, due if seconds is not None else None, now)


_RULE = "rule:"
IN_PROGRESS = "EvictionInProgress"
#: The minimum interval between status updates of a rule.
STATUS_INTERVAL_SECONDS = 10.0


class DeviceTaintEvictionController(Evictor):
    name = "device-taint-eviction-controller"
    event = "DeviceTaintManagerEviction"
    reason, manager = "DeletionByDeviceTaintManager", "Device Taint manager"

    def __init__(self, informers: InformerFactory) -> None:
        super().__init__(informers)
        self._claims = informers.of(devices.CLAIMS, devices.ResourceClaim)
        self._slices = informers.of(devices.SLICES, devices.ResourceSlice)
        self._rules = informers.of(devices.TAINT_RULES, devices.DeviceTaintRule)
        #: The taints of the published devices; None if they have changed.
        self._published: dict[devices.DeviceId, list[devices.DeviceTaint]] | None = None
        #: Pod UID -> the rules that caused its eviction; and the number of evicted pods per rule.
        self._leaving: dict[str, set[str]] = {}
        self._gone: Counter[str] = Counter()
        self._enqueue: Callable[[str], None] = lambda key: None

    def watch(self, enqueue: Callable[[str], None]) -> None:
        self._enqueue = enqueue

        def users(claim: devices.ResourceClaim) -> list[str]:
            return [f"{claim.metadata.namespace}/{user.name}" for user in claim.status.reservedFor]

        def judge_all() -> None:
            for pod in {pod for claim in self._claims.values() for pod in users(claim)}:
                enqueue(pod)

        def on_pod(old: Pod | None, new: Pod | None) -> None:
            if new is None or new.metadata.deletionTimestamp is not None:
                uid = (new or old).metadata.uid  # type: ignore[union-attr]
                self._gone.update(self._leaving.pop(uid, set()))
            elif claim_keys(new) and (old is None or old.spec.nodeName != new.spec.nodeName):
                enqueue(new.metadata.key)

        def on_slice(old: devices.ResourceSlice | None, new: devices.ResourceSlice | None) -> None:
            self._published = None
            if any(device.taints for one in (old, new) if one is not None for device in one.spec.devices):
                judge_all()

        def on_rule(old: devices.DeviceTaintRule | None, new: devices.DeviceTaintRule | None) -> None:
            if old is not None and new is not None and old.spec == new.spec:
                return
            if new is not None:
                enqueue(_RULE + new.metadata.name)
            elif old is not None:
                del self._gone[old.metadata.name]
            judge_all()

        self._claims.add_key_handler(enqueue, users)
        self._pods.add_handler(on_pod)
        self._slices.add_handler(on_slice)
        self._rules.add_handler(on_rule)

    def reconcile(self, key: str, now: float) -> Plan:
        if key.startswith(_RULE):
            rule = self._rules.get(key.removeprefix(_RULE))
            return self._report(rule, now) if rule is not None else NOTHING
        pod = self._pods.get(key)
        if pod is None or pod.metadata.deletionTimestamp is not None:
            self._due.pop(key, None)
            return NOTHING
        due, why = self._judge(pod, [one for one in self._rules.values() if one.spec.taint.effect == "NoExecute"])
        for name in why:
            self._enqueue(_RULE + name)
        if due <= now:
            self._leaving[pod.metadata.uid] = why
        return self._evict(key, pod, due if due < inf else None, now)

    def _judge(self, pod: Pod, rules: Iterable[devices.DeviceTaintRule]) -> tuple[float, set[str]]:
        """Returns the pod's eviction time, treating the rules' taints as NoExecute, and the names of the causing
        rules.
        """
        due, why = inf, set[str]()
        for claim in map(self._claims.get, claim_keys(pod) if pod.spec.nodeName else ()):
            if claim is None or claim.status.allocation is None or not claim.is_reserved_for(pod.metadata.uid):
                continue
            for device in claim.status.allocation.devices.results:
                taints = [(one, "") for one in self._devices().get(device.id, ()) if one.effect == "NoExecute"]
                taints += [(one.spec.taint, one.metadata.name) for one in rules if one.spec.selects(device.id)]
                for taint, rule in taints:
                    if (end := _end(taint, device.tolerations)) < inf:
                        due = min(due, end)
                        why.add(rule)
        return due, why - {""}

    def _devices(self) -> dict[devices.DeviceId, list[devices.DeviceTaint]]:
        """The devices of the newest generation of each pool, with their taints."""
        if self._published is None:
            specs = [one.spec for one in self._slices.values()]
            specs.sort(key=lambda one: one.pool.generation)
            newest = {(one.driver, one.pool.name): one.pool.generation for one in specs}
            present = (one for one in specs if one.pool.generation == newest[one.driver, one.pool.name])
            self._published = {(s.driver, s.pool.name, one.name): one.taints for s in present for one in s.devices}
        return self._published

    def _report(self, rule: devices.DeviceTaintRule, now: float) -> Plan:
        meta, effect = rule.metadata, rule.spec.taint.effect
        before: Obj = next((one for one in rule.status.get("conditions") or () if one["type"] == IN_PROGRESS), {})
        if before.get("observedGeneration") == meta.generation:
            left = timestamps.parse(before["lastTransitionTime"]) + STATUS_INTERVAL_SECONDS - now
            if effect != "NoExecute" or left > 0:
                return NOTHING if effect != "NoExecute" else Plan(requeue_after=left)
        staying = [one for one in self._pods.values() if claim_keys(one) and not one.metadata.deletionTimestamp]
        pending = [pod for pod in staying if self._judge(pod, [rule])[1]] if effect in ("None", "NoExecute") else []
        spaces = len({pod.metadata.namespace for pod in pending})
        where = "1 namespace" if spaces == 1 else f"{spaces} different namespaces"
        gone, reason, message = self._gone[meta.name], "OtherEffect", "Only the effect NoExecute evicts pods."
        if effect == "None":
            published = sum(map(rule.spec.selects, self._devices()))
            given = [one.status.allocation.devices.results for one in self._claims.values() if one.status.allocation]
            allocated = sum(rule.spec.selects(device.id) for results in given for device in results)
            reason = "NoEffect"
            message = f"{_some(published, 'published device')} and {_some(allocated, 'allocated device')} selected. "
            message += f"{_some(len(pending), 'pod')} would be evicted in {where} if the effect was NoExecute. "
            message += "This is not updated: create the rule again to see the present state."
        elif pending:
            reason, message = "PodsPendingEviction", f"{_some(len(pending), 'pod')} to be evicted in {where}."
        elif effect == "NoExecute":
            reason, message = "Completed" if gone else "NotStarted", ""
        if gone:
            message = f"{message} {_some(gone, 'pod')} evicted since starting the controller.".lstrip()
        status = "True" if reason == "PodsPendingEviction" else "False"
        fields = {"status": status, "reason": reason, "message": message, "observedGeneration": meta.generation}
        again = STATUS_INTERVAL_SECONDS if pending and effect == "NoExecute" else None
        if fields.items() <= before.items():
            return Plan(requeue_after=again)
        condition = {"type": IN_PROGRESS, **fields, "lastTransitionTime": timestamps.format(now)}
        body = {"metadata": {"uid": meta.uid}, "status": {"conditions": [condition]}}
        return Plan([[Patch(f"{devices.TAINT_RULES}/{meta.name}/status", body)]], again)


def _end(taint: devices.DeviceTaint, tolerations: Iterable[Toleration]) -> float:
    """Returns the time until which the taint is tolerated; infinity if forever."""
    fitting = [one for one in tolerations if taint.is_tolerated(one)]
    if any(one.tolerationSeconds is None or one.effect != "NoExecute" for one in fitting):
        return inf
    seconds = min((one.tolerationSeconds or 0 for one in fitting), default=0)
    return timestamps.parse_or(taint.timeAdded, 0.0) + max(0, seconds)


def _some(count: int, thing: str) -> str:
    return f"{count} {thing}{'' if count == 1 else 's'}"
