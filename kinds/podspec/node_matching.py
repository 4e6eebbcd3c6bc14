"""Decides which nodes a pod may use: selector requirements, node selector terms, taints and tolerations.

Used by the scheduler, the controllers for DaemonSets and taint eviction, and the kubelet at admission.
"""

from collections.abc import Iterable, Iterator, Mapping

from msgspec import Struct, convert, field

from apimachinery import Obj
from apimachinery.integers import parse_int64

#: The only field that node selectors support.
NAME_FIELD = "metadata.name"


class SelectorRequirement(Struct, frozen=True):
    key: str
    operator: str
    values: list[str] = field(default_factory=list)


class NodeSelectorTerm(Struct, frozen=True):
    matchExpressions: list[SelectorRequirement] = field(default_factory=list)
    matchFields: list[SelectorRequirement] = field(default_factory=list)


class NodeSelector(Struct, frozen=True):
    """A node selector: at least one term must match, so an empty selector matches nothing."""

    nodeSelectorTerms: list[NodeSelectorTerm] = field(default_factory=list)

    def selects(self, node: str, labels: Mapping[str, str]) -> bool:
        return any(term_matches(term, node, labels) for term in self.nodeSelectorTerms)


class Taint(Struct, frozen=True):
    key: str
    effect: str
    value: str = ""


class Toleration(Struct, frozen=True, omit_defaults=True, gc=False):
    key: str = ""
    operator: str = "Equal"
    value: str = ""
    effect: str = ""
    tolerationSeconds: int | None = None


def pod_affinity_terms(affinity: Obj) -> Iterator[Obj]:
    """Yields all pod affinity terms, then all anti-affinity terms; preferred before required within each."""
    for part in (affinity.get("podAffinity") or {}, affinity.get("podAntiAffinity") or {}):
        for weighted in part.get("preferredDuringSchedulingIgnoredDuringExecution") or ():
            yield weighted.get("podAffinityTerm") or {}
        yield from part.get("requiredDuringSchedulingIgnoredDuringExecution") or ()


def requirement_matches(requirement: SelectorRequirement, values: Mapping[str, str]) -> bool:
    """Returns whether labels satisfy a node selector requirement.

    NotIn also matches an absent label. Gt and Lt compare integers and are false for other values.
    """
    value = values.get(requirement.key)
    match requirement.operator:
        case "In":
            return value is not None and value in requirement.values
        case "NotIn":
            return value is None or value not in requirement.values
        case "Exists":
            return value is not None
        case "DoesNotExist":
            return value is None
        case "Gt" | "Lt":
            number = parse_int64(value or "")
            bound = parse_int64(requirement.values[0] if requirement.values else "")
            if number is None or bound is None:
                return False
            return number > bound if requirement.operator == "Gt" else number < bound
    return False


def term_matches(term: NodeSelectorTerm, node_name: str, labels: Mapping[str, str]) -> bool:
    """Returns whether a node satisfies all requirements of a term; an empty term matches no node."""
    if not term.matchExpressions and not term.matchFields:
        return False
    fields = {NAME_FIELD: node_name}
    return all(requirement_matches(e, labels) for e in term.matchExpressions) and all(
        requirement_matches(e, fields) for e in term.matchFields
    )


def node_matches(
    node_selector: Mapping[str, str],
    required: Iterable[NodeSelectorTerm] | None,
    node_name: str,
    labels: Mapping[str, str],
) -> bool:
    """Checks a node against a pod's nodeSelector and the terms of its required node affinity (None: it has none)."""
    if any(labels.get(key) != value for key, value in node_selector.items()):
        return False
    return required is None or any(term_matches(term, node_name, labels) for term in required)


def spec_selects(spec: Obj, node_name: str, labels: Mapping[str, str]) -> bool:
    """Checks a node against the nodeName, nodeSelector and required node affinity of a pod spec."""
    required = spec.get("affinity", {}).get("nodeAffinity", {}).get("requiredDuringSchedulingIgnoredDuringExecution")
    terms = convert(required, NodeSelector).nodeSelectorTerms if required else None
    has_name = (spec.get("nodeName") or node_name) == node_name
    return has_name and node_matches(spec.get("nodeSelector") or {}, terms, node_name, labels)


def tolerates(toleration: Toleration, taint: Taint) -> bool:
    """Returns whether a toleration matches a taint. An empty key with Exists, or an empty effect, matches any."""
    if toleration.effect and toleration.effect != taint.effect:
        return False
    if toleration.key and toleration.key != taint.key:
        return False
    match toleration.operator or "Equal":
        case "Exists":
            return True
        case "Equal":
            return bool(toleration.key) and toleration.value == taint.value
        case "Lt" | "Gt":
            # numeric operators of KEP-5471
            value, bound = parse_int64(taint.value), parse_int64(toleration.value)
            if value is None or bound is None or (str(value), str(bound)) != (taint.value, toleration.value):
                return False  # these must be in canonical form, without a plus sign or leading zeros
            return value < bound if toleration.operator == "Lt" else value > bound
    return False
