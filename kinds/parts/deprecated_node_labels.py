"""Warnings about node labels that were replaced by new ones."""

from typing import Any

from apimachinery import Obj, names
from apimachinery.fields import Path, Warnings

#: Deprecated label -> (successor, minor version of the deprecation). Even an immutable selector may switch to the
#: successor.
_RENAMED = {
    "beta.kubernetes.io/arch": ("kubernetes.io/arch", 14),
    "beta.kubernetes.io/os": ("kubernetes.io/os", 14),
    "beta.kubernetes.io/instance-type": ("node.kubernetes.io/instance-type", 17),
    "failure-domain.beta.kubernetes.io/region": ("topology.kubernetes.io/region", 17),
    "failure-domain.beta.kubernetes.io/zone": ("topology.kubernetes.io/zone", 17),
}
DEPRECATED_LABELS = {
    **{old: f'deprecated since v1.{since}; use "{new}" instead' for old, (new, since) in _RENAMED.items()},
    "app.kubernetes.io/created-by": "deprecated since v1.9",
    "scheduler.alpha.kubernetes.io/preferAvoidPods": "deprecated since v1.22; use Taints and Tolerations instead",
    "node-role.kubernetes.io/master": 'use "node-role.kubernetes.io/control-plane" instead',
}


def replace_deprecated_labels(old: Any, new: Any) -> Any:
    """Returns the node selector `old` with each deprecated node label key replaced, where the selector `new` uses its
    successor.

    An empty key in `new` also counts as a successor, so that validation only reports the missing key.
    """
    if isinstance(old, dict) and isinstance(new, dict):
        result = {name: replace_deprecated_labels(value, new.get(name)) for name, value in old.items()}
        key = new.get("key") or ""
        return {**result, "key": key} if "key" in old and key == _RENAMED.get(old["key"], ("",))[0] else result
    if isinstance(old, list) and isinstance(new, list) and len(old) == len(new):
        return [replace_deprecated_labels(*pair) for pair in zip(old, new, strict=True)]
    return old


def match_expression_warnings(term: Obj, path: Path, *, values: bool = False) -> Warnings:
    """Warns about deprecated node labels in `matchExpressions`; with `values`, also about invalid label values."""
    for item_path, requirement in path.each(term, "matchExpressions"):
        key = requirement.get("key") or ""
        if key in DEPRECATED_LABELS:
            yield f"{item_path.child('key')}: {key} is {DEPRECATED_LABELS[key]}"
        for value_path, value in item_path.child("values").items(requirement.get("values") or () if values else ()):
            yield from [f"{value_path}: {value} is invalid, {text}" for text in names.label_value(value)]


def required_term_warnings(affinity: Obj, field: str, path: Path) -> list[str]:
    terms = path.child(field).each(affinity.get(field) or {}, "nodeSelectorTerms")
    return [text for item_path, term in terms for text in match_expression_warnings(term, item_path)]
