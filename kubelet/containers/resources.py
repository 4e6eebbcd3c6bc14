"""Converts requests and limits to kernel settings: QoS class, CPU shares and quotas, memory limits, OOM scores."""

import json
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Literal

import msgspec

from kinds.podspec.resources import ResourceList, add, aggregate_containers, amounts, compute_qos
from kubelet.containers.config_inputs import NodeProperties
from kubelet.containers.quantities import millis, of, whole
from kubelet.pod import Amount, Container, Pod
from kubelet.runtime_state import RuntimeContainer
from skiff_pb.cri import runtime_pb2 as cri

MIN_SHARES = 2
MAX_SHARES = 262144
PERIOD = 100_000
MIN_QUOTA = 1_000
#: The kernel rejects more.
MAX_QUOTA = 2**44 - 1
SYSTEM_CRITICAL_PRIORITY = 2_000_000_000


def qos_class(pod: Pod) -> str:
    """Returns the pod's QoS class from its status, or computes it for static pods."""
    return str(pod.status.get("qosClass") or compute_qos(msgspec.to_builtins(pod.spec)))


def is_critical(pod: Pod) -> bool:
    """Returns whether a pod is static or has system-critical priority.

    Critical pods are admitted even under node pressure, never evicted for others, and never swapped.
    """
    return pod.is_static or (pod.spec.priority or 0) >= SYSTEM_CRITICAL_PRIORITY


def cpu_shares(cpu_millis: int) -> int:
    return max(MIN_SHARES, min(MAX_SHARES, cpu_millis * 1024 // 1000))


def cpu_quota(cpu_millis: int) -> int:
    return min(MAX_QUOTA, max(MIN_QUOTA, cpu_millis * PERIOD // 1000)) if cpu_millis else 0


def oom_score_adj(pod: Pod, container: Container, node_memory: int) -> int:
    qos = qos_class(pod)
    if qos == "Guaranteed" or pod.spec.priorityClassName == "system-node-critical":
        return -997
    if qos == "BestEffort":
        return 1000
    members = [container, *pod.spec.containers]
    request, *others = (whole(of(one.resources.requests, "memory") or 0) for one in members)
    if container.is_sidecar:  # must not be OOM-killed before the regular containers
        request = max(request, min(others))
    if pod.spec.resources is not None and (pod_request := of(pod.spec.resources.requests, "memory")) is not None:
        # The pod-level request beyond the containers' requests is split evenly among them (KEP-2837).
        request += (whole(pod_request) - whole(str(_aggregate(pod, "requests").get("memory", 0)))) // len(pod.members)
    return min(999, max(3, 1000 - 1000 * request // max(1, node_memory)))


def swap_limit(pod: Pod, container: Container, node: NodeProperties) -> int:
    """Returns a container's swap limit in bytes, proportional to its memory request (KEP-2400)."""
    tables = container.resources.requests, container.resources.limits
    request, limit = (whole(of(table, "memory") or 0) for table in tables)
    if qos_class(pod) != "Burstable" or is_critical(pod) or request == limit:
        return 0
    return request * (node.swap_bytes or 0) // node.memory_bytes


def shared_limits(pod: Pod) -> dict[str, Amount]:
    """Returns the pod-level resource limits (KEP-2837).

    A container without its own limit inherits them, so that its processes can see the limit and use the huge pages.
    """
    limits = (pod.spec.resources.limits if pod.spec.resources is not None else None) or {}
    return {name: str(amount) for name, amount in limits.items()}


def container_resources(pod: Pod, container: Container, node: NodeProperties) -> cri.LinuxContainerResources:
    limits = shared_limits(pod) | (container.resources.limits or {})
    requests = limits | (container.resources.requests or {})
    out = cri.LinuxContainerResources(
        cpu_shares=cpu_shares(millis(requests.get("cpu", 0))),
        cpu_period=PERIOD,
        cpu_quota=cpu_quota(millis(limits.get("cpu", 0))),
        memory_limit_in_bytes=whole(limits.get("memory", 0)),
        oom_score_adj=oom_score_adj(pod, container, node.memory_bytes),
    )
    for size in node.page_sizes:  # without a request the limit is 0
        limit = whole(of(limits, f"hugepages-{size}") or 0)
        out.hugepage_limits.add(page_size=f"{size.removesuffix('i')}B", limit=limit)
    if node.cgroup_version == 2:  # an OOM kill hits the whole container instead of a single process
        out.unified["memory.oom.group"] = "1"
    if node.swap_bytes is not None:
        out.unified["memory.swap.max"] = str(swap_limit(pod, container, node))
    return out


def resources_text(container: Container) -> str:
    """Serializes requests and limits to comparable JSON, for a container annotation."""
    tables = (container.resources.requests or {}, container.resources.limits or {})
    return json.dumps([{name: str(amount) for name, amount in sorted(table.items())} for table in tables])


def parsed_resources(text: str) -> dict[str, dict[str, str]]:
    """Parses the output of `serialize_resources` into the `resources` field of a container status."""
    requests, limits = json.loads(text)
    return {name: table for name, table in (("limits", limits), ("requests", requests)) if table}


def resize_requires_restart(pod: Pod, container: Container, last: RuntimeContainer) -> bool:
    """Returns whether a resource with resizePolicy RestartContainer has changed since the container was created."""
    policies = container.resizePolicy or ()
    strict = {policy.resourceName for policy in policies if policy.restartPolicy == "RestartContainer"}
    if not strict or not last.resources:
        return False
    shared = shared_limits(pod)
    earlier = json.loads(last.shared_limits) if last.shared_limits else shared
    before, now = (json.loads(text) for text in (last.resources, resources_text(container)))
    pairs = (before[0], now[0]), (earlier | before[1], shared | now[1])
    return any(old.get(name) != new.get(name) for old, new in pairs for name in strict)


@dataclass(frozen=True, slots=True)
class PodCgroup:
    """Limits of the pod's own cgroup; None keeps the kernel's default (no limit)."""

    shares: int
    quota: int | None = None
    memory: int | None = None
    pids: int | None = None


def pods_memory(memory: int, reserved: Mapping[str, str]) -> int:
    """Returns the memory limit for all pods together: the node's `memory` minus the reservation, in bytes."""
    return memory - whole(reserved.get("memory", "0"))


def node_cgroup(cpus: int, memory: int, reserved: Mapping[str, str]) -> PodCgroup:
    """Returns the limits of the kubepods cgroup: node capacity minus reserved resources."""
    shares = cpu_shares(cpus * 1000 - millis(reserved.get("cpu", "0")))
    return PodCgroup(shares, memory=pods_memory(memory, reserved))


def _aggregate(pod: Pod, field: Literal["limits", "requests"]) -> ResourceList:
    steps = [(amounts(getattr(one.resources, field)), one.is_sidecar) for one in pod.spec.initContainers or ()]
    return aggregate_containers([amounts(getattr(one.resources, field)) for one in pod.spec.containers], steps)


def pod_total(pod: Pod, field: Literal["limits", "requests"]) -> ResourceList:
    """Returns a pod's effective requests or limits.

    These are the sum of containers and sidecars, or the largest init container, plus overhead.
    """
    spec, total = pod.spec, _aggregate(pod, field)
    if spec.resources is not None:
        total.update(amounts(getattr(spec.resources, field)))
    overhead = amounts(spec.overhead)
    # Overhead is added only to limits that are set.
    add(total, {name: more for name, more in overhead.items() if field == "requests" or total.get(name)})
    return total


def pod_cgroup(pod: Pod, pids_limit: int | None = None) -> PodCgroup:
    """Returns the pod cgroup's settings. A resource is limited only if the pod, or every container, has a limit."""
    spec, limits = pod.spec, pod_total(pod, "limits")

    def limit(resource: str) -> Amount | None:
        whole_pod = spec.resources is not None and of(spec.resources.limits, resource) is not None
        tables = [amounts(one.resources.limits) for one in (*spec.containers, *(spec.initContainers or ()))]
        return str(limits[resource]) if whole_pod or all(table.get(resource) for table in tables) else None

    cpu, memory = millis(limit("cpu") or 0), whole(limit("memory") or 0)
    requested = millis(str(pod_total(pod, "requests").get("cpu", 0)))
    shares = MIN_SHARES if qos_class(pod) == "BestEffort" else cpu_shares(requested or cpu)
    return PodCgroup(shares, cpu_quota(cpu) or None, memory or None, pids_limit)
