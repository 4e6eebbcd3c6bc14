"""Deployments, replica sets, daemon sets, stateful sets and jobs."""

from collections.abc import Sequence

from apimachinery import Obj
from skiff.ctl.describe.pod_template import template_lines
from skiff.ctl.describe.sections import (
    NONE,
    RelatedObjects,
    condition_lines,
    event_lines,
    format_time,
    header_lines,
    owner_lines,
)
from skiff.ctl.owner_references import controlled_by
from skiff.ctl.pod_lookup import pod_label_selector

_REVISION = "deployment.kubernetes.io/revision"
_SCHEDULED = (
    ("Desired Number of Nodes Scheduled", "desiredNumberScheduled"),
    ("Current Number of Nodes Scheduled", "currentNumberScheduled"),
    ("Number of Nodes Scheduled with Up-to-date Pods", "updatedNumberScheduled"),
    ("Number of Nodes Scheduled with Available Pods", "numberAvailable"),
    ("Number of Nodes Misscheduled", "numberMisscheduled"),
)


def describe_workload(obj: Obj, related: RelatedObjects) -> list[str]:
    kind = obj["kind"]
    metadata = obj["metadata"]
    spec = obj["spec"]
    status = obj.get("status") or {}
    lines = header_lines(obj)
    lines.insert(len(lines) if kind == "Deployment" else 2, f"Selector:\t{pod_label_selector(obj)}")
    if kind in ("Deployment", "StatefulSet"):
        lines.insert(2, f"CreationTimestamp:\t{format_time(metadata.get('creationTimestamp'))}")
    lines += owner_lines(obj) + _counts(kind, spec, status)
    if kind not in ("Deployment", "Job"):
        lines.append(_phases(controlled_by(related.pods, obj)))
    lines += template_lines(spec["template"])
    for claim in spec.get("volumeClaimTemplates") or ():
        storage = ((claim["spec"].get("resources") or {}).get("requests") or {}).get("storage", "")
        lines += ["Volume Claims:", f"  Name:\t{claim['metadata']['name']}"]
        lines += [f"  StorageClass:\t{claim['spec'].get('storageClassName', '')}", f"  Capacity:\t{storage}"]
    if kind != "Job":
        lines += condition_lines(status.get("conditions"))
    if kind == "Deployment":
        lines += _replica_sets(obj, controlled_by(related.replica_sets, obj))
    return lines + event_lines(related.events, related.now)


def _replica_sets(obj: Obj, replica_sets: list[Obj]) -> list[str]:
    revision = (obj["metadata"].get("annotations") or {}).get(_REVISION)
    new = [
        replica_set
        for replica_set in replica_sets
        if (replica_set["metadata"].get("annotations") or {}).get(_REVISION) == revision
    ]
    old = [replica_set for replica_set in replica_sets if replica_set not in new]
    old.sort(key=lambda replica_set: str(replica_set["metadata"].get("creationTimestamp")))
    return [f"OldReplicaSets:\t{_names(old)}", f"NewReplicaSet:\t{_names(new)}"]


def _names(replica_sets: list[Obj]) -> str:
    texts = []
    for replica_set in replica_sets:
        current = (replica_set.get("status") or {}).get("replicas", 0)
        desired = replica_set["spec"].get("replicas", 0)
        texts.append(f"{replica_set['metadata']['name']} ({current}/{desired} replicas created)")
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
    desired = spec.get("replicas", 1)
    current = status.get("replicas", 0)
    strategy = spec.get("strategy") or spec.get("updateStrategy") or {}
    rolling = strategy.get("rollingUpdate") or {}
    if kind == "StatefulSet":
        lines = [f"Replicas:\t{desired} desired | {current} total", f"Update Strategy:\t{strategy.get('type', '')}"]
        titles = {"partition": "Partition", "maxUnavailable": "MaxUnavailable"}
        return lines + [f"  {title}:\t{rolling[key]}" for key, title in titles.items() if key in rolling]
    if kind == "Deployment":
        counts = f"{desired} desired | {status.get('updatedReplicas', 0)} updated | {current} total"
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
        lines += [f"{title}:\t{format_time(status[key])}" for key, title in times if status.get(key)]
        active = f"{status.get('active', 0)} Active ({status.get('ready', 0)} Ready)"
        ended = f"{status.get('succeeded', 0)} Succeeded / {status.get('failed', 0)} Failed"
        return [*lines, f"Pods Statuses:\t{active} / {ended}"]
    return [f"Replicas:\t{current} current / {desired} desired"]
