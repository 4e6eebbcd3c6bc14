"""Compares on which nodes each workload may run before and after an import, by labels, names and taints. No I/O."""

import platform
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

import msgspec

from apimachinery import Obj
from kinds.podspec.node_matching import NodeSelector, Taint, Toleration, node_matches, tolerates
from skiff.cluster_import import plan_warnings, skip_rules
from skiff.cluster_import.objects import ImportPlan, SourceObject, lookup

NO_NODE = "These workloads will match no node; change their node selection, or label a node"
OTHER_NODES = "These workloads wait until one of their nodes has joined again, with its labels"
FEWER_NODES = "These workloads will match fewer nodes"
MORE_NODES = "These DaemonSets will run on more nodes"
_WORKLOADS = "Deployment", "StatefulSet", "DaemonSet", "ReplicaSet", "ReplicationController", "Job", "CronJob"
_ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64"}


@dataclass(frozen=True, slots=True)
class _Node:
    name: str
    labels: Mapping[str, str]
    taints: Sequence[Taint]


@dataclass(frozen=True, slots=True)
class _Constraints:
    """The parts of a pod spec that decide whether it may run on a node."""

    node_name: str
    selector: Mapping[str, str]
    affinity: NodeSelector | None
    tolerations: Sequence[Toleration]
    #: The labels that a node needs for pod affinity and spreading.
    topology_keys: frozenset[str]

    def allows(self, node: _Node) -> bool:
        terms = self.affinity.nodeSelectorTerms if self.affinity else None
        if not node_matches(self.selector, terms, node.name, node.labels):
            return False
        if self.node_name:
            return self.node_name == node.name
        is_tolerated = all(any(tolerates(item, taint) for item in self.tolerations) for taint in node.taints)
        return is_tolerated and self.topology_keys <= node.labels.keys()

    def explain(self, old: _Node, new: _Node) -> str:
        """Returns the changes of a node that concern the pod."""
        terms = self.affinity.nodeSelectorTerms if self.affinity else ()
        keys = {*self.selector, *self.topology_keys, *(item.key for term in terms for item in term.matchExpressions)}
        changes = [
            f"label {key} becomes {new.labels[key]!r}" if key in new.labels else f"label {key} is dropped"
            for key in sorted(keys)
            if old.labels.get(key) != new.labels.get(key)
        ]
        return f"on node {old.name}, {' and '.join(changes) or f'the name becomes {new.name}'}"


class PlacementCheck:
    """Create it while the plan has the source's objects, and call `warn` once they are adapted."""

    def __init__(self, plan: ImportPlan) -> None:
        self._plan = plan
        self._nodes = {obj.name: _node(obj) for obj in plan.of_kind("Node")}
        self._rejoined = {obj.name: _rejoined_node(obj) for obj in plan.of_kind("Node")}
        self._before = dict(_workloads(plan))

    def warn(self, replaced_node: str) -> None:
        """Adds warnings to the plan. `replaced_node` is the source's name for the node that this host takes over."""
        nodes = dict(self._rejoined)
        for obj in self._plan.of_kind("Node"):
            architecture = _ARCHITECTURES.get(platform.machine(), platform.machine())
            nodes[replaced_node] = replace(_node(obj), labels=obj.labels | _kubelet_labels(obj.name, architecture))
        warnings = self._plan.warnings
        for title, constraints in _workloads(self._plan):
            before = {name for name, node in self._nodes.items() if self._before.get(title, constraints).allows(node)}
            after = {name for name, node in nodes.items() if constraints.allows(node)}
            lost = sorted(name for name in before - after if not after or constraints.allows(self._nodes[name]))
            if lost:
                reasons = "; ".join(constraints.explain(self._nodes[name], nodes[name]) for name in lost)
                warnings[FEWER_NODES if after else NO_NODE].append(f"{title}: {reasons}")
            if after and replaced_node not in after:
                warnings[OTHER_NODES].append(f"{title}: {', '.join(sorted(after))}")
            if after - before and title.startswith("DaemonSet "):
                warnings[MORE_NODES].append(f"{title}: {', '.join(sorted(after - before))}")


def _taints(taints: Sequence[Obj]) -> list[Taint]:
    """Returns the taints that keep pods away, except those for a node's condition: the source may be stopped."""
    lasting = [taint for taint in taints if not plan_warnings.CONDITION_TAINTS.fullmatch(taint["key"])]
    return [taint for taint in msgspec.convert(lasting, list[Taint]) if taint.effect != "PreferNoSchedule"]


def _node(obj: SourceObject) -> _Node:
    return _Node(obj.name, dict(obj.labels), _taints(obj.spec.get("taints") or ()))


def _rejoined_node(obj: SourceObject) -> _Node:
    """Returns a node as it will be with the labels and taints that the report lists for it."""
    labels = plan_warnings.custom_labels(obj) | _kubelet_labels(obj.name, obj.labels.get("kubernetes.io/arch", ""))
    return _Node(obj.name, labels, _taints(plan_warnings.custom_taints(obj)))


def _kubelet_labels(name: str, architecture: str) -> dict[str, str]:
    labels = {"kubernetes.io/os": "linux", "kubernetes.io/arch": architecture}
    return labels | {f"beta.{key}": value for key, value in labels.items()} | {"kubernetes.io/hostname": name}


def _workloads(plan: ImportPlan) -> Iterator[tuple[str, _Constraints]]:
    """Yields each pod template by its object's title. An operator's template is known only through its pods."""
    for obj in plan.of_kind("Pod", *_WORKLOADS):
        is_covered = any(
            f"{owner['kind']} {obj.namespace}/{owner['name']}" in plan.objects
            for owner in obj.owners
            if owner["kind"] in _WORKLOADS
        )
        if is_covered or skip_rules.is_finished(obj) or lookup(obj.body, "status", "completionTime"):
            continue
        if obj.kind == "Pod":
            yield str(obj), _constraints(plan, obj.spec | {"nodeName": ""})
        else:
            yield str(obj), _constraints(plan, obj.template_spec)


def _constraints(plan: ImportPlan, spec: Obj) -> _Constraints:
    required = "requiredDuringSchedulingIgnoredDuringExecution"
    runtime = plan.lookup(f"RuntimeClass {spec.get('runtimeClassName')}", "scheduling") or {}
    spreads = [
        item for item in spec.get("topologySpreadConstraints") or () if item["whenUnsatisfiable"] == "DoNotSchedule"
    ]
    pod_affinity = lookup(spec, "affinity", "podAffinity", required) or ()
    return _Constraints(
        spec.get("nodeName") or "",
        (spec.get("nodeSelector") or {}) | (runtime.get("nodeSelector") or {}),
        msgspec.convert(lookup(spec, "affinity", "nodeAffinity", required), NodeSelector | None),
        msgspec.convert([*(spec.get("tolerations") or ()), *(runtime.get("tolerations") or ())], list[Toleration]),
        frozenset(item["topologyKey"] for item in (*spreads, *pod_affinity)),
    )
