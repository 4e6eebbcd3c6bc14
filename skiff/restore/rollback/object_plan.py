"""Decides what a rollback does with each object of a namespace. Pure."""

from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import dataclass
from enum import StrEnum

from apimachinery import Obj
from apimachinery.patch import merge_patch
from contracts.load_balancers import PREFERRED_IPS_ANNOTATION
from diagnostics.why.objects import field
from skiff.repository.saved_objects import CLAIMS, SavedObject
from skiff.restore.namespace import object_differences, widened_access, workload_state
from skiff.restore.namespace.copy_hazards import has_own_load_balancer_ip
from skiff.restore.namespace.copy_ownership import helm_release
from skiff.restore.namespace.namespace_copy import stop_patch
from skiff.restore.namespace.namespace_restore import FIELD_MANAGER, PROGRESS_PENDING
from skiff.restore.namespace.namespace_restore_plan import manifest_for_restore, select
from skiff.restore.namespace.object_differences import ASSIGNED_FIELDS, VOLATILE_ANNOTATIONS
from skiff.restore.namespace.restore_outcome import load_balancer_ips
from skiff.restore.namespace.widened_access import Widening

JOBS = "jobs.batch"
#: By the label or annotation that it puts on its objects.
_CONTROLLERS = {
    "argocd.argoproj.io/tracking-id": "Argo CD",
    "argocd.argoproj.io/instance": "Argo CD",
    "kustomize.toolkit.fluxcd.io/name": "Flux",
    "helm.toolkit.fluxcd.io/name": "Flux",
    "objectset.rio.cattle.io/id": "Fleet",
    "configmanagement.gke.io/managed": "Config Sync",
}


class Action(StrEnum):
    REVERT = "revert"
    CREATE = "create"
    DELETE = "delete"
    STOP = "leave stopped"
    KEEP = "keep"
    #: As KEEP, but --include would take it back.
    WITHHOLD = "leave out"


@dataclass(frozen=True, slots=True)
class Step:
    action: Action
    #: As in the backup, unless it is newer.
    subject: SavedObject
    reason: str = ""
    live: Obj | None = None
    #: Whether the object's restrictions stay while its other fields are reverted.
    is_partial: bool = False

    @property
    def is_change(self) -> bool:
        return self.action not in (Action.KEEP, Action.WITHHOLD)

    def __str__(self) -> str:
        return f"{self.action} {self.subject}" + (f": {self.reason}" if self.reason else "")


def _withheld(
    saved: Sequence[SavedObject], live: Sequence[SavedObject], include: Collection[str]
) -> dict[str, Widening]:
    """Returns what a rollback must not write as it was saved, by RESOURCE/NAME.

    Besides what would widen access, these are all restrictions: an earlier quota could keep the pods from starting.
    """
    found = widened_access.find(saved, live, include)
    for obj in saved:
        if obj.namespace and obj.is_restriction and not obj.is_named_by(include):
            found.setdefault(str(obj), Widening("it is a restriction"))
    return found


def staying_deleted(saved: Sequence[SavedObject], live: Sequence[SavedObject], include: Collection[str]) -> set[str]:
    """Returns the RESOURCE/NAME of the saved objects that are gone or being deleted, and must not be created again."""
    remaining = [obj for obj in live if not field(obj.body, "metadata.deletionTimestamp")]
    return _withheld(saved, remaining, include).keys() - map(str, remaining)


def plan(
    saved: Sequence[SavedObject],
    live: Sequence[SavedObject],
    uses_restored_data: Callable[[SavedObject], bool],
    include: Collection[str] = (),
) -> list[Step]:
    """Returns the steps in their order. `saved` is from `select`, and `live` has all objects in the namespace.

    `include` has the RESOURCE or RESOURCE/NAME of restrictions, permissions and credentials that go back, too.
    """
    wanted = {str(obj): obj for obj in saved if obj.namespace}
    selected = select(live, saved[0].name)  # with their dependents
    present = {str(obj): obj for obj in (*live, *selected)}
    withheld = _withheld(saved, live, include)
    steps = []
    for key, obj in wanted.items():
        if key in withheld:
            steps += _steps_for_withheld(obj, present.get(key), withheld[key])
        elif step := _step_for_saved(obj, present.get(key)):
            steps.append(step)
    releases = set(map(helm_release, saved)) - {""}
    for obj in selected:
        if str(obj) not in wanted:
            steps.append(_step_for_newer(obj, releases, uses_restored_data))
    changed = {step.live["metadata"]["uid"] for step in steps if step.live and step.is_change}
    # A run keeps its template when its CronJob is reverted, as by `helm rollback` or an interrupted rollback.
    other_runs = {str(run) for obj in selected if str(obj) in wanted for run in _other_versions(wanted[str(obj)], obj)}
    for job in (obj for obj in live if obj.resource == JOBS and not workload_state.is_finished(JOBS, obj.body)):
        owners = {owner["uid"] for owner in field(job.body, "metadata.ownerReferences", ()) if owner.get("controller")}
        if owners & changed or str(job) in other_runs:
            steps.append(Step(Action.DELETE, job, "it is a run of the newer version", job.body))
    # An operator would undo the change of a workload whose custom resource is still the newer one.
    return sorted(steps, key=lambda step: (step.action == Action.DELETE, step.subject.pod_spec is not None))


def _other_versions(saved: SavedObject, owner: SavedObject) -> list[SavedObject]:
    """Returns the ReplicaSets and Jobs of `owner` that would create other pods than the template of `saved`."""
    creators = [obj for obj in owner.dependents if obj.resource == JOBS or field(obj.body, "spec.replicas")]
    return [obj for obj in creators if obj.pod_spec != saved.pod_spec]


def needs_saved_progress(saved: SavedObject) -> bool:
    """Returns whether a workload's spec alone would not bring back what ran. It is then created again."""
    if saved.resource == "deployments.apps":
        return bool(_other_versions(saved, saved) or saved.body["spec"].get("paused"))
    return saved.resource == JOBS or any(dependent.resource == "pods" for dependent in saved.dependents)


def _other_progress(saved: SavedObject, live: SavedObject) -> str:
    """Returns why a workload with its saved content has to be reverted anyway, or ""."""
    if saved.resource == JOBS:
        has_advanced = workload_state.progress(JOBS, saved.body) != workload_state.progress(JOBS, live.body)
        return "it repeats the work that it has done since" if has_advanced else ""
    if needs_saved_progress(saved):
        return "its rollout returns to where it was"
    # After `kubectl rollout undo`, the newer pods stay for as long as the older ones reject the data.
    is_stuck = saved.resource == "deployments.apps" and any(
        obj.body["spec"]["replicas"] and _revision(obj) != _revision(live) for obj in live.dependents
    )
    return "it still has pods of another revision" if is_stuck else ""


def _revision(obj: SavedObject) -> str | None:
    return field(obj.body, "metadata.annotations", {}).get("deployment.kubernetes.io/revision")


def _steps_for_withheld(saved: SavedObject, live: SavedObject | None, widening: Widening) -> list[Step]:
    """Keeps the present access control of an object, and reverts its other fields if they can be separated."""
    if live is None:
        return [Step(Action.WITHHOLD, saved, f"it stays deleted, since {widening.reason}")]
    if widening.narrowed is None:
        fields = object_differences.describe(saved, live.body)
        if not fields:
            return []
        return [Step(Action.WITHHOLD, saved, f"it stays as it is ({fields}), since {widening.reason}", live.body)]
    steps = [
        Step(Action.WITHHOLD, saved, f"its restrictions stay, since {widening.reason}", live.body, is_partial=True)
    ]
    if fields := object_differences.describe(widening.narrowed, live.body):
        steps.append(Step(Action.REVERT, widening.narrowed, fields, live.body, is_partial=True))
    return steps


def _step_for_saved(saved: SavedObject, live: SavedObject | None) -> Step | None:
    if live is None:
        return Step(Action.CREATE, saved)
    fields = object_differences.describe(saved, live.body) or _other_progress(saved, live)
    if workload_state.is_finished(live.resource, live.body):
        return Step(Action.REVERT, saved, "it had not finished at the backup, and runs again", live.body)
    if not fields:
        return None
    if saved.resource == CLAIMS:
        return Step(Action.KEEP, saved, f"a PVC keeps its settings ({fields})", live.body)
    return Step(Action.REVERT, saved, fields, live.body)


def _step_for_newer(live: SavedObject, releases: set[str], uses_restored_data: Callable[[SavedObject], bool]) -> Step:
    if helm_release(live) in releases:
        return Step(Action.DELETE, live, "it is Helm's record of another revision", live.body)
    if live.pod_spec is None or live.resource == "pods":
        return Step(Action.KEEP, live, "it is not in the backup", live.body)
    reason = ""
    if uses_restored_data(live):
        reason = "uses a restored volume"
    elif field(live.body, "metadata.annotations", {}).get("meta.helm.sh/release-name") in releases:
        reason = "belongs to a Helm release that is rolled back"
    elif live.resource == JOBS:
        reason = "could migrate the data again"
    if reason:
        return Step(Action.STOP, live, f"it is not in the backup, and {reason}", live.body)
    return Step(
        Action.KEEP, live, "it is not in the backup, and starts again; stop it if it changes the data", live.body
    )


def differing_versions(steps: Sequence[Step]) -> set[str]:
    """Identifies the live objects whose content these steps would revert. An edit gives an object another entry."""
    return {
        object_differences.version(SavedObject(step.subject.resource, step.live))
        for step in steps
        if step.action == Action.REVERT and step.live and object_differences.describe(step.subject, step.live)
        if PROGRESS_PENDING not in field(step.live, "metadata.annotations", {})
        if step.reason != "spec.replicas"  # as by an autoscaler
    }


def managers_after_stop(workload: SavedObject) -> list[Obj]:
    """Returns managedFields in which the server-side appliers own what `stop_patch` sets.

    Their next apply, such as that of Helm 4, then starts the workload. Otherwise it would conflict or do nothing.
    """

    def field_set(patch: Obj) -> Obj:
        return {f"f:{key}": field_set(value) if key in ("spec", "template") else {} for key, value in patch.items()}

    owned = {"fieldsV1": field_set(stop_patch(workload))}
    return [
        merge_patch.apply(entry, owned) if entry["operation"] == "Apply" and "subresource" not in entry else entry
        for entry in field(workload.body, "metadata.managedFields", ())
        if entry.get("manager") != FIELD_MANAGER or entry["operation"] == "Apply"
    ]


def is_undone(step: Step, live: Obj | None) -> bool:
    """Returns whether a workload would run what a step has reverted or stopped, given its `live` state afterwards."""
    if live is None or step.live is None or step.subject.pod_spec is None:
        return False
    if step.action == Action.STOP:
        return merge_patch.apply(live, stop_patch(step.subject)) != live
    before, now = (SavedObject(step.subject.resource, body).pod_spec for body in (step.live, live))
    return step.action == Action.REVERT and now == before != step.subject.pod_spec


def reverted(saved: SavedObject, live: Obj) -> Obj:
    """Returns the body of the update that gives a live object its saved content."""
    body = manifest_for_restore(saved)
    annotations = {k: v for k, v in field(body, "metadata.annotations", {}).items() if k not in VOLATILE_ANNOTATIONS}
    annotations |= {k: v for k, v in field(live, "metadata.annotations", {}).items() if k in VOLATILE_ANNOTATIONS}
    body["metadata"] = live["metadata"] | {"labels": field(body, "metadata.labels", {}), "annotations": annotations}
    if "status" in live:  # a custom resource may have no subresource for it
        body["status"] = live["status"]
    if saved.resource == "services" and "None" not in (body["spec"].get("clusterIP"), live["spec"].get("clusterIP")):
        body["spec"] = {key: value for key, value in body["spec"].items() if key not in ASSIGNED_FIELDS}
    if saved.resource == "services" and has_own_load_balancer_ip(saved.body) and not load_balancer_ips(live):
        annotations[PREFERRED_IPS_ANNOTATION] = ",".join(load_balancer_ips(saved.body))
    return body


def gitops_controllers(steps: Sequence[Step]) -> Iterator[tuple[str, Step]]:
    """Yields each step that a controller would undo, with that controller's name."""
    for step in (step for step in steps if step.is_change and step.live):
        marks = field(step.live, "metadata.labels", {}) | field(step.live, "metadata.annotations", {})
        names = [f"{name} ({marks[key].partition(':')[0]!r:.80})" for key, name in _CONTROLLERS.items() if key in marks]
        managers = [entry.get("manager", "") for entry in field(step.live, "metadata.managedFields", ())]
        names += ["Argo CD" for manager in managers if manager.startswith("argocd-")]
        yield from ((name, step) for name in names[:1])
