"""Counts a Job's pods, and decides whether the Job has finished.

A finished pod is counted in three steps, each of which can be repeated safely: its uid is written to the status, its
finalizer is removed, and the uid is replaced by an increased counter. So no pod is missed, and none is counted twice.
"""

from collections.abc import Sequence

from apimachinery import timestamps
from controller_manager.job import indexes
from controller_manager.job.failures import is_failed, match_failure_policy
from controller_manager.job.views import FINALIZER, Job, Uncounted
from controller_manager.views import Condition, Pod, decoded

#: The most uids in one status, so that it stays small.
MAX_UNCOUNTED = 500


class JobPodCounts:
    """A Job's active, succeeded and failed pods, including finished pods that its status does not count yet."""

    def __init__(self, job: Job, pods: Sequence[Pod], now: float) -> None:
        self.job, self.pods, self.now = job, pods, now
        self.active = [pod for pod in pods if pod.is_active]
        self.terminating = [p for p in pods if not p.is_terminal and p.metadata.deletionTimestamp is not None]
        #: Pods that still have the finalizer.
        self.tracked = [pod for pod in pods if FINALIZER in pod.metadata.finalizers]
        uids, before = {pod.metadata.uid for pod in self.tracked}, job.status.uncountedTerminatedPods or Uncounted()
        #: The uids in the status whose pods still have the finalizer.
        self.noted = Uncounted([u for u in before.succeeded if u in uids], [u for u in before.failed if u in uids])
        succeeded = job.status.succeeded + len(before.succeeded) - len(self.noted.succeeded)
        #: (succeeded, failed) in the final counters.
        self.counted = succeeded, job.status.failed + len(before.failed) - len(self.noted.failed)
        known = {*self.noted.succeeded, *self.noted.failed}
        new = [pod for pod in self.tracked if pod.metadata.uid not in known and indexes.is_valid(job, pod)]
        self.new_succeeded = [pod for pod in new if pod.status.phase == "Succeeded"]
        self.new_failed = [pod for pod in new if pod.status.phase != "Succeeded" and is_failed(job, pod)]
        #: Indexes that the status lists as completed.
        self.done = indexes.listed(job, job.status.completedIndexes) if job.spec.indexed else set()
        self.failed_indexes = indexes.failed(job, pods) if job.spec.indexed else set()
        self.last_failures: dict[int, Pod] = {}
        if job.spec.indexed and job.spec.backoffLimitPerIndex is not None:
            self.last_failures = indexes.last_failures(job, pods, self.succeeded_indexes | self.failed_indexes)

    @property
    def succeeded_indexes(self) -> set[int]:
        return self.done | {i for pod in self.new_succeeded if (i := indexes.index_of(pod)) is not None}

    @property
    def succeeded(self) -> int:
        """The number of completions, including pods not yet counted in status.succeeded."""
        if self.job.spec.indexed:
            return len(self.succeeded_indexes)
        return self.counted[0] + len(self.noted.succeeded) + len(self.new_succeeded)

    @property
    def failed(self) -> int:
        counting = [p for p in self.new_failed if match_failure_policy(self.job.spec.podFailurePolicy, p).counts]
        return self.counted[1] + len(self.noted.failed) + len(counting)

    def releasable(self, ending: Condition | None) -> list[Pod]:
        """Pods whose finalizer may be removed once the status contains them."""
        if ending is not None or self.job.metadata.deletionTimestamp is not None:
            return self.tracked
        late = {pod.metadata.uid for pod in self.last_failures.values()}
        others = (pod for pod in self.tracked if pod.metadata.uid not in late)
        return [pod for pod in others if pod.status.phase == "Succeeded" or is_failed(self.job, pod)]

    def note(self, ending: Condition | None) -> tuple[Uncounted, set[int], list[Pod]]:
        """Returns the next uncountedTerminatedPods, the completed indexes, and the pods whose finalizer may then go."""
        succeeded, failed = list(self.noted.succeeded), list(self.noted.failed)
        done = set(self.done)
        released: list[Pod] = []
        all_fail = ending is not None and ending.type == "FailureTarget"
        for pod in self.releasable(ending):
            if len(succeeded) + len(failed) + len(done) - len(self.done) >= MAX_UNCOUNTED:
                break
            released.append(pod)
            uid = pod.metadata.uid
            if uid in succeeded or uid in failed or not indexes.is_valid(self.job, pod):
                continue
            if pod.status.phase == "Succeeded":
                if self.job.spec.indexed:
                    done.add(indexes.index_of(pod) or 0)
                else:
                    succeeded.append(uid)
            elif (all_fail or is_failed(self.job, pod)) and match_failure_policy(
                self.job.spec.podFailurePolicy, pod
            ).counts:
                failed.append(uid)
        return Uncounted(succeeded, failed), done, released


def ending(counts: JobPodCounts) -> Condition | None:
    """Returns the FailureTarget or SuccessCriteriaMet condition that ends a Job early, or None. It is
    final once set.
    """
    job, status = counts.job, counts.job.status
    decided = status.has("SuccessCriteriaMet") or status.has("FailureTarget")
    if decided is not None:
        return decided
    if job.spec.podFailurePolicy is not None:
        for pod in counts.pods:
            if is_failed(job, pod) and (message := match_failure_policy(job.spec.podFailurePolicy, pod).message):
                return Condition("FailureTarget", "True", "PodFailurePolicy", message)
    if counts.failed > job.spec.backoffLimit or _restarted_too_often(counts):
        return Condition("FailureTarget", "True", "BackoffLimitExceeded", "Job has reached the specified backoff limit")
    left = deadline(job, counts.now)
    if left is not None and left <= 0:
        return Condition("FailureTarget", "True", "DeadlineExceeded", "Job was active longer than specified deadline")
    return _ending_by_index(counts) if job.spec.indexed else None


def _ending_by_index(counts: JobPodCounts) -> Condition | None:
    spec = counts.job.spec
    failed, succeeded = counts.failed_indexes, counts.succeeded_indexes
    if spec.backoffLimitPerIndex is not None:
        if spec.maxFailedIndexes is not None and len(failed) > spec.maxFailedIndexes:
            message = "Job has exceeded the specified maximal number of failed indexes"
            return Condition("FailureTarget", "True", "MaxFailedIndexesExceeded", message)
        if failed and len(failed) + len(succeeded) >= (spec.completions or 0):
            return Condition("FailureTarget", "True", "FailedIndexes", "Job has failed indexes")
    if message := indexes.met(spec.successPolicy, succeeded):
        return Condition("SuccessCriteriaMet", "True", "SuccessPolicy", message)
    return None


def completed(counts: JobPodCounts) -> Condition | None:
    """Returns a SuccessCriteriaMet condition if all completions are reached and no pod is active, otherwise None."""
    wanted = counts.job.spec.completions
    enough = counts.succeeded > 0 if wanted is None else counts.succeeded >= wanted
    if not enough or counts.active:
        return None
    return Condition("SuccessCriteriaMet", "True", "CompletionsReached", "Reached expected number of succeeded pods")


def deadline(job: Job, now: float) -> float | None:
    """Seconds until the Job exceeds its activeDeadlineSeconds."""
    if job.spec.activeDeadlineSeconds is None or job.spec.suspend:
        return None
    return timestamps.parse_or(job.status.startTime, now) + job.spec.activeDeadlineSeconds - now


def _restarted_too_often(counts: JobPodCounts) -> bool:
    """With restartPolicy OnFailure, containers can fail while their pod continues."""
    if (decoded(counts.job.spec.template).get("spec") or {}).get("restartPolicy") != "OnFailure":
        return False
    states = (pod.status for pod in counts.pods if pod.status.phase in ("Running", "Pending"))
    restarts = sum(one.restartCount for its in states for one in (*its.initContainerStatuses, *its.containerStatuses))
    limit = counts.job.spec.backoffLimit
    return restarts > 0 if limit == 0 else restarts >= limit
