"""Decides which nodes should run a daemon pod, and builds the pod for a node.

The scheduler binds the pod; a node affinity with the node's name selects the node.
"""

import msgspec
from msgspec import Struct

from apimachinery import Obj
from controller_manager.ownership import ControllerOwner
from controller_manager.views import Condition, Node, Pod, PodSpec, WorkloadUpdateStrategy, decode_raw
from kinds.podspec.node_matching import NAME_FIELD, node_matches, tolerates
from kubeclient.views import LabelSelector, Meta


class RollingUpdateDaemonSet(Struct, frozen=True):
    maxUnavailable: int | str = 1
    maxSurge: int | str = 0


class DaemonSetSpec(Struct, frozen=True):
    selector: LabelSelector
    template: msgspec.Raw = msgspec.Raw(b"{}")
    updateStrategy: WorkloadUpdateStrategy[RollingUpdateDaemonSet] = WorkloadUpdateStrategy()
    minReadySeconds: int = 0
    revisionHistoryLimit: int | None = 10


class DaemonSetStatus(Struct, frozen=True):
    currentNumberScheduled: int = 0
    numberMisscheduled: int = 0
    desiredNumberScheduled: int = 0
    numberReady: int = 0
    observedGeneration: int = 0
    updatedNumberScheduled: int = 0
    numberAvailable: int = 0
    numberUnavailable: int = 0
    collisionCount: int | None = None
    conditions: list[Condition] = []


class DaemonSet(Struct, frozen=True):
    metadata: Meta
    spec: DaemonSetSpec
    status: DaemonSetStatus = DaemonSetStatus()


HASH_LABEL = "controller-revision-hash"
GENERATION_LABEL = "pod-template-generation"
#: Deprecated in upstream, but still set on pods for tools that read it.
GENERATION_ANNOTATION = "deprecated.daemonset.template.generation"
REQUIRED_AFFINITY_FIELD = "requiredDuringSchedulingIgnoredDuringExecution"

_TOLERATED_TAINTS = (
    ("node.kubernetes.io/not-ready", "NoExecute"),
    ("node.kubernetes.io/unreachable", "NoExecute"),
    ("node.kubernetes.io/disk-pressure", "NoSchedule"),
    ("node.kubernetes.io/memory-pressure", "NoSchedule"),
    ("node.kubernetes.io/pid-pressure", "NoSchedule"),
    ("node.kubernetes.io/unschedulable", "NoSchedule"),
)
_NETWORK_UNAVAILABLE_TAINT = ("node.kubernetes.io/network-unavailable", "NoSchedule")


def create_pod_template(daemonset: DaemonSet) -> Obj:
    """Returns the DaemonSet's pod template with the default daemon tolerations added.

    All pods created in one sync share the result, since hundreds of copies of a large template would need gigabytes.
    """
    template = decode_raw(daemonset.spec.template)
    spec = template.get("spec") or {}
    taints = [*_TOLERATED_TAINTS, _NETWORK_UNAVAILABLE_TAINT] if spec.get("hostNetwork") else _TOLERATED_TAINTS
    added = [{"key": key, "operator": "Exists", "effect": effect} for key, effect in taints]
    # Daemon pods tolerate these taints forever: a matching toleration in the template loses its tolerationSeconds.
    normalized = [{**toleration, "tolerationSeconds": None} for toleration in added]
    user_tolerations = [t for t in spec.get("tolerations") or () if {**t, "tolerationSeconds": None} not in normalized]
    return {**template, "spec": {**spec, "tolerations": [*user_tolerations, *added]}}


def pod_spec(daemonset: DaemonSet) -> PodSpec:
    return msgspec.convert(create_pod_template(daemonset)["spec"], PodSpec)


def node_should_run_daemon_pod(spec: PodSpec, node: Node) -> tuple[bool, bool]:
    """Returns whether a daemon pod should be scheduled on the node, and whether an existing pod may keep running."""
    if spec.nodeName and spec.nodeName != node.metadata.name:
        return False, False
    affinity = spec.affinity.nodeAffinity if spec.affinity else None
    required = affinity.requiredDuringSchedulingIgnoredDuringExecution if affinity else None
    terms = required.nodeSelectorTerms if required else None
    if not node_matches(spec.nodeSelector, terms, node.metadata.name, node.metadata.labels):
        return False, False
    effects = {taint.effect for taint in node.spec.taints if not any(tolerates(t, taint) for t in spec.tolerations)}
    return effects.isdisjoint({"NoExecute", "NoSchedule"}), "NoExecute" not in effects


def target_node_name(pod: Pod) -> str:
    """Returns the name of the node on which the pod runs or will run, or ""."""
    if pod.spec.nodeName:
        return pod.spec.nodeName
    affinity = pod.spec.affinity.nodeAffinity if pod.spec.affinity else None
    required = affinity.requiredDuringSchedulingIgnoredDuringExecution if affinity else None
    for term in required.nodeSelectorTerms if required else ():
        for expression in term.matchFields:
            if expression.key == NAME_FIELD and expression.operator == "In" and len(expression.values) == 1:
                return expression.values[0]
    return ""


def new_daemon_pod(daemonset: DaemonSet, owner: ControllerOwner, node: str, revision_hash: str, template: Obj) -> Obj:
    metadata = template.get("metadata") or {}
    labels = {**(metadata.get("labels") or {}), HASH_LABEL: revision_hash}
    if generation := daemonset.metadata.annotations.get(GENERATION_ANNOTATION):
        labels[GENERATION_LABEL] = generation
    spec = template["spec"]
    affinity = dict(spec.get("affinity") or {})
    terms = [{"matchFields": [{"key": NAME_FIELD, "operator": "In", "values": [node]}]}]
    affinity["nodeAffinity"] = {
        **(affinity.get("nodeAffinity") or {}),
        REQUIRED_AFFINITY_FIELD: {"nodeSelectorTerms": terms},
    }
    return owner.new_pod({**template, "spec": {**spec, "affinity": affinity}}, labels=labels)
