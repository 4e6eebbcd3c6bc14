"""Kubelet pod admission, run once before a pod's first sandbox; also preemption and active deadlines. Pure.

The scheduler has already checked most pods. This catches manually bound pods, static pods and races. A rejected pod
gets phase Failed, with upstream's reasons and messages.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field

import msgspec

from apimachinery import Obj, timestamps
from apimachinery.quantity import ZERO, Quantity
from kinds.podspec.node_matching import NodeSelector, Taint, node_matches, tolerates
from kinds.podspec.resources import ResourceList, aggregate_containers
from kubelet import eviction_thresholds
from kubelet.containers.resources import is_critical, pod_total, qos_class
from kubelet.containers.security import validate_apparmor
from kubelet.containers.sysctls import AllowedSysctls, allowed_sysctls
from kubelet.pod import Amount, Pod, Port


@dataclass(frozen=True, slots=True)
class PodFailure:
    """Why the kubelet rejects or terminates a pod. The pod stays in the API as Failed, with this reason and message."""

    reason: str
    message: str
    grace: int | None = None
    #: The pod is not the cause: it gets the condition DisruptionTarget, so that a Job need not count a failure.
    disrupts: bool = False


@dataclass(frozen=True, slots=True)
class NodeAdmissionInfo:
    """The node's properties that admission checks."""

    name: str
    labels: Mapping[str, str] = field(default_factory=dict)
    allocatable: Mapping[str, Amount] = field(default_factory=dict)
    taints: Sequence[Obj] = ()
    #: Pressure conditions that are true.
    pressures: Sequence[str] = ()
    sysctls: AllowedSysctls = field(default_factory=lambda: allowed_sysctls(""))
    #: Whether AppArmor is enabled in the kernel.
    apparmor: bool = False
    #: Whether the runtime supports supplementalGroupsPolicy.
    strict_groups: bool = True
    #: Whether the CPU manager policy is `static`; exclusive CPUs cannot be resized.
    static_cpus: bool = False


def admit(pod: Pod, others: Iterable[Pod], node: NodeAdmissionInfo) -> PodFailure | None:
    """Returns why a pod is rejected, or None to admit it. `admitted_pods` excludes terminated pods."""
    wanted_os = (pod.spec.nodeSelector or {}).get("kubernetes.io/os")
    if wanted_os is not None and wanted_os != node.labels.get("kubernetes.io/os", "linux"):
        return PodFailure(
            "PodOSSelectorNodeLabelDoesNotMatch",
            "Failed to admit pod as the `kubernetes.io/os` label doesn't match node label",
        )
    if pod.spec.os is not None and pod.spec.os.name not in ("", "linux"):
        return PodFailure("PodOSNotSupported", "Failed to admit pod as the OS field doesn't match node OS")
    others = tuple(others)
    return (
        _pressures(pod, node)
        or _unprotected(pod, node)
        or _affinity(pod, node)
        or _ports(pod, others)
        or _taints(pod, node)
        or check_resource_fit(pod, aggregate_containers(map(pod_requests, others), ()), len(others), node)
    )


def _pressures(pod: Pod, node: NodeAdmissionInfo) -> PodFailure | None:
    """Rejects non-critical pods under node pressure.

    Memory pressure alone rejects only BestEffort pods that do not tolerate its taint.
    """
    if not node.pressures or is_critical(pod):
        return None
    if tuple(node.pressures) == (eviction_thresholds.MEMORY,):
        taint = Taint("node.kubernetes.io/memory-pressure", "NoSchedule")
        if qos_class(pod) != "BestEffort" or any(tolerates(t, taint) for t in pod.spec.tolerations or ()):
            return None
    return PodFailure("Evicted", f"The node had condition: [{' '.join(node.pressures)}]. ")


def _unprotected(pod: Pod, node: NodeAdmissionInfo) -> PodFailure | None:
    """Rejects a pod that needs a sysctl or security feature that this node does not support."""
    if text := node.sysctls.complaint(pod):
        return PodFailure("SysctlForbidden", f"forbidden sysctl: {text}")
    if pod.spec.securityContext.supplementalGroupsPolicy == "Strict" and not node.strict_groups:
        text = "SupplementalGroupsPolicy=Strict is not supported in this node"
        return PodFailure("SupplementalGroupsPolicyNotSupported", text)
    if text := validate_apparmor(pod, node.apparmor):
        return PodFailure("AppArmor", f"Cannot enforce AppArmor: {text}")
    return None


def pod_requests(pod: Pod) -> ResourceList:
    """Returns a pod's effective requests. The apiserver has already defaulted missing requests to the limits."""
    return pod_total(pod, "requests")


def check_resource_fit(pod: Pod, used: ResourceList, count: int, node: NodeAdmissionInfo) -> PodFailure | None:
    """Returns an OutOf… rejection if a pod does not fit alongside `count` pods that request `used`; otherwise None."""
    offered, used = {"pods": 110, **node.allocatable}, {**used, "pods": Quantity.of(count)}
    claimed = {resource for _, resource in pod.claimed}
    for name, wanted in ({"pods": Quantity.of(1)} | pod_requests(pod)).items():
        # Native resources can only come from the node. Extended resources may be cluster-wide, or provided by DRA.
        is_own = "cpu" in node.allocatable and ("/" not in name or "kubernetes.io/" in name)
        if not wanted or name in claimed or not (is_own or name in offered):
            continue
        have, taken = Quantity.parse(offered.get(name, 0)), used.get(name, ZERO)
        if wanted > have - taken:
            numbers = [one.milli_value() if name == "cpu" else one.value() for one in (wanted, taken, have)]
            message = "Node didn't have enough resource: {}, requested: {}, used: {}, capacity: {}".format(
                name, *numbers
            )
            return PodFailure(f"OutOf{name}", message)
    return None


def preemption_victims(pod: Pod, others: Sequence[Pod], node: NodeAdmissionInfo) -> list[Pod]:
    """Returns the pods to preempt so that a critical pod fits; empty if preempting all would not suffice.

    Prefers BestEffort pods and takes Guaranteed pods last, then as few pods as possible with the smallest requests.
    """
    requests = {one.uid: pod_requests(one) for one in others}

    def fits(ended: Sequence[Pod]) -> bool:
        gone = {one.uid for one in ended}
        used = aggregate_containers((amounts for uid, amounts in requests.items() if uid not in gone), ())
        return check_resource_fit(pod, used, len(others) - len(ended), node) is None

    def is_less(one: Pod) -> bool:
        return not is_critical(one) or (one.spec.priority is not None and one.spec.priority < (pod.spec.priority or 0))

    small_first = sorted(
        filter(is_less, others), key=lambda one: [requests[one.uid].get(n, ZERO) for n in ("memory", "cpu")]
    )
    found = []
    for order in (small_first[::-1], small_first):  # reprieve each pod that need not be preempted
        ended = small_first
        for one in sorted(order, key=lambda one: ("Guaranteed", "Burstable", "BestEffort").index(qos_class(one))):
            left = [other for other in ended if other is not one]
            if fits(left):
                ended = left
        found.append(ended)
    return min(found, key=len) if fits(small_first) else []


def _affinity(pod: Pod, node: NodeAdmissionInfo) -> PodFailure | None:
    required = ((pod.spec.affinity or {}).get("nodeAffinity") or {}).get(
        "requiredDuringSchedulingIgnoredDuringExecution"
    )
    terms = None if required is None else msgspec.convert(required, NodeSelector).nodeSelectorTerms
    if node_matches(pod.spec.nodeSelector or {}, terms, node.name, node.labels):
        return None
    text = "Predicate NodeAffinity failed: node(s) didn't match Pod's node affinity/selector"
    return PodFailure("NodeAffinity", text)


def _ports(pod: Pod, others: Iterable[Pod]) -> PodFailure | None:
    """Rejects a pod with a conflicting hostPort. A port without hostIP occupies all addresses."""
    wanted = host_ports_of(pod)
    for taken in [port for other in others for port in host_ports_of(other)] if wanted else ():
        for port in wanted:
            is_same = (port.hostPort, port.protocol) == (taken.hostPort, taken.protocol)
            if is_same and (port.hostIP == taken.hostIP or {port.hostIP, taken.hostIP} & {"", "0.0.0.0"}):
                text = "Predicate NodePorts failed: node(s) didn't have free ports for the requested pod ports"
                return PodFailure("NodePorts", text)
    return None


def host_ports_of(pod: Pod) -> list[Port]:
    return [port for container in pod.lasting for port in container.ports or () if port.hostPort]


def _taints(pod: Pod, node: NodeAdmissionInfo) -> PodFailure | None:
    """Rejects a pod that does not tolerate a NoExecute taint. Static pods are exempt."""
    if pod.is_static:
        return None
    for taint in msgspec.convert(node.taints, list[Taint]):
        if taint.effect == "NoExecute" and not any(tolerates(t, taint) for t in pod.spec.tolerations or ()):
            text = "Predicate TaintToleration failed: node(s) had taints that the pod didn't tolerate"
            return PodFailure("TaintToleration", text)
    return None


EVICTED = "Evicted"
PREEMPTED = PodFailure("Preempting", "Preempted in order to admit critical pod", disrupts=True)
PAST_DEADLINE = PodFailure("DeadlineExceeded", "Pod was active on the node longer than the specified deadline")


def deadline(pod: Pod, status: Obj) -> float | None:
    """Returns when the pod's activeDeadlineSeconds are over; None without this limit or before the pod has started."""
    limit, started = pod.spec.activeDeadlineSeconds, status.get("startTime")
    return None if limit is None or not started else timestamps.parse(started) + limit


def rejected_status(pod: Pod, refusal: PodFailure, now: float) -> Obj:
    """Returns the Failed status of a pod that was rejected before it had a container."""
    status: Obj = {
        "phase": "Failed",
        "reason": refusal.reason,
        "message": f"Pod was rejected: {refusal.message}",
        "qosClass": qos_class(pod),
        "startTime": timestamps.format(now),
    }
    if pod.metadata.generation:
        status["observedGeneration"] = pod.metadata.generation
    return status
