"""Plans `skiff restore namespace --as`, so that the copy does not act on its original. Pure.

An object that could do so is created stopped if it has such a state, and left out otherwise. Helm's revisions are never
copied: their manifests and hooks were rendered for the original, and only the chart can render them for the copy.
"""

import dataclasses
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass

from apimachinery import Obj
from apimachinery.patch import merge_patch
from diagnostics.why.objects import field
from kinds.resources import RESOURCES
from kubelet.volumes.local_path_store import is_local_path_volume
from skiff.errors import CommandError
from skiff.repository.saved_objects import CLAIMS, CRDS, INGRESSES, SCALED, TEMPLATE_PATHS, VOLUMES, SavedObject
from skiff.restore.namespace import copy_ownership
from skiff.restore.namespace.copy_hazards import Original, has_own_load_balancer_ip
from skiff.restore.namespace.namespace_restore_plan import renamed

#: The node selector of a stopped DaemonSet, and the scheduling gate of a stopped pod.
STOPPED = "backup.skiff.dev/stopped"
_REVISIONS = "controllerrevisions.apps"
_TEMPLATE_PATHS = {**TEMPLATE_PATHS, _REVISIONS: "data.spec.template"}
_LOAD_BALANCER_FIELDS = (
    "allocateLoadBalancerNodePorts", "externalTrafficPolicy", "loadBalancerClass", "loadBalancerSourceRanges",
)  # fmt: skip
_SOURCE_RANGES = "service.beta.kubernetes.io/load-balancer-source-ranges"
_BUILT_IN = {f"{info.plural}.{info.group}".rstrip(".") for info in RESOURCES}


@dataclass(frozen=True, slots=True)
class Stopped:
    """An object of the copy with the merge patch that has stopped it, and the one that undoes this."""

    copy: SavedObject
    #: Each continues "it ...".
    reasons: Sequence[str]
    stop: Obj
    start: Obj


@dataclass(frozen=True, slots=True)
class LeftOut:
    #: The object as it would be in the copy.
    copy: SavedObject
    reason: str


@dataclass
class CopyPlan:
    old: str
    new: str
    #: What to create, in order, and the saved object of each.
    objects: list[SavedObject] = dataclasses.field(default_factory=list)
    sources: list[SavedObject] = dataclasses.field(default_factory=list)
    stopped: list[Stopped] = dataclasses.field(default_factory=list)
    #: These can be requested with --include.
    left_out: list[LeftOut] = dataclasses.field(default_factory=list)
    #: These cannot: Helm's revisions, workloads' unused revisions, and PVCs whose volumes the backup does not have.
    helm_revisions: list[SavedObject] = dataclasses.field(default_factory=list)
    revisions: list[LeftOut] = dataclasses.field(default_factory=list)
    claims: list[SavedObject] = dataclasses.field(default_factory=list)


def plan(objects: Sequence[SavedObject], old: str, new: str, include: Collection[str] = ()) -> CopyPlan:
    """Plans the copy of the result of `namespace_restore_plan.select`. Raises CommandError.

    `include` has RESOURCE or RESOURCE/NAME of the objects to copy although they could act on the original.
    """
    result = CopyPlan(old, new)
    original = Original(objects, old)
    shared = {saved.name for saved in objects if saved.resource == VOLUMES and not is_local_path_volume(saved.body)}
    pairs = []
    for saved in objects:
        if saved.resource == CLAIMS and _claims_shared_volume(saved.body["spec"], shared):
            result.claims.append(renamed(saved, old, new))
        elif copy_ownership.helm_release(saved):
            result.helm_revisions.append(renamed(saved, old, new))
        elif saved.resource != VOLUMES or saved.name not in shared:
            pairs.append((saved, _stop_if_needed(renamed(saved, old, new), original, result)))
    unknown = set(include)
    for saved, copy in pairs:
        unknown -= {saved.resource, str(saved)}
        if (reason := _reason_to_leave_out(saved, original, result.stopped)) and not saved.is_named_by(include):
            result.left_out.append(LeftOut(copy, reason))
        else:
            result.sources.append(saved)
            result.objects.append(copy)
    if unknown:
        raise CommandError(f"--include: {min(unknown)!r} cannot be copied; a restore without it lists what can")
    _check_protected_ingresses(result)
    _drop_unused_crds(result)
    copy_ownership.rewrite(result.objects, old, new)
    return result


def _claims_shared_volume(spec: Obj, shared: Collection[str]) -> bool:
    """Returns whether a PVC has one of the `shared` volumes, or waits for a static one, which its copy could take."""
    if name := spec.get("volumeName"):
        return name in shared
    return spec.get("storageClassName") == "" or bool(spec.get("selector"))


def _reason_to_leave_out(saved: SavedObject, original: Original, stopped: Sequence[Stopped]) -> str:
    match saved.resource:
        case "ingresses.networking.k8s.io":
            return "it can take the original's requests"
        case "endpoints" | "endpointslices.discovery.k8s.io":
            return "it leads to the same servers as the original"
        case "services" if original.is_named_in("//" + field(saved.body, "spec.externalName", "")):
            return "it is an alias of the original"
        # Any other autoscaler leaves a workload without replicas alone.
        case "horizontalpodautoscalers.autoscaling" if saved.body["spec"].get("minReplicas") == 0:
            target = saved.body["spec"]["scaleTargetRef"]
            if any((entry.copy.body["kind"], entry.copy.name) == (target["kind"], target["name"]) for entry in stopped):
                return "it would start a stopped workload"
    # Without a CNI provider's policies, the copy's pods would be less restricted than the original's.
    if saved.resource not in _BUILT_IN and not saved.is_restriction:
        return "it is a custom resource, whose controller could act on the original"
    return ""


def _check_protected_ingresses(result: CopyPlan) -> None:
    if any(saved.is_open_ingress for saved in result.objects):
        for entry in result.left_out:
            if entry.copy.resource == INGRESSES and not entry.copy.is_open_ingress:
                raise CommandError(f"--include: also pass {entry.copy}, or another Ingress could expose its paths")


def _drop_unused_crds(result: CopyPlan) -> None:
    used = {saved.resource for saved in result.objects}
    for objects in (result.objects, result.sources):
        objects[:] = [saved for saved in objects if saved.resource != CRDS or saved.name in used]


def _stop_if_needed(copy: SavedObject, original: Original, result: CopyPlan) -> SavedObject:
    """Returns an object in the form in which it is created, and records in `result` what that lacks."""
    reasons = list(_hazards(copy, original, result.claims))
    dependents = []
    for dependent in copy.dependents:
        found = list(_hazards(dependent, original, result.claims))
        additional = [reason for reason in found if reason not in reasons]
        if additional and (dependent.resource == _REVISIONS or field(dependent.body, "spec.replicas") == 0):
            result.revisions.append(LeftOut(dependent, additional[0]))
        else:
            reasons += additional
            dependents.append(dependent)
    if not reasons:
        return SavedObject(copy.resource, copy.body, tuple(dependents))
    stop = stop_patch(copy)
    result.stopped.append(Stopped(copy, list(dict.fromkeys(reasons)), stop, start_patch(copy)))
    # Only the history stays. A suspended Job would block the next runs of its CronJob.
    history = [saved for saved in dependents if saved.resource in (_REVISIONS, "replicasets.apps")]
    for saved in history:
        if saved.resource in SCALED:
            saved.body["spec"]["replicas"] = 0
    return SavedObject(copy.resource, merge_patch.apply(copy.body, stop), tuple(history))


def _hazards(saved: SavedObject, original: Original, missing_claims: Sequence[SavedObject]) -> Iterator[str]:
    body = saved.body
    if saved.resource == "services" and body["spec"].get("type") == "LoadBalancer":
        if not has_own_load_balancer_ip(body):
            yield "can take the original's ports on the nodes"
    elif saved.resource == "pods" or saved.resource in _TEMPLATE_PATHS:
        template = body if saved.resource == "pods" else field(body, _TEMPLATE_PATHS[saved.resource], {})
        try:
            yield from original.hazards(template)
            names = {field(volume, "persistentVolumeClaim.claimName") for volume in field(template, "spec.volumes", ())}
        except (AttributeError, KeyError, TypeError, RecursionError):  # nothing validates a ControllerRevision's data
            yield "has a pod template that cannot be checked"
            return
        prefixes = {f"{field(t, 'metadata.name')}-{saved.name}" for t in field(body, "spec.volumeClaimTemplates", ())}
        for claim in missing_claims:
            if claim.name in names or claim.name.rpartition("-")[0] in prefixes:
                yield f"needs PVC {claim.name}, which is not copied"


def stop_patch(saved: SavedObject) -> Obj:
    """Returns the merge patch with which a workload has no pods, or a Service no load balancer."""
    match saved.resource:
        case "jobs.batch" | "cronjobs.batch":
            return {"spec": {"suspend": True}}
        case "daemonsets.apps":
            return {"spec": {"template": {"spec": {"nodeSelector": {STOPPED: "true"}}}}}
        case "pods":
            others = [gate for gate in field(saved.body, "spec.schedulingGates", ()) if gate["name"] != STOPPED]
            return {"spec": {"schedulingGates": [*others, {"name": STOPPED}]}}
        case "services":
            removed = {name: None for name in _LOAD_BALANCER_FIELDS if name in saved.body["spec"]}
            patch: Obj = {"spec": {"type": "ClusterIP", **removed}}
            if _SOURCE_RANGES in field(saved.body, "metadata.annotations", {}):
                patch["metadata"] = {"annotations": {_SOURCE_RANGES: None}}
            return patch
    return {"spec": {"replicas": 0}}


def start_patch(saved: SavedObject) -> Obj:
    """Returns the merge patch that undoes `stop_patch`, given the object from before that."""
    return _inverse(stop_patch(saved), saved.body)


def _inverse(patch: Obj, before: Obj) -> Obj:
    """Returns the merge patch that undoes `patch`."""
    return {
        key: _inverse(value, before.get(key) or {}) if isinstance(value, dict) else before.get(key)
        for key, value in patch.items()
    }
