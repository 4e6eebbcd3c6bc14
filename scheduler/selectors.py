"""Matches label selectors with dicts of labels and with label columns."""

from collections.abc import Set
from functools import reduce
from operator import and_, or_

from kinds.podspec.node_matching import (
    NodeSelector,
    NodeSelectorTerm,
    SelectorRequirement,
    requirement_matches,
    term_matches,
)
from kubeclient.views import LabelSelector
from scheduler.arrays import Mask, np
from scheduler.node_table import ABSENT, NodeTable


def matches(selector: LabelSelector | None, labels: dict[str, str]) -> bool:
    """Returns whether a selector matches labels. None matches nothing, an empty selector everything (API
    conventions).
    """
    return selector is not None and selector.matches(labels)


def labels_required_by_selector(selector: LabelSelector | None) -> dict[str, str]:
    """Returns the labels for which a label selector requires exactly one value, so that every matching object has
    them.
    """
    if selector is None:
        return {}
    single = (req for req in selector.matchExpressions if req.operator == "In" and len(req.values) == 1)
    return selector.matchLabels | {req.key: req.values[0] for req in single}


def selects_node(selector: NodeSelector | None, table: NodeTable, node: str) -> bool:
    return selector is None or selector.selects(node, table.labels_of(table.rows[node]))


def node_rows_matching_term(term: NodeSelectorTerm, table: NodeTable) -> Set[int]:
    """Returns the table rows of the nodes that match a node selector term.

    Used for storage, where each node may have its own term, so that `node_selector_term_mask` would take quadratic
    time.
    """
    in_requirements = [req for req in term.matchExpressions if req.operator == "In" and req.values]
    if not in_requirements:
        return set(map(int, np.flatnonzero(node_selector_term_mask(term, table))))
    rows = reduce(
        and_, [reduce(or_, [table.rows_with_label(req.key, value) for value in req.values]) for req in in_requirements]
    )
    is_exact = len(in_requirements) == len(term.matchExpressions) and not term.matchFields
    return rows if is_exact else {row for row in rows if term_matches(term, table.names[row], table.labels_of(row))}


def label_selector_rows(selector: LabelSelector, table: NodeTable) -> Set[int]:
    """Returns the row indexes of the nodes whose labels match `selector`. An empty selector matches all nodes."""
    equal = [SelectorRequirement(key, "In", [value]) for key, value in selector.matchLabels.items()]
    term = NodeSelectorTerm([*equal, *selector.matchExpressions])
    return set(table.rows.values()) if selector.is_empty else node_rows_matching_term(term, table)


def selector_mask(selector: NodeSelector | None, table: NodeTable) -> Mask:
    """Returns a mask of the nodes that match any term of a node selector. None matches all nodes."""
    if selector is None:
        return table.live
    mask = np.zeros(table.size, dtype=np.bool_)
    for term in selector.nodeSelectorTerms:
        mask |= node_selector_term_mask(term, table)
    return mask


def node_selector_term_mask(term: NodeSelectorTerm, table: NodeTable) -> Mask:
    """Returns a boolean array that is true for each node that matches every expression of a node selector term.

    An empty term matches no node.
    """
    if not term.matchExpressions and not term.matchFields:
        return np.zeros(table.size, dtype=np.bool_)
    mask = table.live.copy()
    for expression in term.matchExpressions:
        mask &= requirement_mask(expression, table)
    for expression in term.matchFields:  # `metadata.name` is the only field that node selectors support
        named = table.mask_of_names(expression.values)
        mask &= ~named if expression.operator == "NotIn" else named
    return mask


def requirement_mask(expression: SelectorRequirement, table: NodeTable) -> Mask:
    column = table.label(expression.key)
    match expression.operator:
        case "In":
            return np.isin(column, [table.label_values.find(v) for v in expression.values])
        case "NotIn":
            return ~np.isin(column, [table.label_values.find(v) for v in expression.values])
        case "Exists":
            return column > ABSENT
        case "DoesNotExist":
            return column <= ABSENT
        case "Gt" | "Lt":
            value_ids = set(map(int, column)) - {ABSENT}
            return np.isin(
                column,
                [
                    n
                    for n in value_ids
                    if requirement_matches(expression, {expression.key: table.label_values.items[n]})
                ],
            )
    return np.zeros(table.size, dtype=np.bool_)
