"""The ReplicaSet controller, and that of ReplicationControllers, which only differ in their selector's form (upstream's
pkg/controller/replicaset).

- Pods that match and have no controller are adopted, others released. Nothing else happens until the watch shows that.
- Pods that are missing are created, surplus ones deleted: the least valuable first (`pods_to_delete`).
- Rejected writes appear in the condition ReplicaFailure, with the message of the first error: later ones name other
  pods. The status is written only if it has changed. It waits for the next pod to be ready for minReadySeconds.
- A set that is being deleted only keeps its status.
"""

import math
from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any

from apimachinery import timestamps
from apimachinery.errors import StatusError
from controller_manager import conditions, views
from controller_manager.ownership import (
    ControllerOwner,
    by_controller,
    claim,
    controlled,
    enqueue_owners,
    owned_and_orphans,
)
from controller_manager.views import Pod, condition
from kubeclient.informer import Informer, InformerFactory
from kubeclient.plan import NOTHING, Action, Create, Delete, Plan
from kubeclient.runner import Controller
from kubeclient.views import LabelSelector

#: The most creations or deletions in one plan, as in upstream.
BURST = 500


@dataclass(frozen=True, slots=True)
class ReplicaKind:
    api_version: str
    kind: str
    collection: str
    view: type[Any]


REPLICA_SETS = ReplicaKind("apps/v1", "ReplicaSet", "/apis/apps/v1/replicasets", views.ReplicaSet)
REPLICATION_CONTROLLERS = ReplicaKind(
    "v1", "ReplicationController", "/api/v1/replicationcontrollers", views.ReplicationController
)


class ReplicaSetController(Controller):
    """Keeps the desired number of pods for ReplicaSets or ReplicationControllers."""

    def __init__(self, informers: InformerFactory, kind: ReplicaKind = REPLICA_SETS) -> None:
        self.name = kind.kind.lower()
        self._kind = kind
        self._sets: Informer[Any] = informers.of(kind.collection, kind.view)
        self._pods = informers.of("/api/v1/pods", Pod)
        self._pods.add_index("controller", by_controller)
        self._sets.add_index("controller", by_controller)
        self._failures: dict[str, str] = {}

    def watch(self, enqueue: Callable[[str], None]) -> None:
        self._sets.add_key_handler(enqueue)
        enqueue_owners(self._pods, self._sets, self._kind.kind, enqueue, selector_of)

    def failed(self, key: str, error: StatusError) -> None:
        if error.reason not in ("Conflict", "NotFound"):
            self._failures[key] = str(error)

    def reconcile(self, key: str, now: float) -> Plan:
        replica_set = self._sets.get(key)
        if replica_set is None:
            self._failures.pop(key, None)
            return NOTHING
        owner = ControllerOwner(self._kind.api_version, self._kind.kind, replica_set.metadata)
        candidates = [pod for pod in owned_and_orphans(self._pods, replica_set.metadata) if not pod.is_terminal]
        owned, claims = claim(owner, selector_of(replica_set), candidates, "/api/v1/pods")
        active = [pod for pod in owned if pod.metadata.deletionTimestamp is None]
        is_settled = replica_set.metadata.deletionTimestamp is None and not claims
        moves = self._moves(replica_set, owner, active, now) if is_settled else []
        if not moves:
            self._failures.pop(key, None)
        status = self._status(replica_set, owned, active, self._failures.get(key, ""), now)
        return Plan([claims, status, moves], views.next_available(active, replica_set.spec.minReadySeconds, now))

    def _moves(self, found: Any, owner: ControllerOwner, active: list[Pod], now: float) -> list[Action]:
        path = f"/api/v1/namespaces/{found.metadata.namespace}/pods"
        surplus = len(active) - found.spec.replicas
        if not surplus:
            return []
        if surplus < 0:
            body, announce = owner.pod(views.decoded(found.spec.template)), owner.makes
            return [Create(path, body, announce=announce) for _ in range(min(-surplus, BURST))]
        going = pods_to_delete(active, self._related(found), min(surplus, BURST), now)
        return [Delete(f"{path}/{pod.metadata.name}", pod.metadata.uid, announce=owner.removes) for pod in going]

    def _related(self, found: Any) -> list[Pod]:
        """The pods of all ReplicaSets of the same Deployment."""
        siblings = self._sets.indexed("controller", *by_controller(found)) if found.metadata.controller else [found]
        return [pod for one in siblings for pod in controlled(self._pods, one.metadata)]

    def _status(self, replica_set: Any, owned: list[Pod], active: list[Pod], failure: str, now: float) -> list[Action]:
        labels = (views.decoded(replica_set.spec.template).get("metadata") or {}).get("labels") or {}
        marked = replica_set.status.conditions
        if not failure:
            marked = conditions.without(marked, "ReplicaFailure")
        elif condition(marked, "ReplicaFailure") is None:
            # Later errors name other pods, and each status write would trigger another sync.
            reason, text = "FailedCreate", failure
            if len(active) > replica_set.spec.replicas:
                reason, text = "FailedDelete", f"unable to delete pods: {failure}"
            problem = views.Condition("ReplicaFailure", "True", reason, text)
            marked = conditions.set_condition(marked, problem, now)
        new = views.ReplicaSetStatus(
            replicas=len(active),
            fullyLabeledReplicas=sum(labels.items() <= pod.metadata.labels.items() for pod in active),
            readyReplicas=sum(pod.is_ready for pod in active),
            availableReplicas=sum(views.is_available(pod, replica_set.spec.minReadySeconds, now) for pod in active),
            terminatingReplicas=len(owned) - len(active) if self._kind is REPLICA_SETS else None,
            observedGeneration=replica_set.metadata.generation,
            conditions=marked,
        )
        return conditions.status_change(replica_set, self._kind.collection, new)


def selector_of(found: Any) -> LabelSelector:
    selector: LabelSelector | dict[str, str] = found.spec.selector
    return LabelSelector(matchLabels=selector) if isinstance(selector, dict) else selector


DELETION_COST = "controller.kubernetes.io/pod-deletion-cost"
_PHASES = {"Pending": 0, "Unknown": 1, "Running": 2}


def pods_to_delete(pods: Sequence[Pod], related: Sequence[Pod], count: int, now: float) -> list[Pod]:
    """Returns the `count` pods to delete on scale-down.

    The order is the documented one: unassigned, pending, not ready, lower deletion cost, more pods on the same node,
    ready for a shorter time, more restarts, younger.

    `related` are all pods of the same top-level owner, so that the number per node counts a whole Deployment. Times
    that differ less than twofold count as equal: otherwise a new zone or node would always lose its pods first
    (KEP-2185).
    """
    if not 0 < count < len(pods):
        return list(pods[:count])
    crowd = Counter(pod.spec.nodeName for pod in related if pod.is_active and pod.spec.nodeName)
    return sorted(pods, key=lambda pod: _key(pod, crowd, now))[:count]


def _key(pod: Pod, crowd: Counter[str], now: float) -> tuple[Any, ...]:
    ready = condition(pod.status.conditions, "Ready")
    return (
        1 if pod.spec.nodeName else 0,
        _PHASES.get(pod.status.phase, 0),
        1 if pod.is_ready else 0,
        views.number_in(pod.metadata.annotations, DELETION_COST),
        -crowd[pod.spec.nodeName],
        _age(ready.lastTransitionTime, now) if ready is not None and pod.is_ready else 0,
        -max((status.restartCount for status in pod.status.containerStatuses), default=0),
        _age(pod.metadata.creationTimestamp, now),
        pod.metadata.uid,
    )


def _age(since: str | None, now: float) -> int:
    nanoseconds = (now - timestamps.parse_or(since, now)) * 1e9
    return int(math.log2(nanoseconds)) if nanoseconds > 0 else -1
