"""Selects the state of a saved workload that its controller cannot derive from the current template. Pure."""

from collections.abc import Sequence

from apimachinery import Obj
from apimachinery.conditions import is_condition_true

_REVISION_LABEL = "controller-revision-hash"
_FINAL_JOB_CONDITIONS = "Complete", "Failed", "SuccessCriteriaMet", "FailureTarget"
#: By resource: those of its dependents that hold such state, in the order of creation.
DEPENDENTS = {
    "deployments.apps": ("replicasets.apps",),
    "statefulsets.apps": ("controllerrevisions.apps", "pods"),
    "daemonsets.apps": ("controllerrevisions.apps", "pods"),
    "cronjobs.batch": ("jobs.batch",),
}


def is_finished(resource: str, body: Obj) -> bool:
    """Returns whether this is a pod or Job whose work must not run a second time."""
    if resource == "pods":
        return (body.get("status") or {}).get("phase") in ("Succeeded", "Failed")
    return resource == "jobs.batch" and any(is_condition_true(body, name) for name in _FINAL_JOB_CONDITIONS)


def is_outdated(pod: Obj, revisions: Sequence[Obj]) -> bool:
    """Returns whether a pod of a StatefulSet or DaemonSet is not of the newest of these ControllerRevisions."""
    if not revisions:
        return False
    newest = max(revisions, key=lambda revision: revision.get("revision", 0))["metadata"]
    label = (pod["metadata"].get("labels") or {}).get(_REVISION_LABEL)
    return label not in (newest["name"], (newest.get("labels") or {}).get(_REVISION_LABEL))


def replaces_unavailable_pods(workload: Obj) -> bool:
    """Returns whether a StatefulSet or DaemonSet updates an outdated pod at once if that is not available."""
    spec = workload["spec"]
    return spec["updateStrategy"].get("type") != "OnDelete" and spec.get("podManagementPolicy") != "OrderedReady"


def progress(resource: str, body: Obj) -> Obj:
    """Returns the fields of the status that say how far a rollout or Job has come, and which Jobs a CronJob runs."""
    status = body.get("status") or {}
    fields: Sequence[str] = ()
    match resource:
        case "statefulsets.apps" if status.get("currentRevision") != status.get("updateRevision"):
            fields = ("currentRevision",)
        case "cronjobs.batch":
            fields = ("active",)
        case "jobs.batch":
            fields = "succeeded", "failed", "completedIndexes", "failedIndexes"
            uncounted = status.get("uncountedTerminatedPods") or {}
            status = status | {field: status.get(field, 0) + len(uids or ()) for field, uids in uncounted.items()}
    return {field: status[field] for field in fields if status.get(field)}
