"""Counts a Job's pods, and decides whether the Job has finished.

A finished pod is counted in three steps, each of which can be repeated safely: its uid is written to the status, its
finalizer is removed, and the uid is replaced by an increased counter. So no pod is missed, and none is counted twice.
"""

from collections.abc import Sequence

from apimachinery import timestamps
from controller_manager.job import completion_indexes
from controller_manager.job.failures import is_pod_failed, match_failure_policy
from controller_manager.job.views import TRACKING_FINALIZER, Job, UncountedTerminatedPods
from controller_manager.views import Condition, Pod, decode_raw

#: The most uids in one status, so that it stays small.
MAX_UNCOUNTED = 500


class JobPodCounts:
    """A Job's active, succeeded and failed pods, including finished pods that its status does not count yet."""

    def __init__(self, job: Job, pods: Sequence[Pod], now: float) -> None:
        self.job = job
        self.pods = pods
        self.now = now
        self.active = [pod for pod in pods if pod.is_active]
        self.terminating = [p for p in pods if not p.is_terminal and p.metadata.deletionTimestamp is not None]
        #: Pods that still have the finalizer.
        self.tracked = [pod for pod in pods if TRACKING_FINALIZER in pod.metadata.finalizers]
        uids = {pod.metadata.uid for pod in self.tracked}
        previous = job.status.uncountedTerminatedPods or UncountedTerminatedPods()
        #: The uids in the status whose pods still have the finalizer.
        self.uncounted = UncountedTerminatedPods(
            [u for u in previous.succeeded if u in uids], [u for u in previous.failed if u in uids]
        )
        succeeded = job.status.succeeded + len(previous.succeeded) - len(self.uncounted.succeeded)
        #: (succeeded, failed) in the final counters.
        self.counted = succeeded, job.status.failed + len(previous.failed) - len(self.uncounted.failed)
        known = {*self.uncounted.succeeded, *self.uncounted.failed}
        new = [
            pod
            for pod in self.tracked
            if pod.metadata.uid not in known and completion_indexes.has_valid_index(job, pod)
        ]
        self.new_succeeded = [pod for pod in new if pod.status.phase == "Succeeded"]
        self.new_failed = [pod for pod in new if pod.status.phase != "Succeeded" and is_pod_failed(job, pod)]
        #: Indexes that the status lists as completed.
        self.completed_indexes = (
            completion_indexes.parse_indexes(job, job.status.completedIndexes) if job.spec.indexed else set()
        )
        self.failed_indexes = completion_indexes.calculate_failed_indexes(job, pods) if job.spec.indexed else set()
        self.last_failures: dict[int, Pod] = {}
        if job.spec.indexed and job.spec.backoffLimitPerIndex is not None:
            self.last_failures = completion_indexes.last_failed_pod_by_index(
                job, pods, self.succeeded_indexes | self.failed_indexes
            )

    @property
    def succeeded_indexes(self) -> set[int]:
        return self.completed_indexes | {
            i for pod in self.new_succeeded if (i := completion_indexes.completion_index(pod)) is not None
        }

    @property
    def succeeded(self) -> int:
        """The number of completions, including pods not yet counted in status.succeeded."""
        if self.job.spec.indexed:
            return len(self.succeeded_indexes)
        return self.counted[0] + len(self.uncounted.succeeded) + len(self.new_succeeded)

    @property
    def failed(self) -> int:
        counted_failures = [
            p for p in self.new_failed if match_failure_policy(self.job.spec.podFailurePolicy, p).is_counted
        ]
        return self.counted[1] + len(self.uncounted.failed) + len(counted_failures)

    def releasable_pods(self, outcome: Condition | None) -> list[Pod]:
        """Returns the pods whose job-tracking finalizer may be removed once they are recorded in the Job's status.

        `outcome` is the condition that finishes the Job, or None if the Job keeps running.
        """
        if outcome is not None or self.job.metadata.deletionTimestamp is not None:
            return self.tracked
        delayed = {pod.metadata.uid for pod in self.last_failures.values()}
        others = (pod for pod in self.tracked if pod.metadata.uid not in delayed)
        return [pod for pod in others if pod.status.phase == "Succeeded" or is_pod_failed(self.job, pod)]

    def next_uncounted(self, outcome: Condition | None) -> tuple[UncountedTerminatedPods, set[int], list[Pod]]:
        """Computes the next step of a Job's pod accounting.

        Returns the new status.uncountedTerminatedPods, the completed indexes, and the pods whose tracking finalizer may
        be removed once that status is written.
        """
        succeeded = list(self.uncounted.succeeded)
        failed = list(self.uncounted.failed)
        completed_indexes = set(self.completed_indexes)
        released: list[Pod] = []
        all_fail = outcome is not None and outcome.type == "FailureTarget"
        for pod in self.releasable_pods(outcome):
            if len(succeeded) + len(failed) + len(completed_indexes) - len(self.completed_indexes) >= MAX_UNCOUNTED:
                break
            released.append(pod)
            uid = pod.metadata.uid
            if uid in succeeded or uid in failed or not completion_indexes.has_valid_index(self.job, pod):
                continue
            if pod.status.phase == "Succeeded":
                if self.job.spec.indexed:
                    completed_indexes.add(completion_indexes.completion_index(pod) or 0)
                else:
                    succeeded.append(uid)
            elif (all_fail or is_pod_failed(self.job, pod)) and match_failure_policy(
                self.job.spec.podFailurePolicy, pod
            ).is_counted:
                failed.append(uid)
        return UncountedTerminatedPods(succeeded, failed), completed_indexes, released


def early_finish_condition(counts: JobPodCounts) -> Condition | None:
    """Returns the FailureTarget or SuccessCriteriaMet condition that ends a Job early, or None. It is
    final once set.
    """
    job, status = counts.job, counts.job.status
    existing = status.true_condition("SuccessCriteriaMet") or status.true_condition("FailureTarget")
    if existing is not None:
        return existing
    if job.spec.podFailurePolicy is not None:
        for pod in counts.pods:
            if is_pod_failed(job, pod) and (message := match_failure_policy(job.spec.podFailurePolicy, pod).message):
                return Condition("FailureTarget", "True", "PodFailurePolicy", message)
    if counts.failed > job.spec.backoffLimit or _past_backoff_limit_on_failure(counts):
        return Condition("FailureTarget", "True", "BackoffLimitExceeded", "Job has reached the specified backoff limit")
    remaining = seconds_until_deadline(job, counts.now)
    if remaining is not None and remaining <= 0:
        return Condition("FailureTarget", "True", "DeadlineExceeded", "Job was active longer than specified deadline")
    return _indexed_finish_condition(counts) if job.spec.indexed else None


def _indexed_finish_condition(counts: JobPodCounts) -> Condition | None:
    spec = counts.job.spec
    failed = counts.failed_indexes
    succeeded = counts.succeeded_indexes
    if spec.backoffLimitPerIndex is not None:
        if spec.maxFailedIndexes is not None and len(failed) > spec.maxFailedIndexes:
            message = "Job has exceeded the specified maximal number of failed indexes"
            return Condition("FailureTarget", "True", "MaxFailedIndexesExceeded", message)
        if failed and len(failed) + len(succeeded) >= (spec.completions or 0):
            return Condition("FailureTarget", "True", "FailedIndexes", "Job has failed indexes")
    if message := completion_indexes.match_success_policy(spec.successPolicy, succeeded):
        return Condition("SuccessCriteriaMet", "True", "SuccessPolicy", message)
    return None


def completion_condition(counts: JobPodCounts) -> Condition | None:
    """Returns a SuccessCriteriaMet condition if all completions are reached and no pod is active, otherwise None."""
    completions = counts.job.spec.completions
    enough = counts.succeeded > 0 if completions is None else counts.succeeded >= completions
    if not enough or counts.active:
        return None
    return Condition("SuccessCriteriaMet", "True", "CompletionsReached", "Reached expected number of succeeded pods")


def seconds_until_deadline(job: Job, now: float) -> float | None:
    """Returns the seconds until a Job exceeds its activeDeadlineSeconds, or None if it has no deadline or is
    suspended.
    """
    if job.spec.activeDeadlineSeconds is None or job.spec.suspend:
        return None
    return timestamps.parse_or(job.status.startTime, now) + job.spec.activeDeadlineSeconds - now


def _past_backoff_limit_on_failure(counts: JobPodCounts) -> bool:
    """With restartPolicy OnFailure, containers can fail while their pod continues."""
    if (decode_raw(counts.job.spec.template).get("spec") or {}).get("restartPolicy") != "OnFailure":
        return False
    statuses = (pod.status for pod in counts.pods if pod.status.phase in ("Running", "Pending"))
    restarts = sum(
        container.restartCount
        for status in statuses
        for container in (*status.initContainerStatuses, *status.containerStatuses)
    )
    limit = counts.job.spec.backoffLimit
    return restarts > 0 if limit == 0 else restarts >= limit
