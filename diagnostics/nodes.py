"""What a node's pods request, and what a drain would do to them."""

from collections.abc import Iterable
from typing import Literal

from msgspec import Struct

from apimachinery import Obj
from apimachinery.quantity import ZERO, Quantity
from apimachinery.selectors import from_label_selector
from diagnostics.client import Reader, UnavailableError
from kinds.podspec import resources
from kubeclient.drain import DrainGuard, drain_guards, is_finished, is_mirror_pod


class ResourceAllocation(Struct):
    """Amounts in the resource's base unit: cores, bytes or a count. None means that the pods were not readable."""

    name: str
    capacity: float
    allocatable: float
    requests: float | None
    limits: float | None


class Allocation(Struct):
    resources: list[ResourceAllocation]
    notChecked: list[str]


class DrainedPod(Struct):
    namespace: str
    name: str
    uid: str
    #: Why the pod stays on the node, or "" if it is evicted.
    skipped: Literal["", "DaemonSet", "static pod"]
    #: What the user has to accept before the eviction.
    guards: list[DrainGuard]
    #: Its PodDisruptionBudgets by name, with the number of disruptions that each allows now.
    budgets: dict[str, int]


class DrainPlan(Struct):
    unschedulable: bool
    pods: list[DrainedPod]
    notChecked: list[str]


def _total(amounts: Iterable[dict[str, Quantity]], name: str) -> float:
    return float(sum((amount.get(name, ZERO) for amount in amounts), ZERO))


async def _pods_on(reader: Reader, node: Obj) -> list[Obj]:
    return await reader.list("Pod", fields=f"spec.nodeName={node['metadata']['name']}")


async def read_allocation(reader: Reader, node: Obj) -> Allocation:
    """Returns a node's resources with the sums over its unfinished pods, as in `kubectl describe node`."""
    status = node.get("status") or {}
    capacity = status.get("capacity") or {}
    allocatable = status.get("allocatable") or capacity
    rows = [
        ResourceAllocation(
            name, float(Quantity.parse(text)), float(Quantity.parse(allocatable.get(name, 0))), None, None
        )
        for name, text in sorted(capacity.items(), key=lambda item: (item[0] not in ("cpu", "memory"), item[0]))
    ]
    try:
        pods = [pod for pod in await _pods_on(reader, node) if not is_finished(pod)]
    except UnavailableError as error:
        return Allocation(rows, [f"requests and limits: {error}"])
    requests = [resources.requests(pod) for pod in pods]
    limits = [resources.limits(pod) for pod in pods]
    for row in rows:
        row.requests = len(pods) if row.name == "pods" else _total(requests, row.name)
        row.limits = _total(limits, row.name)
    return Allocation(rows, [])


async def plan_drain(reader: Reader, node: Obj) -> DrainPlan:
    """Classifies a node's pods as `drain --ignore-daemonsets` does. Raises UnavailableError if they are unreadable."""
    pods = await _pods_on(reader, node)
    plan = DrainPlan(bool((node.get("spec") or {}).get("unschedulable")), [], [])
    try:
        budgets = await reader.list("PodDisruptionBudget")
    except UnavailableError as error:
        budgets = []
        plan.notChecked.append(f"PodDisruptionBudgets, which evictions respect anyway: {error}")
    for pod in pods:
        metadata = pod["metadata"]
        entry = DrainedPod(metadata["namespace"], metadata["name"], metadata["uid"], "", [], {})
        plan.pods.append(entry)
        guards = drain_guards(pod)
        if is_mirror_pod(pod):
            entry.skipped = "static pod"
        elif "ignore_daemonsets" in guards:
            entry.skipped = "DaemonSet"
        elif not is_finished(pod):
            entry.guards = guards
            entry.budgets = {
                budget["metadata"]["name"]: (budget.get("status") or {}).get("disruptionsAllowed", 0)
                for budget in budgets
                if budget["metadata"]["namespace"] == entry.namespace
                and from_label_selector(budget["spec"].get("selector")).matches(metadata.get("labels"))
            }
    return plan
