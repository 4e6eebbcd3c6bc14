"""A pod's resource request as whole numbers, the way the scheduler counts it.

`kinds.podspec.resources` adds up the containers. CPU is counted in milli-cores, everything else in whole units.
For scores, containers without requests count as 100 m and 200 MB, so that they are spread, too.
"""

from collections.abc import Mapping
from functools import lru_cache
from types import MappingProxyType

from apimachinery.quantity import Quantity
from component_base.free_memory import clear_when_idle
from kinds.podspec.resources import add_resources, aggregate_containers, is_pod_level_resource, merge_max_resources
from scheduler.views import Container, Pod, Requests

DEFAULT_REQUESTS = {"cpu": 100, "memory": 200 * 1024 * 1024}
#: Larger amounts are clamped: validation accepts values that would overflow the 64-bit sums per node.
MAX_AMOUNT = 1 << 52


@lru_cache(maxsize=4096)
def quantity_to_int(resource: str, quantity: str) -> int:
    """Converts a quantity to an integer (millicores for CPU), rounding up so that no request is undercounted."""
    parsed = Quantity.parse(quantity)
    return min(parsed.milli_value() if resource == "cpu" else parsed.value(), MAX_AMOUNT)


clear_when_idle(quantity_to_int.cache_clear)


def to_int_resources(requests: Requests) -> dict[str, int]:
    return {name: quantity_to_int(name, str(amount)) for name, amount in requests.items()}


def pod_requests(pod: Pod, defaults: Mapping[str, int] = MappingProxyType({})) -> dict[str, int]:
    """Returns a pod's effective resource requests. `defaults` apply to containers without a request."""
    spec = pod.spec
    status = pod.status
    statuses = {s.name: s for s in status.containerStatuses}

    def container_requests(container: Container) -> dict[str, int]:
        amounts = to_int_resources(container.resources.requests)
        container_status = statuses.get(container.name)
        if container_status is not None and container_status.resources is not None:
            amounts = _requests_during_resize(
                pod, amounts, container_status.resources.requests, container_status.allocatedResources
            )
        return {**defaults, **amounts}

    init_requests = [(container_requests(c), c.restartPolicy == "Always") for c in spec.initContainers]
    total = aggregate_containers([container_requests(c) for c in spec.containers], init_requests)
    if spec.resources is not None:
        pod_level = to_int_resources(spec.resources.requests)
        if status.resources is not None:
            pod_level = _requests_during_resize(pod, pod_level, status.resources.requests, status.allocatedResources)
        total.update((name, amount) for name, amount in pod_level.items() if is_pod_level_resource(name))
    if spec.overhead:
        add_resources(total, to_int_resources(spec.overhead))
    return {name: min(amount, MAX_AMOUNT) for name, amount in total.items()}


def _requests_during_resize(pod: Pod, desired: dict[str, int], actual: Requests, allocated: Requests) -> dict[str, int]:
    """Returns the maximum of the desired, allocated and actual requests, ignoring an infeasible resize (KEP-1287)."""
    pending = next((c.reason for c in pod.status.conditions if c.type == "PodResizePending"), "")
    total = {} if pending == "Infeasible" else desired
    for resources in (actual, allocated):
        merge_max_resources(total, to_int_resources(resources))
    return total
