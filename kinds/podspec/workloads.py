"""Validation of Deployments, ReplicaSets, StatefulSets, DaemonSets, ReplicationControllers and ControllerRevisions."""

from apimachinery import Obj
from apimachinery.fields import SPEC, Errors, forbidden, invalid, validate_one_of
from apimachinery.integers import parse_unsigned
from apimachinery.selectors import from_label_selector
from kinds.podspec.validation import validate_pod_template

TEMPLATE_PATH = SPEC.child("template")


def validate_selector_and_template(
    spec: Obj, kind: str, selector_error: str | None = "invalid label selector"
) -> Errors:
    """Validates a workload's pod template, whose labels must match the selector.

    `kind` appears in upstream's message about an empty selector. `selector_error` is the message for an invalid
    selector; with None, there is no such error and the template is validated anyway.
    """
    selector = spec.get("selector")
    pod = spec.get("template") or {}
    labels = (pod.get("metadata") or {}).get("labels") or {}
    try:
        matches = selector is not None and from_label_selector(selector).matches(labels)
    except ValueError:
        if selector_error is not None:
            yield invalid(SPEC.child("selector"), selector, selector_error)
            return
        matches = True
    if selector is not None and (not selector or not (selector.get("matchLabels") or selector.get("matchExpressions"))):
        yield invalid(SPEC.child("selector"), selector, f"empty selector is invalid for {kind}")
    elif not matches:
        labels_path = TEMPLATE_PATH.child("metadata", "labels")
        yield invalid(labels_path, labels or None, "`selector` does not match template `labels`")
    yield from validate_pod_template(pod, TEMPLATE_PATH)


def validate_long_running(spec: Obj, kind: str) -> Errors:
    """Validates that a pod template has restartPolicy Always and no activeDeadlineSeconds."""
    pod = (spec.get("template") or {}).get("spec") or {}
    yield from validate_one_of(
        TEMPLATE_PATH.child("spec", "restartPolicy"), pod.get("restartPolicy") or "", ("Always",)
    )
    if pod.get("activeDeadlineSeconds") is not None:
        deadline_path = TEMPLATE_PATH.child("spec", "activeDeadlineSeconds")
        yield forbidden(deadline_path, f"activeDeadlineSeconds in {kind} is not Supported")


def int_or_percent_value(value: int | str | None) -> int:
    """Returns the integer in an int-or-percent value, such as 25 for "25%", or 0 if unset.

    Only meaningful for comparisons with zero.
    """
    if isinstance(value, str):
        return parse_unsigned(value.removesuffix("%")) or 0
    return value or 0
