"""Deployments, replica sets, daemon sets, stateful sets and jobs."""

from collections.abc import Sequence

from apimachinery import Obj
from skiff.ctl.describe.sections import NONE, RelatedObjects, conditions, events, head, owner, time
from skiff.ctl.describe.template import template_lines
from skiff.ctl.owners import owned
from skiff.ctl.pods import selector_of

_REVISION = "deployment.kubernetes.io/revision"
_SCHEDULED = (
    ("Desired Number of Nodes Scheduled", "desiredNumberScheduled"),
    ("Current Number of Nodes Scheduled", "currentNumberScheduled"),
    ("Number of Nodes Scheduled with Up-to-date Pods", "updatedNumberScheduled"),
    ("Number of Nodes Scheduled with Available Pods", "numberAvailable"),
    ("Number of Nodes Misscheduled", "numberMisscheduled"),
)


def workload(obj: Obj, around: RelatedObjects) -> list[str]:
    kind, metadata, spec, status = obj["kind"], obj["metadata"], obj["spec"], obj.get("status") or {}
    lines = head(obj)
    lines.insert(len(lines) if kind == "Deployment" else 2, f"Selector:\t{selector_of(obj)}")
    if kind in ("Deployment", "StatefulSet"):
        lines.insert(2, f"CreationTimestamp:\t{time(metadata.get('creationTimestamp'))}")
    lines += owner(obj) + _counts(kind, spec, status)
    if kind not in ("Deployment", "Job"):
        lines.append(_phases(owned(around.pods, obj)))
    lines += template_lines(spec["template"])
    for claim in spec.get("volumeClaimTemplates") or ():
        storage = ((claim["spec"].get("resources") or {}).get("requests") or {}).get("storage", "")
        lines += ["Volume Claims:", f"  Name:\t{claim['metadata']['name']}"]
        lines += [f"  StorageClass:\t{claim['spec'].get('storageClassName', '')}", f"  Capacity:\t{storage}"]
    if kind != "Job":
        lines += conditions(status.get("conditions"))
    if kind == "Deployment":
        lines += _replica_sets(obj, owned(around.replica_sets, obj))
    return lines + events(around.events, around.now)


def _replica_sets(obj: Obj, own: list[Obj]) -> list[str]:
    revision = (obj["metadata"].get("annotations") or {}).get(_REVISION)
    new = [one for one in own if (one["metadata"].get("annotations") or {}).get(_REVISION) == revision]
    old = [one for one in own if one not in new]
    old.sort(key=lambda one: str(one["metadata"].get("creationTimestamp")))
    return [f"OldReplicaSets:\t{_names(old)}", f"NewReplicaSet:\t{_names(new)}"]


def _names(found: list[Obj]) -> str:
    texts = []
    for one in found:
        have, wanted = (one.get("status") or {}).get("replicas", 0), one["spec"].get("replicas", 0)
        texts.append(f"{one['metadata']['name']} ({have}/{wanted} replicas created)")
    return ", ".join(texts) or NONE


def _phases(pods: Sequence[Obj]) -> str:
    counts = {"Running": 0, "Waiting": 0, "Succeeded": 0, "Failed": 0}
    for pod in pods:
        phase = (pod.get("status") or {}).get("phase")
        counts[phase if phase in counts else "Waiting"] += 1
    return "Pods Status:\t" + " / ".join(f"{count} {name}" for name, count in counts.items())


def _counts(kind: str, spec: Obj, status: Obj) -> list[str]:
    """Returns the lines with a workload's desired and current counts."""
    if kind == "DaemonSet":
        return [f"{title}: {status.get(key, 0)}" for title, key in _SCHEDULED]
    wanted, there = spec.get("replicas", 1), status.get("replicas", 0)
    strategy = spec.get("strategy") or spec.get("updateStrategy") or {}
    rolling = strategy.get("rollingUpdate") or {}
    if kind == "StatefulSet":
        lines = [f"Replicas:\t{wanted} desired | {there} total", f"Update Strategy:\t{strategy.get('type', '')}"]
        titles = {"partition": "Partition", "maxUnavailable": "MaxUnavailable"}
        return lines + [f"  {title}:\t{rolling[key]}" for key, title in titles.items() if key in rolling]
    if kind == "Deployment":
        counts = f"{wanted} desired | {status.get('updatedReplicas', 0)} updated | {there} total"
        ready = f"{status.get('availableReplicas', 0)} available | {status.get('unavailableReplicas', 0)} unavailable"
        lines = [f"Replicas:\t{counts} | {ready}", f"StrategyType:\t{strategy.get('type', '')}"]
        lines.append(f"MinReadySeconds:\t{spec.get('minReadySeconds', 0)}")
        limits = f"{rolling.get('maxUnavailable')} max unavailable, {rolling.get('maxSurge')} max surge"
        return lines + ([f"RollingUpdateStrategy:\t{limits}"] if rolling else [])
    if kind == "Job":
        lines = [
            f"Parallelism:\t{spec.get('parallelism', '<unset>')}",
            f"Completions:\t{spec.get('completions', '<unset>')}",
            f"Completion Mode:\t{spec.get('completionMode', 'NonIndexed')}",
            f"Suspend:\t{str(spec.get('suspend', False)).lower()}",
            f"Backoff Limit:\t{spec.get('backoffLimit', 6)}",
        ]
        times = (("startTime", "Start Time"), ("completionTime", "Completed At"))
        lines += [f"{title}:\t{time(status[key])}" for key, title in times if status.get(key)]
        active = f"{status.get('active', 0)} Active ({status.get('ready', 0)} Ready)"
        ended = f"{status.get('succeeded', 0)} Succeeded / {status.get('failed', 0)} Failed"
        return [*lines, f"Pods Statuses:\t{active} / {ended}"]
    return [f"Replicas:\t{there} current / {wanted} desired"]
