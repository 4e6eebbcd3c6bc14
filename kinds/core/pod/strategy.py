"""The write strategy of Pods: server-set fields, and which fields each subresource may change."""

from typing import Any

from apimachinery import Obj
from apimachinery.fields import Path
from apimachinery.kind import RESET_BY_STATUS
from kinds.parts.fields import take
from kinds.podspec import resources
from kinds.podspec.defaults import mirror_service_account
from kinds.podspec.node_matching import pod_terms
from kinds.podspec.security import APP_ARMOR_DETAIL, APP_ARMOR_PREFIX

ANNOTATIONS = Path("metadata").child("annotations")


def create(pod: Obj, now: str) -> list[str]:
    """Prepares a new pod: sets the Pending status and merges matchLabelKeys into selectors. Returns warnings."""
    warnings = _sync_app_armor_fields(pod)
    spec = pod.setdefault("spec", {})
    mirror_service_account(spec)
    pod["status"] = {"phase": "Pending", "qosClass": resources.compute_qos(spec)}
    if spec.get("schedulingGates"):
        pod["status"]["conditions"] = [
            {
                "type": "PodScheduled",
                "status": "False",
                "lastProbeTime": None,
                "lastTransitionTime": now,
                "reason": "SchedulingGated",
                "message": "Scheduling is blocked due to non-empty scheduling gates",
            }
        ]
    labels = (pod.get("metadata") or {}).get("labels") or {}
    for term in pod_terms(spec.get("affinity") or {}):
        _merge_label_keys(term, "matchLabelKeys", "In", labels)
        _merge_label_keys(term, "mismatchLabelKeys", "NotIn", labels)
    for constraint in spec.get("topologySpreadConstraints") or ():
        _merge_label_keys(constraint, "matchLabelKeys", "In", labels)
    return warnings


def update(pod: Obj, old: Obj, now: str) -> None:
    pod.update(as_stored(pod))
    mirror_service_account(pod.setdefault("spec", {}))


def _sync_app_armor_fields(pod: Obj) -> list[str]:
    """Converts profile annotations to fields, since kubelets only read the fields. Returns warnings."""
    annotations, spec = (pod.get("metadata") or {}).get("annotations") or {}, pod.get("spec") or {}
    is_windows = (spec.get("os") or {}).get("name") == "windows"
    if is_windows or not any(key.startswith(APP_ARMOR_PREFIX) for key in annotations):
        return []
    found = []
    around = (spec.get("securityContext") or {}).get("appArmorProfile")
    for container in (*(spec.get("initContainers") or ()), *(spec.get("containers") or ())):
        key = APP_ARMOR_PREFIX + (container.get("name") or "")
        profile = app_armor_profile(annotations.get(key, ""))
        own = container.get("securityContext") or {}
        if profile is not None and profile != around and own.get("appArmorProfile") is None:
            container["securityContext"] = {**own, "appArmorProfile": profile}
            found.append(f"{ANNOTATIONS.key(key)}: {APP_ARMOR_DETAIL}")
    return found


def app_armor_profile(annotation: str) -> Obj | None:
    """Converts an AppArmor annotation value to an `appArmorProfile`; returns None if it is invalid."""
    kinds = {"unconfined": "Unconfined", "runtime/default": "RuntimeDefault"}
    if annotation in kinds:
        return {"type": kinds[annotation]}
    name = annotation.removeprefix("localhost/")
    return {"type": "Localhost", "localhostProfile": name} if name and name != annotation else None


def _merge_label_keys(term: Obj, field: str, operator: str, labels: Obj) -> None:
    selector = term.get("labelSelector")
    if selector is None:
        return
    for key in term.get(field) or ():
        if key in labels:
            requirement = {"key": key, "operator": operator, "values": [labels[key]]}
            selector.setdefault("matchExpressions", []).append(requirement)


def status_update(pod: Obj, old: Obj, now: str) -> None:
    """Keeps the QoS class and observed generations, which a kubelet's status update must not change, and the names of
    claims, which old clients leave out.
    """
    status, status_before = pod.setdefault("status", {}), old.get("status") or {}
    for field in ("resourceClaimStatuses", "extendedResourceClaimStatus"):
        if status.get(field) is None:
            take(status, status_before, field)
    for field in ("qosClass", "observedGeneration"):
        if not status.get(field) and status_before.get(field):
            status[field] = status_before[field]
    known: dict[str, list[Any]] = {}
    for condition in status_before.get("conditions") or ():
        known.setdefault(condition.get("type", ""), []).append(condition.get("observedGeneration"))
    for condition in status.get("conditions") or ():
        generations = known.get(condition.get("type", ""))
        generation = generations.pop(0) if generations else None
        if not condition.get("observedGeneration") and generation:
            condition["observedGeneration"] = generation


def ephemeral_containers_update(pod: Obj, old: Obj, now: str) -> None:
    """Prepares a write to the ephemeralcontainers subresource: only `spec.ephemeralContainers` may change."""
    _keep_all_but_spec(pod, old)
    given, pod["spec"] = pod.get("spec") or {}, dict(old.get("spec") or {})
    take(pod["spec"], given, "ephemeralContainers")


def _keep_all_but_spec(pod: Obj, old: Obj) -> None:
    for field in RESET_BY_STATUS:
        take(pod["metadata"], old["metadata"], field)
    take(pod, old, "status")


def resize_update(pod: Obj, old: Obj, now: str) -> None:
    """Keeps everything except resources and resize policies; validation reports added, removed or renamed
    containers.
    """
    spec, before = pod.get("spec") or {}, old.get("spec") or {}
    if any(len(spec.get(field) or ()) != len(before.get(field) or ()) for field in ("containers", "initContainers")):
        return  # left unchanged for validation to reject
    _keep_all_but_spec(pod, old)
    merged = dict(before)
    for field in ("containers", "initContainers"):
        wanted, known = spec.get(field) or [], before.get(field) or []
        if [one.get("name") for one in wanted] != [one.get("name") for one in known]:
            return
        if known:
            merged[field] = [dict(one) for one in known]
            for container, new in zip(merged[field], wanted, strict=True):
                take(container, new, "resources")
                take(container, new, "resizePolicy")
    take(merged, spec, "resources")
    pod["spec"] = merged


def as_stored(pod: Obj) -> Obj:
    """The pod without an empty `overhead`, which is kept for admission."""
    spec = pod.get("spec") or {}
    if "overhead" not in spec or spec["overhead"]:
        return pod
    return {**pod, "spec": {name: value for name, value in spec.items() if name != "overhead"}}
