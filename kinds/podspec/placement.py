"""Validation of scheduling fields: affinity, tolerations, taints, spread constraints."""

from collections.abc import Mapping, Sequence

from apimachinery import Obj, names
from apimachinery.fields import Errors, Path, duplicate, forbidden, invalid, not_supported, required
from kinds.parts.field_rules import TypeValidator
from kinds.parts.formats import Rule
from kinds.parts.metadata import label_key, selector_requirement

REQUIRED = "requiredDuringSchedulingIgnoredDuringExecution"


def node_selector(selector: Obj, path: Path) -> Errors:
    terms = selector.get("nodeSelectorTerms") or ()
    if not terms:
        yield required(path.child("nodeSelectorTerms"), "must have at least one node selector term")
    for place, term in path.child("nodeSelectorTerms").items(terms):
        yield from node_selector_term(term, place)


def node_selector_term(term: Obj, path: Path, *, any_value: bool = False) -> Errors:
    for place, one in path.each(term, "matchExpressions"):
        compares = one.get("operator") in {"Gt", "Lt"}  # which label selectors do not have
        if compares and len(one.get("values") or ()) != 1:
            yield required(place.child("values"), "must be specified single value when `operator` is 'Lt' or 'Gt'")
        yield from selector_requirement(one, place, any_value, any_operator=compares)
    for where, one in path.each(term, "matchFields"):
        yield from _field_requirement(one, where)


def _field_requirement(one: Obj, path: Path) -> Errors:
    operator, values, key = one.get("operator") or "", one.get("values") or [], one.get("key") or ""
    if operator not in {"In", "NotIn"}:
        yield invalid(path.child("operator"), operator, "not a valid selector operator")
    elif len(values) != 1:
        detail = "must be only one value when `operator` is 'In' or 'NotIn' for node field selector"
        yield required(path.child("values"), detail)
    if key != "metadata.name":
        yield invalid(path.child("key"), key, "not a valid field selector key")
        return
    for place, value in path.child("values").items(values):
        yield from [invalid(place, value, text) for text in names.dns1123_subdomain(value)]


def _pod_term(term: Obj, path: Path) -> Errors:
    for name in term.get("namespaces") or ():
        yield from [invalid(path.child("namespace"), name, text) for text in names.dns1123_label(name)]
    keys, others = term.get("matchLabelKeys") or (), term.get("mismatchLabelKeys") or ()
    yield from _selector_keys(keys, others, term.get("labelSelector"), path)


def _selector_keys(keys: Sequence[str], others: Sequence[str], selector: Obj | None, path: Path) -> Errors:
    for field, listed in (("matchLabelKeys", keys), ("mismatchLabelKeys", others)):
        place = path.child(field)
        if listed and selector is None:
            yield forbidden(place, "must not be specified when labelSelector is not set")
        elif listed:
            for spot, key in place.items(listed):
                yield from label_key(key, spot)
    if selector is not None:
        known = set(selector.get("matchLabels") or ())
        for expression in selector.get("matchExpressions") or ():
            key = expression.get("key")
            # The server has added each key to the selector once, so a second occurrence comes from the user.
            if key in keys and key in known:
                yield invalid(path.index(list(keys).index(key)), key, "exists in both matchLabelKeys and labelSelector")
            known.add(key)
    for where, key in path.child("matchLabelKeys").items(keys):
        if key in others:
            yield invalid(where, key, "exists in both matchLabelKeys and mismatchLabelKeys")


def _toleration(one: Obj, path: Path) -> Errors:
    operator, value, place = one.get("operator") or "Equal", one.get("value") or "", path.child("operator")
    if operator == "Equal" and (wrong := names.label_value(value)):
        yield invalid(place, value, ";".join(wrong))
    elif operator not in {"Equal", "Exists"}:
        known = ("Equal", "Exists", "Lt", "Gt") if operator in {"Lt", "Gt"} else ("Equal", "Exists")
        yield not_supported(place, operator, known)


PARTS: Mapping[str, Rule] = {
    "NodeSelector": node_selector,
    "PodAffinityTerm": _pod_term,
    "PreferredSchedulingTerm": lambda term, path: node_selector_term(
        term.get("preference") or {}, path.child("preference"), any_value=True
    ),
    "Toleration": _toleration,
}
_toleration_rules = TypeValidator("core.v1.Toleration", PARTS)


def tolerations(listed: Sequence[Obj], path: Path) -> Errors:
    return [error for index, one in enumerate(listed) for error in _toleration_rules(one, path.index(index))]


def spread_constraints(listed: Sequence[Obj], path: Path) -> Errors:
    last = {(one.get("topologyKey"), one.get("whenUnsatisfiable")): index for index, one in enumerate(listed)}
    for index, one in enumerate(listed):
        place = path.index(index)
        key, action = one.get("topologyKey") or "", one.get("whenUnsatisfiable") or ""
        if last[one.get("topologyKey"), one.get("whenUnsatisfiable")] != index:  # a later constraint has the same keys
            yield duplicate(place.child("{topologyKey, whenUnsatisfiable}"), f"{{{key}, {action}}}")
        yield from _selector_keys(one.get("matchLabelKeys") or (), (), one.get("labelSelector"), place)
