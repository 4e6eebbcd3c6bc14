"""A pod's resource request as whole numbers, the way the scheduler counts it.

`kinds.podspec.resources` adds up the containers. CPU is counted in milli-cores, everything else in whole units.
For scores, containers without requests count as 100 m and 200 MB, so that they are spread, too.
"""

from collections.abc import Mapping
from functools import lru_cache
from types import MappingProxyType

from apimachinery.quantity import Quantity
from component_base.free_memory import empty_at_rest
from kinds.podspec.resources import add, aggregate_containers, is_pod_level, merge_max
from scheduler.views import Container, Pod, Requests

DEFAULT_REQUESTS = {"cpu": 100, "memory": 200 * 1024 * 1024}
#: Larger amounts are clamped: validation accepts values that would overflow the 64-bit sums per node.
MAX_AMOUNT = 1 << 52


@lru_cache(maxsize=4096)
def count(resource: str, quantity: str) -> int:
    """Converts a quantity to an integer (millicores for CPU), rounding up so that no request is undercounted."""
    parsed = Quantity.parse(quantity)
    return min(parsed.milli_value() if resource == "cpu" else parsed.value(), MAX_AMOUNT)


empty_at_rest(count.cache_clear)


def counted(requests: Requests) -> dict[str, int]:
    return {name: count(name, str(amount)) for name, amount in requests.items()}


def of_pod(pod: Pod, unnamed: Mapping[str, int] = MappingProxyType({})) -> dict[str, int]:
    """Returns a pod's effective resource requests. `defaults` apply to containers without a request."""
    spec, status = pod.spec, pod.status
    shown = {one.name: one for one in status.containerStatuses}

    def needs(container: Container) -> dict[str, int]:
        amounts, own = counted(container.resources.requests), shown.get(container.name)
        if own is not None and own.resources is not None:
            amounts = _while_resized(pod, amounts, own.resources.requests, own.allocatedResources)
        return {**unnamed, **amounts}

    steps = [(needs(c), c.restartPolicy == "Always") for c in spec.initContainers]
    total = aggregate_containers([needs(c) for c in spec.containers], steps)
    if spec.resources is not None:
        whole = counted(spec.resources.requests)
        if status.resources is not None:
            whole = _while_resized(pod, whole, status.resources.requests, status.allocatedResources)
        total.update((name, amount) for name, amount in whole.items() if is_pod_level(name))
    if spec.overhead:
        add(total, counted(spec.overhead))
    return {name: min(amount, MAX_AMOUNT) for name, amount in total.items()}


def _while_resized(pod: Pod, wanted: dict[str, int], running: Requests, allocated: Requests) -> dict[str, int]:
    """Returns the maximum of the desired, allocated and actual requests, ignoring an infeasible resize (KEP-1287)."""
    pending = next((one.reason for one in pod.status.conditions if one.type == "PodResizePending"), "")
    total = {} if pending == "Infeasible" else wanted
    for part in (running, allocated):
        merge_max(total, counted(part))
    return total
