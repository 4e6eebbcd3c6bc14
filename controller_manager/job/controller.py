"""The Job controller (upstream's pkg/controller/job).

- It reads Jobs and their pods. Pods that finish within a second are evaluated together: otherwise, of several pods that
  fail at once, the first would have the others deleted.
- A pod keeps a finalizer until the status has counted it (`pod_tracking.py`). Pods whose Job is gone lose it at once.
- First it is decided whether the Job ends: by failures (`failures.py`), its deadline, its success policy or its
  completions. Only if it goes on, pods are created or deleted (`pods.py`); after failures, new ones wait longer each
  time.
- A Job that ends has its active pods deleted, gets FailureTarget or SuccessCriteriaMet, and Failed or Complete when its
  last pod is gone. After that only `ttlSecondsAfterFinished` matters (upstream's pkg/controller/ttlafterfinished).
"""

from collections.abc import Callable, Sequence
from typing import Any

import msgspec

from apimachinery import timestamps
from controller_manager import conditions
from controller_manager.job import indexes
from controller_manager.job.failures import Backoff
from controller_manager.job.pod_tracking import JobPodCounts, completed, deadline, ending
from controller_manager.job.pods import PodChanges, moves, release
from controller_manager.job.views import COLLECTION, FINALIZER, MANAGED_HERE, Job, JobStatus
from controller_manager.ownership import (
    ControllerOwner,
    by_controller,
    claim,
    controlled,
    enqueue_owners,
    owned_and_orphans,
)
from controller_manager.views import Condition, Pod
from kubeclient.informer import InformerFactory
from kubeclient.plan import NOTHING, Action, Create, Delete, Event, Plan, merge_status, soonest
from kubeclient.runner import Controller

#: The prefix of keys for pods without a known Job; the pod's name follows.
_POD = "pod:"
#: Pods that finish within this period are evaluated together, as in upstream. Otherwise the first of several
#: simultaneous failures would get the other pods deleted, or start a new index.
BATCH_SECONDS = 1.0


class JobController(Controller):
    """Runs each Job's pods to completion and tracks them in its status."""

    name = "job"
    max_delay = 60.0  # as in upstream: Jobs often wait for quota, which triggers no sync

    def __init__(self, informers: InformerFactory) -> None:
        self._jobs = informers.of(COLLECTION, Job)
        self._pods = informers.of("/api/v1/pods", Pod)
        self._pods.add_index("controller", by_controller)
        self._pods.add_index("job", _by_job)
        self._backoffs: dict[str, Backoff] = {}

    def watch(self, enqueue: Callable[[str], None]) -> None:
        self._jobs.add_key_handler(enqueue)
        enqueue_owners(self._pods, self._jobs, "Job", enqueue)
        self._pods.add_key_handler(enqueue, _left_alone)

    def reconcile(self, key: str, now: float) -> Plan:
        if key.startswith(_POD):
            pod = self._pods.get(key.removeprefix(_POD))
            return Plan([release([pod])]) if pod is not None and pod.metadata.controller is None else NOTHING
        job = self._jobs.get(key)
        own = f"{job.metadata.namespace}/{job.metadata.uid}" if job is not None else ""
        strays = [pod for pod in self._pods.indexed("job", key) if own not in by_controller(pod)]
        left = release(strays)
        if job is None or job.status.finished is not None or job.spec.managedBy != MANAGED_HERE:
            self._backoffs.pop(key, None)
            if job is not None and job.spec.managedBy == MANAGED_HERE:
                left += release(controlled(self._pods, job.metadata))
            return Plan([left])
        plan = self._plan(job, now)
        return Plan([left, *plan.batches], plan.requeue_after)

    def _plan(self, job: Job, now: float) -> Plan:
        owner = ControllerOwner("batch/v1", "Job", job.metadata)
        pods, claims = claim(owner, job.spec.selector, owned_and_orphans(self._pods, job.metadata), "/api/v1/pods")
        for patch in claims:
            metadata = patch.body["metadata"]
            if "$patch" in metadata["ownerReferences"][0]:
                metadata["$deleteFromPrimitiveList/finalizers"] = [FINALIZER]
            else:
                metadata["finalizers"] = [FINALIZER]
        counts = JobPodCounts(job, pods, now)
        backoff = self._backoffs.get(job.metadata.key)
        if backoff is None or backoff.job != job.metadata.uid:  # new, or recreated with the same name
            backoff = self._backoffs[job.metadata.key] = Backoff(job.metadata.uid)
        backoff.note(counts.new_succeeded, counts.new_failed, now)
        outcome = ending(counts)
        lost_index = indexes.text(counts.failed_indexes) != (job.status.failedIndexes or "")
        may_end = outcome is not None or (lost_index and job.spec.maxFailedIndexes is not None)
        if may_end and counts.active and (counts.new_failed or counts.new_succeeded):
            backoff.decided_at = now if backoff.decided_at is None else backoff.decided_at
            if (wait := backoff.decided_at + BATCH_SECONDS - now) > 0:
                return Plan([claims], wait)
        if outcome is None:  # the next finished pod starts a new batch period
            backoff.decided_at = None
        changes = PodChanges()
        if outcome is None and job.metadata.deletionTimestamp is None and not claims:
            changes = moves(counts, owner, backoff)
            if not changes.remove and not changes.create:
                outcome = completed(counts)
        status, released = _next_status(counts, outcome, now)
        batches: list[Sequence[Action]] = [claims]
        if (change := _change(job.status, status)) is not None:
            batches.append([merge_status(job.metadata.path(COLLECTION), change, job.metadata.resourceVersion)])
            batches.append(_events(owner, job.status, status))

        def deletions(going: Sequence[Pod]) -> list[Action]:
            return [Delete(p.metadata.path("/api/v1/pods"), p.metadata.uid, announce=owner.removes) for p in going]

        if outcome is not None:
            # Deletes pods before it removes their finalizer, so that no pod runs untracked.
            return Plan([*batches, deletions(counts.active), release(released)], changes.wait)
        path = f"/api/v1/namespaces/{job.metadata.namespace}/pods"
        new = [Create(path, body, announce=owner.makes) for body in changes.create]
        # Removes the finalizer first: surplus pods must not count as failed.
        batches += [release(released), release(changes.remove), deletions(changes.remove), new]
        return Plan(batches, soonest(changes.wait, deadline(job, now)))


def _left_alone(pod: Pod) -> list[str]:
    return [_POD + pod.metadata.key] if not pod.metadata.controller and FINALIZER in pod.metadata.finalizers else []


def _by_job(pod: Pod) -> list[str]:
    """Pods with the finalizer, by the name of their Job, which may be gone or replaced by another one."""
    owner = pod.metadata.controller
    if owner is None or owner.kind != "Job" or FINALIZER not in pod.metadata.finalizers:
        return []
    return [f"{pod.metadata.namespace}/{owner.name}"]


def _next_status(counts: JobPodCounts, outcome: Condition | None, now: float) -> tuple[JobStatus, list[Pod]]:
    job, old = counts.job, counts.job.status
    uncounted, done, released = counts.note(outcome)
    marked, start, when = list(old.conditions), old.startTime, timestamps.format(now)
    if outcome is None and (job.spec.suspend or old.has("Suspended") is not None):
        if job.spec.suspend:
            mark = Condition("Suspended", "True", "JobSuspended", "Job suspended", lastProbeTime=when)
        else:
            mark = Condition("Suspended", "False", "JobResumed", "Job resumed", lastProbeTime=when)
        marked, start = conditions.set_condition(old.conditions, mark, now), None  # a resumed Job starts anew
    start = start or (None if job.spec.suspend else when)
    completion = None
    if outcome is not None:
        before = old.has(outcome.type)
        if before is None:
            marked = conditions.set_condition(marked, msgspec.structs.replace(outcome, lastProbeTime=when), now)
            start = start or when
        elif not (counts.active or counts.terminating or released or uncounted.succeeded or uncounted.failed):
            final = "Complete" if outcome.type == "SuccessCriteriaMet" else "Failed"
            last = Condition(final, "True", outcome.reason, outcome.message, lastProbeTime=when)
            marked = conditions.set_condition(marked, last, now)
            completion = when if final == "Complete" else None
    # The plan deletes the pods of a finished Job next; until the watch shows that, they count as active.
    status = JobStatus(
        active=len(counts.active),
        ready=sum(pod.is_ready for pod in counts.active),
        terminating=len(counts.terminating),
        succeeded=len(done) if job.spec.indexed else counts.counted[0],
        failed=counts.counted[1],
        startTime=start,
        completionTime=completion,
        completedIndexes=indexes.text(done) if job.spec.indexed else "",
        failedIndexes=indexes.text(counts.failed_indexes) if job.spec.backoffLimitPerIndex is not None else None,
        uncountedTerminatedPods=uncounted,
        conditions=marked,
    )
    return status, released


def _change(old: JobStatus, new: JobStatus) -> dict[str, Any] | None:
    """A merge patch of the status, None if nothing has changed."""
    before, after = _as_json(old), _as_json(new)
    if before == after and old.uncountedTerminatedPods is not None:
        return None
    gone = dict.fromkeys(before.keys() - after.keys())
    pods = {"succeeded": None, "failed": None, **after["uncountedTerminatedPods"]}
    return {**gone, **after, "uncountedTerminatedPods": pods}


def _as_json(status: JobStatus) -> dict[str, Any]:
    found = {**msgspec.to_builtins(status), "conditions": conditions.to_json(status.conditions)}
    if_any = {"active", "succeeded", "failed", "completedIndexes", "conditions"}
    found = {key: value for key, value in found.items() if value is not None and (value or key not in if_any)}
    return {"uncountedTerminatedPods": {}, **found}


def _events(owner: ControllerOwner, old: JobStatus, new: JobStatus) -> list[Action]:
    reference = owner.event_reference()
    found: list[Action] = []
    suspended, before = new.has("Suspended"), old.has("Suspended")
    if suspended and not before:
        found.append(Event(reference, "Normal", "Suspended", "Job suspended"))
    elif before and not suspended:
        found.append(Event(reference, "Normal", "Resumed", "Job resumed"))
    if new.has("Complete"):
        found.append(Event(reference, "Normal", "Completed", "Job completed"))
    elif (failed := new.has("Failed")) is not None:
        found.append(Event(reference, "Warning", failed.reason, failed.message))
    return found


class TtlAfterFinishedController(Controller):
    """Deletes finished Jobs after their ttlSecondsAfterFinished."""

    name = "ttlafterfinished"

    def __init__(self, informers: InformerFactory) -> None:
        self.followed = self._jobs = informers.of(COLLECTION, Job)

    def reconcile(self, key: str, now: float) -> Plan:
        job = self._jobs.get(key)
        if job is None or job.spec.ttlSecondsAfterFinished is None or job.metadata.deletionTimestamp is not None:
            return NOTHING
        if (end := job.status.finished) is None:
            return NOTHING
        left = timestamps.parse_or(end.lastTransitionTime, now) + job.spec.ttlSecondsAfterFinished - now
        if left > 0:
            return Plan(requeue_after=left)
        # The resourceVersion precondition guards against a concurrently extended TTL.
        meta = job.metadata
        return Plan([[Delete(job.metadata.path(COLLECTION), meta.uid, meta.resourceVersion, propagation="Foreground")]])
