"""Validation of Deployments, ReplicaSets, StatefulSets, DaemonSets, ReplicationControllers and ControllerRevisions."""

from apimachinery import Obj
from apimachinery.fields import SPEC, Errors, forbidden, invalid, one_of
from apimachinery.integers import parse_unsigned
from apimachinery.selectors import from_label_selector
from kinds.podspec.validation import pod_template

TEMPLATE = SPEC.child("template")


def template(spec: Obj, kind: str, broken: str | None = "invalid label selector") -> Errors:
    """Validates a workload's pod template, whose labels must match the selector.

    `kind` appears in upstream's message about an empty selector. `selector_error` is the message for an invalid
    selector; with None, there is no such error and the template is validated anyway.
    """
    wanted, pod = spec.get("selector"), spec.get("template") or {}
    table = (pod.get("metadata") or {}).get("labels") or {}
    try:
        fits = wanted is not None and from_label_selector(wanted).matches(table)
    except ValueError:
        if broken is not None:
            yield invalid(SPEC.child("selector"), wanted, broken)
            return
        fits = True
    if wanted is not None and (not wanted or not (wanted.get("matchLabels") or wanted.get("matchExpressions"))):
        yield invalid(SPEC.child("selector"), wanted, f"empty selector is invalid for {kind}")
    elif not fits:
        place = TEMPLATE.child("metadata", "labels")
        yield invalid(place, table or None, "`selector` does not match template `labels`")
    yield from pod_template(pod, TEMPLATE)


def validate_long_running(spec: Obj, kind: str) -> Errors:
    """Validates that a pod template has restartPolicy Always and no activeDeadlineSeconds."""
    pod = (spec.get("template") or {}).get("spec") or {}
    yield from one_of(TEMPLATE.child("spec", "restartPolicy"), pod.get("restartPolicy") or "", ("Always",))
    if pod.get("activeDeadlineSeconds") is not None:
        place = TEMPLATE.child("spec", "activeDeadlineSeconds")
        yield forbidden(place, f"activeDeadlineSeconds in {kind} is not Supported")


def number(value: int | str | None) -> int:
    """The value of a number or percentage, for checks that only compare it with zero."""
    if isinstance(value, str):
        return parse_unsigned(value.removesuffix("%")) or 0
    return value or 0
