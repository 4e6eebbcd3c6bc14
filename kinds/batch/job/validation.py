"""Validation of Jobs, and of the Job templates in CronJobs."""

import copy
from typing import Any

from apimachinery import Obj, names
from apimachinery.fields import SPEC, Errors, Path, invalid, not_supported, required
from apimachinery.selectors import from_label_selector
from kinds.batch.indexes import count_indexes
from kinds.batch.job.strategy import CONTROLLER_UID_LABELS, JOB_NAME_LABELS
from kinds.parts.fields import take
from kinds.parts.metadata import immutable, label_selector
from kinds.podspec.validation import pod_template

NAME = Path("metadata", "name")


def job(obj: Obj, *, prefixed: bool = True) -> Errors:
    spec, meta = obj.get("spec") or {}, obj.get("metadata") or {}
    yield from _generated_selector(spec, meta, prefixed)
    yield from _whole_spec(spec)
    name, completions = meta.get("name") or "", spec.get("completions") or 0
    if spec.get("completionMode") == "Indexed" and completions > 0:
        hostname = f"{name}-{completions - 1}"
        if names.dns1123_label(hostname):
            yield invalid(NAME, name, f"will not able to create pod with invalid DNS label: {hostname}")


def _generated_selector(spec: Obj, meta: Obj, prefixed: bool) -> Errors:
    if spec.get("manualSelector") or spec.get("selector") is None:
        return
    uid, name = meta.get("uid") or "", meta.get("name") or ""
    if not uid:
        yield required(Path("metadata", "uid"))
    labels = ((spec.get("template") or {}).get("metadata") or {}).get("labels") or {}
    wanted = {CONTROLLER_UID_LABELS[0]: uid, JOB_NAME_LABELS[0]: name}
    if prefixed:
        wanted |= {CONTROLLER_UID_LABELS[1]: uid, JOB_NAME_LABELS[1]: name}
    for key, value in wanted.items():
        place = SPEC.child("template", "metadata", "labels").key(key)
        if key not in labels:
            yield required(place, f"must be '{value}'")
        elif labels[key] != value:
            yield invalid(place, labels, f"must be '{value}'")
    if _misses(spec["selector"], wanted):
        yield invalid(SPEC.child("selector"), spec["selector"], "`selector` not auto-generated")


def _misses(selector: Obj | None, labels: Obj) -> bool:
    try:
        return not from_label_selector(selector).matches(labels)
    except ValueError:
        return False


def _whole_spec(spec: Obj) -> Errors:
    yield from job_spec(spec, SPEC)
    wanted = spec.get("selector")
    if wanted is None:
        yield required(SPEC.child("selector"))
    yield from label_selector(wanted, SPEC.child("selector"))
    labels = ((spec.get("template") or {}).get("metadata") or {}).get("labels") or {}
    if _misses(wanted, labels):
        place = SPEC.child("template", "metadata", "labels")
        yield invalid(place, labels or None, "`selector` does not match template `labels`")


def job_spec(spec: Obj, path: Path) -> Errors:
    """Validates a JobSpec, in a Job or in a CronJob's template."""
    failure, success = spec.get("podFailurePolicy"), spec.get("successPolicy")
    if failure is not None:
        yield from _failure_policy(spec, failure, path.child("podFailurePolicy", "rules"))
    if success is not None and spec.get("completionMode") == "Indexed":
        yield from _success_policy(spec, success, path.child("successPolicy", "rules"))
    replacement = spec.get("podReplacementPolicy")
    known = ("Failed",) if failure is not None else ("Failed", "TerminatingOrFailed")
    if replacement is not None and replacement not in known:
        yield not_supported(path.child("podReplacementPolicy"), replacement, known)
    yield from pod_template(spec.get("template") or {}, path.child("template"))
    yield from _restart_policy(spec, path.child("template", "spec", "restartPolicy"))


def _failure_policy(spec: Obj, policy: Obj, path: Path) -> Errors:
    pod = (spec.get("template") or {}).get("spec") or {}
    known = {one.get("name") for field in ("containers", "initContainers") for one in pod.get(field) or ()}
    for place, rule in path.items(policy.get("rules")):
        if rule.get("action") == "FailIndex" and spec.get("backoffLimitPerIndex") is None:
            yield invalid(place.child("action"), "FailIndex", "requires the backoffLimitPerIndex to be set")
        if (codes := rule.get("onExitCodes")) is not None:
            yield from _exit_codes(codes, known, place.child("onExitCodes"))


def _exit_codes(codes: Obj, known: set[Any], path: Path) -> Errors:
    container, values = codes.get("containerName"), codes.get("values") or []
    if container is not None and container not in known:
        detail = "must be one of the container or initContainer names in the pod template"
        yield invalid(path.child("containerName"), container, detail)
    place = path.child("values")
    if codes.get("operator") == "In" and 0 in values:
        yield invalid(place.index(values.index(0)), 0, "must not be 0 for the In operator")
    if values != sorted(values):
        yield invalid(place, values, "must be ordered")


def _success_policy(spec: Obj, policy: Obj, path: Path) -> Errors:
    rules, completions = policy.get("rules") or (), spec.get("completions") or 0
    for place, rule in path.items(rules):
        count, indexes = rule.get("succeededCount"), rule.get("succeededIndexes")
        if count is None and indexes is None:
            yield required(place, "at least one of succeededCount or succeededIndexes must be specified")
        total = 0
        if indexes is not None:
            where = place.child("succeededIndexes")
            try:
                total = count_indexes(indexes, completions)
            except ValueError as wrong:
                yield invalid(where, indexes, f"error parsing succeededIndexes: {wrong}")
        if count is not None:
            where = place.child("succeededCount")
            if count > completions:
                detail = f"must be less than or equal to {completions} (the number of specified completions)"
                yield invalid(where, count, detail)
            if indexes is not None and count > total:
                what = "the number of indexes in the specified succeededIndexes field"
                yield invalid(where, count, f"must be less than or equal to {total} ({what})")


def _restart_policy(spec: Obj, path: Path) -> Errors:
    policy = ((spec.get("template") or {}).get("spec") or {}).get("restartPolicy") or ""
    if policy in {"", "Always"}:
        return [required(path, 'valid values: "OnFailure", "Never"')]
    if policy not in {"OnFailure", "Never"}:
        return [not_supported(path, policy, ("OnFailure", "Never"))]
    if spec.get("podFailurePolicy") is not None and policy != "Never":
        return [invalid(path, policy, 'only "Never" is supported when podFailurePolicy is specified')]
    return []


def job_update(new: Obj, old: Obj) -> Errors:
    spec, before = new.get("spec") or {}, old.get("spec") or {}
    had = ((before.get("template") or {}).get("metadata") or {}).get("labels") or {}
    # Jobs that are older than these labels need not have them.
    yield from job(new, prefixed=JOB_NAME_LABELS[1] in had and CONTROLLER_UID_LABELS[1] in had)
    done, done_before = spec.get("completions"), before.get("completions")
    if spec.get("completionMode") != "Indexed":
        yield from immutable(done, done_before, SPEC.child("completions"))
    elif done is not None and done != done_before and done != spec.get("parallelism"):
        yield invalid(SPEC.child("completions"), done, "can only be modified in tandem with spec.parallelism")
    yield from immutable(spec.get("selector"), before.get("selector"), SPEC.child("selector"))
    yield from _template_update(spec, before, old.get("status") or {})
    for field in ("completionMode", "podFailurePolicy", "backoffLimitPerIndex", "managedBy", "successPolicy"):
        yield from immutable(spec.get(field), before.get(field), SPEC.child(field))


def _template_update(spec: Obj, before: Obj, status: Obj) -> Errors:
    """Validates template immutability. A suspended Job without pods may change resources and scheduling directives."""
    template, known = spec.get("template") or {}, copy.deepcopy(before.get("template") or {})
    conditions = {one.get("type"): one.get("status") for one in status.get("conditions") or ()}
    suspended = bool(before.get("suspend"))
    mutable = suspended and (not status.get("startTime") or conditions.get("Suspended") == "True")
    if not mutable or status.get("active"):
        return immutable(template, known, SPEC.child("template"))
    pod, known_pod = template.get("spec") or {}, known.setdefault("spec", {})
    for field in ("nodeSelector", "tolerations", "schedulingGates"):
        take(known_pod, pod, field)
    affinity, known_affinity = pod.get("affinity"), dict(known_pod.get("affinity") or {})
    take(known_affinity, affinity or {}, "nodeAffinity")
    if known_affinity or affinity is not None:
        known_pod["affinity"] = known_affinity
    else:
        known_pod.pop("affinity", None)
    for field in ("containers", "initContainers"):
        mine, theirs = pod.get(field) or [], known_pod.get(field) or []
        if len(mine) == len(theirs):
            for one, other in zip(mine, theirs, strict=True):
                if one.get("name") == other.get("name"):
                    take(other, one, "resources")
    return immutable(pod, known_pod, SPEC.child("template.spec"))
