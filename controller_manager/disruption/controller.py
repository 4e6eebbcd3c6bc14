"""The disruption controller: writes the status of PodDisruptionBudgets, and removes the DisruptionTarget conditions of
evictions that did not happen (upstream's pkg/controller/disruption).

- `maxUnavailable` and percentages need the desired number of pods: the sum of the sizes of their controllers. Those of
  built-in kinds come from the caches; for others, the scale subresource is read at each change of the budget or its
  pods.
- While a size is unknown, nothing may be evicted, and it is fetched again from time to time.
- An accepted eviction counts until its pod is being deleted, for two minutes at most.
"""

from collections.abc import Callable, Sequence
from typing import Any

import msgspec

from apimachinery import timestamps
from apimachinery.errors import StatusError
from controller_manager.conditions import set_condition, to_json
from controller_manager.disruption.health import DELETION_TIMEOUT, Budget, BudgetHealth, BudgetStatus, assess
from controller_manager.statefulset.identity import StatefulSet
from controller_manager.views import Condition, Deployment, Pod, ReplicaSet, ReplicationController, condition
from kubeclient.discovery import DiscoveryCache
from kubeclient.events import reference_to
from kubeclient.informer import Informer, InformerFactory
from kubeclient.plan import NOTHING, Action, Event, Patch, Plan, merge_status
from kubeclient.rest import RestClient
from kubeclient.runner import Controller
from kubeclient.views import OwnerReference

COLLECTION = "/apis/policy/v1/poddisruptionbudgets"
_POD = "pod:"
RETRY_SECONDS = 30.0


class DisruptionController(Controller):
    """Maintains the status of PodDisruptionBudgets and clears stale DisruptionTarget conditions."""

    name = "disruption"

    def __init__(self, informers: InformerFactory, client: RestClient) -> None:
        self._client = client
        self._kinds = DiscoveryCache(client)
        self._budgets = informers.of(COLLECTION, Budget)
        self._pods = informers.of("/api/v1/pods", Pod)
        self._deployments = informers.of("/apis/apps/v1/deployments", Deployment)
        self._sized: dict[tuple[str, str], Informer[Any]] = {
            ("apps", "ReplicaSet"): informers.of("/apis/apps/v1/replicasets", ReplicaSet),
            ("apps", "StatefulSet"): informers.of("/apis/apps/v1/statefulsets", StatefulSet),
            ("", "ReplicationController"): informers.of("/api/v1/replicationcontrollers", ReplicationController),
        }
        #: PDB key -> UID of a custom controller of its pods -> replica count, or an error message.
        self._sizes: dict[str, dict[str, int | str]] = {}

    def watch(self, enqueue: Callable[[str], None]) -> None:
        def concerned(pod: Pod) -> list[str]:
            keys = [one.metadata.key for one in self._covering(pod)]
            return (
                [*keys, _POD + pod.metadata.key]
                if len(keys) > 1 or _stale_disruption_condition(pod) is not None
                else keys
            )

        self._budgets.add_key_handler(enqueue)
        self._pods.add_key_handler(enqueue, concerned)

    def reconcile(self, key: str, now: float) -> Plan:
        budget, sizes = self._budgets.get(key), self._sizes.pop(key, {})
        if key.startswith(_POD):
            pod = self._pods.get(key.removeprefix(_POD))
            return NOTHING if pod is None else self._judge(pod, now)
        if budget is None:
            return NOTHING
        reference = reference_to("policy/v1", "PodDisruptionBudget", budget.metadata)
        pods = self._covered(budget)

        def scale(pod: Pod) -> tuple[str, int]:
            controller = pod.metadata.controller
            assert controller is not None
            if (known := self._known_size(pod, controller)) is not None:
                return known
            size = sizes.get(controller.uid, f'found no controllers for pod "{pod.metadata.name}"')
            if isinstance(size, str):
                raise ValueError(size)
            return controller.uid, size

        try:
            health = assess(budget, pods, scale, now)
        except ValueError as error:
            return _failed(budget, reference, str(error), now)
        return Plan([_change(budget, health, now), _events(budget, reference, pods, health)], health.recheck)

    async def prepare(self, key: str) -> None:
        budget = self._budgets.get(key)
        sizes: dict[str, int | str] = {}
        # For other budgets, only the pods count.
        if budget is not None and (budget.spec.maxUnavailable is not None or isinstance(budget.spec.minAvailable, str)):
            for pod in self._covered(budget):
                owner = pod.metadata.controller
                if owner is not None and owner.uid not in sizes and self._known_size(pod, owner) is None:
                    sizes[owner.uid] = await self._ask(pod, owner)
        self._sizes[key] = sizes

    async def _ask(self, pod: Pod, owner: OwnerReference) -> int | str:
        """Reads a controller's scale subresource. Returns the replica count, or an error message."""
        group = owner.apiVersion.rpartition("/")[0]
        lost = f'found no controllers for pod "{pod.metadata.name}"'
        try:
            resource = (await self._kinds.find(group, owner.kind))[0]
            scale = await self._client.find(f"{resource.path(pod.metadata.namespace, owner.name)}/scale")
            if scale is None:
                resource = (await self._kinds.find(group, owner.kind, anew=True))[0]
                what = resource.group_resource
                return lost if "scale" in resource.subresources else f"{what} does not implement the scale subresource"
        except LookupError:
            return f'no matches for kind "{owner.kind}" in version "{owner.apiVersion}"'
        except StatusError as error:  # omit the error text: each new text would trigger another sync
            return f'the scale of {owner.kind} "{owner.name}" cannot be read: {error.code} {error.reason}'
        return int(scale["spec"].get("replicas") or 0) if scale["metadata"].get("uid") == owner.uid else lost

    def _covering(self, pod: Pod) -> list[Budget]:
        namespace, labels = pod.metadata.namespace, pod.metadata.labels
        near = self._budgets.selecting(namespace, labels, lambda it: it.spec.selector and it.spec.selector.matchLabels)
        return [budget for budget in near if budget.covers(labels)]

    def _covered(self, budget: Budget) -> list[Pod]:
        exact = budget.spec.selector.matchLabels if budget.spec.selector else {}
        nearby = self._pods.labelled(budget.metadata.namespace, exact)
        return [pod for pod in nearby if budget.covers(pod.metadata.labels)]

    def _known_size(self, pod: Pod, owner: OwnerReference) -> tuple[str, int] | None:
        """Returns the UID and replica count of a built-in controller, or None if it is not in the cache."""
        informer = self._sized.get((owner.apiVersion.rpartition("/")[0], owner.kind))
        found = informer.get(f"{pod.metadata.namespace}/{owner.name}") if informer is not None else None
        if found is None or found.metadata.uid != owner.uid:
            return None
        above = found.metadata.controller
        if above is not None and above.kind == "Deployment":
            # The sizes of its ReplicaSets change during a roll-out, so the Deployment's own size counts.
            deployment = self._deployments.get(f"{pod.metadata.namespace}/{above.name}")
            if deployment is not None and deployment.metadata.uid == above.uid:
                return above.uid, deployment.spec.replicas
        return owner.uid, found.spec.replicas

    def _judge(self, pod: Pod, now: float) -> Plan:
        """Warns if several PDBs match a pod, which blocks eviction, and clears a stale DisruptionTarget condition."""
        meta, events = pod.metadata, []
        if len(budgets := self._covering(pod)) > 1:
            text = f'Pod "{meta.namespace}"/"{meta.name}" matches multiple PodDisruptionBudgets.  '
            text += f'Chose "{budgets[0].metadata.name}" arbitrarily.'
            events.append(Event(reference_to("v1", "Pod", meta), "Warning", "MultiplePodDisruptionBudgets", text))
        if (mark := _stale_disruption_condition(pod)) is None:
            return Plan([events])
        left = timestamps.parse_or(mark.lastTransitionTime, now) + DELETION_TIMEOUT - now
        if left > 0:
            return Plan([events], left)
        cleared: dict[str, Any] = {"type": "DisruptionTarget", "status": "False", "reason": None, "message": None}
        cleared |= {"observedGeneration": meta.generation, "lastTransitionTime": timestamps.format(now)}
        path = f"{meta.path('/api/v1/pods')}/status"
        return Plan([[*events, Patch(path, {"metadata": {"uid": meta.uid}, "status": {"conditions": [cleared]}})]])


def _stale_disruption_condition(pod: Pod) -> Condition | None:
    """Returns the DisruptionTarget condition of a pod that is still active, unless a kubelet set it."""
    mark = condition(pod.status.conditions, "DisruptionTarget")
    if mark is None or mark.status != "True" or mark.reason == "TerminationByKubelet":
        return None
    return mark if pod.is_active else None


def _events(budget: Budget, reference: dict[str, Any], pods: Sequence[Pod], health: BudgetHealth) -> list[Action]:
    events: list[Action] = []
    if not pods:
        events.append(Event(reference, "Normal", "NoPods", "No matching pods found"))
    if health.unmanaged:
        message = (
            "Pods selected by this PodDisruptionBudget were found to be unmanaged: its status cannot be calculated "
            'correctly. To account for these pods please set ".spec.minAvailable" to an integer value.'
        )
        events.append(Event(reference, "Warning", "UnmanagedPods", message))
    message = f"Pod was expected by PDB {budget.metadata.key} to be deleted but it wasn't"
    for pod in health.overdue:
        events.append(Event(reference_to("v1", "Pod", pod.metadata), "Warning", "NotDeleted", message))
    return events


def _change(budget: Budget, health: BudgetHealth, now: float) -> list[Action]:
    reason, generation = "SufficientPods" if health.allowed > 0 else "InsufficientPods", budget.metadata.generation
    marked = _marked(budget, str(health.allowed > 0), reason, "", generation, now)
    new = BudgetStatus(
        health.healthy, health.desired, health.expected, health.allowed, generation, health.disrupted, marked
    )
    if new == budget.status:
        return []
    body = msgspec.to_builtins(new)
    body["conditions"] = _as_json(marked)
    gone: dict[str, Any] = dict.fromkeys(budget.status.disruptedPods.keys() - health.disrupted.keys())
    body["disruptedPods"] = {**gone, **health.disrupted}
    return [merge_status(budget.metadata.path(COLLECTION), body, budget.metadata.resourceVersion)]


def _failed(budget: Budget, reference: dict[str, Any], message: str, now: float) -> Plan:
    """Plans a status that allows no disruptions, for when the expected pod count is unknown."""
    marked = _marked(budget, "False", "SyncFailed", message, budget.status.observedGeneration, now)
    text = f"Failed to calculate the number of expected pods: {message}"
    event = Event(reference, "Warning", "CalculateExpectedPodCountFailed", text)
    if budget.status.disruptionsAllowed == 0 and marked == budget.status.conditions:
        return Plan(requeue_after=RETRY_SECONDS)
    body = {"disruptionsAllowed": 0, "conditions": _as_json(marked)}
    patch = merge_status(budget.metadata.path(COLLECTION), body, budget.metadata.resourceVersion)
    return Plan([[patch], [event]], RETRY_SECONDS)


def _marked(budget: Budget, status: str, reason: str, message: str, generation: int, now: float) -> list[Condition]:
    # The server drops a generation of 0, and the condition would seem to be new each time.
    mark = Condition("DisruptionAllowed", status, reason, message, observedGeneration=generation or None)
    return set_condition(budget.status.conditions, mark, now)


def _as_json(marks: Sequence[Condition]) -> list[dict[str, Any]]:
    return [{"message": "", **one} for one in to_json(marks)]
