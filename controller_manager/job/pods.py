"""Decides which pods of a Job to create and delete now, and writes their specs."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from itertools import islice

from apimachinery import Obj
from controller_manager.job import indexes
from controller_manager.job.failures import (
    Backoff,
    all_failures_of,
    delay,
    failures_of,
    finish_time,
    match_failure_policy,
)
from controller_manager.job.pod_tracking import JobPodCounts
from controller_manager.job.views import FAILURES, FINALIZER, IGNORED_FAILURES, INDEX, Job
from controller_manager.ownership import ControllerOwner
from controller_manager.replicaset.controller import pods_to_delete
from controller_manager.views import Pod, decoded
from kubeclient.plan import Patch, soonest

#: The most creations or deletions in one plan, as in upstream.
BURST = 500
#: The length that a pod's name leaves for the Job's name.
NAME_ROOM = 253 - 5 - 1


@dataclass(slots=True)
class PodChanges:
    remove: list[Pod] = field(default_factory=list)
    create: list[Obj] = field(default_factory=list)
    #: Seconds until pods may be created.
    wait: float | None = None


def moves(counts: JobPodCounts, owner: ControllerOwner, backoff: Backoff) -> PodChanges:
    """Returns the Job's pods to create or to delete now, never both."""
    job, active = counts.job, counts.active
    if job.spec.suspend:
        return PodChanges(remove=active[:BURST])
    if job.spec.completions is None:
        desired = len(active) if counts.succeeded > 0 else job.spec.parallelism
    else:
        desired = max(min(job.spec.completions - counts.succeeded, job.spec.parallelism), 0)
    surplus = indexes.to_remove(job, active) if job.spec.indexed else []
    rest = [pod for pod in active if pod not in surplus]
    surplus += pods_to_delete(rest, active, max(len(rest) - desired, 0), counts.now)
    if surplus:
        return PodChanges(remove=surplus[:BURST])
    only_failed = job.spec.podReplacementPolicy == "Failed" or job.spec.podFailurePolicy is not None
    missing = desired - len(active) - (len(counts.terminating) if only_failed else 0)
    if missing <= 0:
        return PodChanges()
    if job.spec.backoffLimitPerIndex is None and (wait := backoff.remaining(counts.now)) > 0:
        return PodChanges(wait=wait)
    template = decoded(job.spec.template)  # all pods share it, since hundreds of large copies need gigabytes
    if not job.spec.indexed:
        return PodChanges(create=[pod_for(job, owner, template, None, None)] * min(missing, BURST))
    return _by_index(counts, owner, template, min(missing, BURST), only_failed)


def _by_index(
    counts: JobPodCounts, owner: ControllerOwner, template: Obj, missing: int, only_failed: bool
) -> PodChanges:
    job = counts.job
    present = [*counts.active, *(counts.terminating if only_failed else ())]
    excluded = counts.succeeded_indexes | counts.failed_indexes
    excluded |= {index for pod in present if (index := indexes.index_of(pod)) is not None}
    result = PodChanges()
    for index in islice((i for i in range(job.spec.completions or 0) if i not in excluded), missing):
        before = counts.last_failures.get(index)
        if before is not None:
            wait = delay(all_failures_of(before) + 1, finish_time(before, counts.now), counts.now)
            if wait > 0:
                result.wait = soonest(result.wait, wait)
                continue
        result.create.append(pod_for(job, owner, template, index, before))
    return result


def pod_for(job: Job, owner: ControllerOwner, template: Obj, index: int | None, before: Pod | None) -> Obj:
    given = template.get("metadata") or {}
    spec: Obj = template.get("spec") or {}
    name = job.metadata.name
    metadata: Obj = {
        "labels": dict(given.get("labels") or {}),
        "annotations": dict(given.get("annotations") or {}),
        "finalizers": [*(f for f in given.get("finalizers") or () if f != FINALIZER), FINALIZER],
    }
    if index is not None:
        metadata["labels"][INDEX] = metadata["annotations"][INDEX] = str(index)
        metadata["generateName"] = f"{name[: NAME_ROOM - len(str(index)) - 1]}-{index}-"
        metadata["annotations"].update(_failures(job, before))
        for container in [*(spec.get("initContainers") or ()), *(spec.get("containers") or ())]:
            variables: list[Obj] = container.setdefault("env", [])
            if not any(variable.get("name") == "JOB_COMPLETION_INDEX" for variable in variables):
                source = {"fieldRef": {"apiVersion": "v1", "fieldPath": f"metadata.labels['{INDEX}']"}}
                variables.append({"name": "JOB_COMPLETION_INDEX", "valueFrom": source})
        spec = {**spec, "hostname": f"{name}-{index}"}
    return owner.pod({"spec": spec}, **{key: value for key, value in metadata.items() if key != "annotations" or value})


def _failures(job: Job, before: Pod | None) -> dict[str, str]:
    if job.spec.backoffLimitPerIndex is None:
        return {}
    if before is None:
        return {FAILURES: "0"}
    counts = match_failure_policy(job.spec.podFailurePolicy, before).counts
    counted = failures_of(before)
    ignored = all_failures_of(before) - counted + (not counts)
    result = {FAILURES: str(counted + counts)}
    return {**result, IGNORED_FAILURES: str(ignored)} if ignored else result


def release(pods: Sequence[Pod]) -> list[Patch]:
    """Returns patches that remove the job-tracking finalizer from pods, so that deleted pods disappear."""
    held = [pod.metadata for pod in pods if FINALIZER in pod.metadata.finalizers]
    without = {"$deleteFromPrimitiveList/finalizers": [FINALIZER]}
    return [Patch(meta.path("/api/v1/pods"), {"metadata": {"uid": meta.uid, **without}}) for meta in held]
