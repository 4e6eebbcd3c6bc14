"""What a DELETE does to an object: removes it, or marks it until a kubelet or finalizers are done. Pure."""

import copy

from msgspec import Struct

from apimachinery import Obj, errors, fields, timestamps
from apimachinery.integers import MAX_INT64
from apimachinery.resources import ResourceInfo

ORPHAN, FOREGROUND = "orphan", "foregroundDeletion"
#: The DeleteOptions field that force-deletes a corrupt object, skipping its finalizers.
UNSAFE_DELETE_OPTION = "ignoreStoreReadErrorWithClusterBreakingPotential"
_POLICIES = ("Foreground", "Background", "Orphan")
DEFAULT_GRACE_SECONDS = 30
_CRDS = "customresourcedefinitions.apiextensions.k8s.io"
#: Upstream deletes these by code of their own, whose conflicts name the resource instead of the kind.
NAMED_BY_PLURAL = ("namespaces", _CRDS)
CRD_CLEANUP_FINALIZER = "customresourcecleanup.apiextensions.k8s.io"


class DeleteOptions(Struct, frozen=True):
    grace: int | None = None
    policy: str = ""
    #: Preconditions. An empty value matches no object: the client has failed to fill it in.
    uid: str | None = None
    resource_version: str | None = None
    orphan_dependents: bool | None = None


class DeletionDecision(Struct, frozen=True):
    """The outcome of a DELETE. `changed` is the object to store or, if it is removed, to return; None if unchanged."""

    remove: bool
    changed: Obj | None = None


def parse_options(body: Obj) -> DeleteOptions:
    """Validates a decoded DeleteOptions. Raises StatusError 422."""
    policy = body.get("propagationPolicy")
    orphan = body.get("orphanDependents")
    path = fields.Path("propagationPolicy")
    field_errors = []
    if policy is not None and orphan is not None:
        detail = "orphanDependents and deletionPropagation cannot be both set"
        field_errors.append(fields.invalid(path, policy, detail))
    if policy is not None and policy not in _POLICIES:
        field_errors.append(fields.not_supported(path, policy, (*_POLICIES, "nil")))
    incompatible = (
        ("propagationPolicy", "orphanDependents", "gracePeriodSeconds", "preconditions")
        if body.get(UNSAFE_DELETE_OPTION)
        else ()
    )
    conflicts = (f"cannot be set together with .{name}" for name in incompatible if body.get(name) is not None)
    field_errors += [fields.invalid(fields.Path(UNSAFE_DELETE_OPTION), True, detail) for detail in conflicts]
    dry_run = body.get("dryRun") or []
    if set(dry_run) - {"All"}:
        field_errors.append(fields.not_supported(fields.Path("dryRun"), dry_run, ("All",)))
    if field_errors:
        raise errors.invalid("meta.k8s.io", "DeleteOptions", "", field_errors)
    grace = body.get("gracePeriodSeconds")
    preconditions = body.get("preconditions") or {}
    return DeleteOptions(
        int(grace) if grace is not None else None,
        policy or "",
        preconditions.get("uid"),
        preconditions.get("resourceVersion"),
        orphan,
    )


def decide(info: ResourceInfo, obj: Obj, options: DeleteOptions, now: float) -> DeletionDecision:
    """Decides whether a DELETE removes the object or marks it for deletion. Does not modify `obj`."""
    is_namespace = info.group_resource == "namespaces"
    new = copy.copy(obj)
    metadata = new["metadata"] = dict(obj["metadata"])
    if info.group_resource == _CRDS and not metadata.get("deletionTimestamp"):
        _mark_crd_terminating(new, now)
        return DeletionDecision(False, new)
    if is_namespace and metadata.get("deletionTimestamp") and (obj.get("spec") or {}).get("finalizers"):
        return DeletionDecision(False)  # the first request has decided how the namespace is emptied
    finalizers = _finalizers_for_policy(info, metadata, options)
    changed = finalizers != list(metadata.get("finalizers") or ())
    metadata["finalizers"] = finalizers
    if not finalizers:
        del metadata["finalizers"]
    has_finalizers = bool(finalizers) or (is_namespace and bool((obj.get("spec") or {}).get("finalizers")))
    if metadata.get("deletionTimestamp"):
        current_grace = metadata.get("deletionGracePeriodSeconds")
        if not current_grace:
            return DeletionDecision(not has_finalizers, new if has_finalizers and changed else None)
        if options.grace is None or options.grace >= current_grace:
            return DeletionDecision(False)  # the propagation policy does not change either
        _shorten_grace_period(metadata, options.grace if options.grace >= 0 else 1, now)
        return DeletionDecision(not has_finalizers and not metadata["deletionGracePeriodSeconds"], new)
    grace = _grace_period(info, obj, options)
    if grace == 0 and not has_finalizers and not is_namespace:  # a namespace always becomes Terminating first
        if info.group_resource != "pods":
            return DeletionDecision(True)
        mark_for_deletion(metadata, 0, now)  # the response shows the grace period of the deletion, also if it is 0
        return DeletionDecision(True, new)
    mark_for_deletion(metadata, grace, now)
    if is_namespace:
        del metadata["deletionGracePeriodSeconds"]
        new["status"] = {**(new.get("status") or {}), "phase": "Terminating"}
    return DeletionDecision(False, new)


def _mark_crd_terminating(crd: Obj, now: float) -> None:
    """Deleting a CustomResourceDefinition first deletes its instances: see `apiserver.extensions.crd_controller`."""
    metadata = crd["metadata"]
    metadata["deletionTimestamp"] = timestamps.format(now)
    finalizers = list(metadata.get("finalizers") or ())
    metadata["finalizers"] = finalizers if CRD_CLEANUP_FINALIZER in finalizers else [*finalizers, CRD_CLEANUP_FINALIZER]
    status = crd["status"] = dict(crd.get("status") or {})
    others = [condition for condition in status.get("conditions") or () if condition.get("type") != "Terminating"]
    message = "CustomResourceDefinition marked for deletion; CustomResource deletion will begin soon"
    terminating = {"type": "Terminating", "status": "True", "lastTransitionTime": timestamps.format(now)}
    status["conditions"] = [*others, {**terminating, "reason": "InstanceDeletionPending", "message": message}]


def mark_for_deletion(metadata: Obj, grace: int, now: float) -> None:
    metadata["deletionTimestamp"] = timestamps.format(now + grace)
    metadata["deletionGracePeriodSeconds"] = grace
    if metadata.get("generation"):
        metadata["generation"] = min(metadata["generation"] + 1, MAX_INT64)  # authors can choose it for some kinds


def _shorten_grace_period(metadata: Obj, grace: int, now: float) -> None:
    """Shortens a running grace period. The new period counts from the first DELETE."""
    deadline = timestamps.parse(metadata["deletionTimestamp"]) - metadata["deletionGracePeriodSeconds"] + grace
    if deadline < now // 1:
        deadline, grace = now, min(grace, 1)  # the kubelet still has to terminate the pod
    metadata["deletionTimestamp"] = timestamps.format(deadline)
    metadata["deletionGracePeriodSeconds"] = grace


def admission_options(info: ResourceInfo, obj: Obj, options: DeleteOptions) -> Obj:
    """Returns the DeleteOptions overrides for admission: a pod's effective grace period, even if the
    client sent none.
    """
    if info.group_resource == "pods" and not obj["metadata"].get("deletionTimestamp"):
        return {"gracePeriodSeconds": _grace_period(info, obj, options)}
    current_grace = obj["metadata"].get("deletionGracePeriodSeconds")
    return {"gracePeriodSeconds": current_grace} if current_grace and options.grace is None else {}


def _grace_period(info: ResourceInfo, obj: Obj, options: DeleteOptions) -> int:
    """Returns the grace period in seconds; 0 for anything but a scheduled, non-terminal pod."""
    if info.group_resource != "pods" or not (obj.get("spec") or {}).get("nodeName") or is_terminal_pod(obj):
        return 0
    period = obj["spec"].get("terminationGracePeriodSeconds") if options.grace is None else options.grace
    period = DEFAULT_GRACE_SECONDS if period is None else int(period)
    return period if period >= 0 else 1


def is_terminal_pod(pod: Obj) -> bool:
    return (pod.get("status") or {}).get("phase") in ("Failed", "Succeeded")


def _finalizers_for_policy(info: ResourceInfo, metadata: Obj, options: DeleteOptions) -> list[str]:
    """The finalizers that make the garbage collector follow the propagation policy."""
    existing: list[str] = list(metadata.get("finalizers") or ())
    if info.strategy.expires:  # an Event owns no objects
        return existing
    if options.orphan_dependents is not None:
        gc_finalizer = ORPHAN if options.orphan_dependents else ""
    elif options.policy:
        gc_finalizer = {"Orphan": ORPHAN, "Foreground": FOREGROUND}.get(options.policy, "")
    else:
        by_default = ORPHAN if info.strategy.orphans_by_default else ""
        gc_finalizer = next((name for name in (ORPHAN, FOREGROUND) if name in existing), by_default)
    remaining = [name for name in existing if name == gc_finalizer or name not in (ORPHAN, FOREGROUND)]
    return [*remaining, gc_finalizer] if gc_finalizer and gc_finalizer not in remaining else remaining


def should_delete_during_update(info: ResourceInfo, obj: Obj) -> bool:
    """Whether an update has removed the last finalizer or grace period of an object that is being deleted."""
    metadata = obj["metadata"]
    if not metadata.get("deletionTimestamp") or metadata.get("finalizers"):
        return False
    if info.group_resource == "namespaces" and (obj.get("spec") or {}).get("finalizers"):
        return False
    return not metadata.get("deletionGracePeriodSeconds")
