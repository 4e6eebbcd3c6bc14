"""Evaluates a Job's pod failures: podFailurePolicy, finish times and retry backoff."""

from collections.abc import Iterable
from dataclasses import dataclass, field

from apimachinery import timestamps
from component_base.backoff import exponential_delay
from controller_manager.job.views import INDEX_FAILURE_COUNT, INDEX_IGNORED_FAILURE_COUNT, ExitCodes, FailurePolicy, Job
from controller_manager.views import Pod, find_condition, int_annotation

INITIAL_BACKOFF, MAX_BACKOFF = 10.0, 600.0


@dataclass(frozen=True, slots=True)
class PodFailureOutcome:
    is_counted: bool = True
    action: str = ""
    #: Why the Job fails; "" if this pod alone does not make it fail.
    message: str = ""


def is_pod_failed(job: Job, pod: Pod) -> bool:
    """Returns whether a Job's pod counts as failed.

    With podReplacementPolicy `Failed`, a pod that is being deleted has not failed yet.
    """
    if pod.status.phase == "Failed":
        return True
    if job.spec.podReplacementPolicy == "Failed" or job.spec.podFailurePolicy is not None:
        return False
    return pod.metadata.deletionTimestamp is not None and pod.status.phase != "Succeeded"


def match_failure_policy(policy: FailurePolicy | None, pod: Pod) -> PodFailureOutcome:
    """Returns the outcome of the first podFailurePolicy rule that matches a failed pod."""
    pod_key = f"{pod.metadata.namespace}/{pod.metadata.name}"
    for index, rule in enumerate((policy.rules if policy else None) or ()):
        if rule.onExitCodes is not None:
            if (match := _match_exit_codes(pod, rule.onExitCodes)) is None:
                continue
            name, code = match
            cause = f"Container {name} for pod {pod_key} failed with exit code {code}"
        else:
            patterns = {(p.type, p.status) for p in rule.onPodConditions}
            found = next((c for c in pod.status.conditions if (c.type, c.status) in patterns), None)
            if found is None:
                continue
            cause = f"Pod {pod_key} has condition {found.type}"
        message = f"{cause} matching {rule.action} rule at index {index}" if rule.action == "FailJob" else ""
        return PodFailureOutcome(rule.action != "Ignore", rule.action, message)
    return PodFailureOutcome()


def _match_exit_codes(pod: Pod, requirement: ExitCodes) -> tuple[str, int] | None:
    for status in [*pod.status.containerStatuses, *pod.status.initContainerStatuses]:
        terminated = status.state.terminated
        if terminated is None or terminated.exitCode == 0 or requirement.containerName not in (None, status.name):
            continue
        if (terminated.exitCode in requirement.values) == (requirement.operator == "In"):
            return status.name, terminated.exitCode
    return None


def finish_time(pod: Pod, now: float) -> float:
    """Returns when the pod's last container exited; else when the pod became unready, was deleted, or was created."""
    finish_times = [s.state.terminated.finishedAt if s.state.terminated else None for s in pod.status.containerStatuses]
    if finish_times and all(finish_times):
        return max(timestamps.parse_or(finished_at, now) for finished_at in finish_times)
    ready = find_condition(pod.status.conditions, "Ready")
    if ready is not None and ready.status == "False" and ready.lastTransitionTime:
        return timestamps.parse_or(ready.lastTransitionTime, now)
    if pod.metadata.deletionTimestamp is not None:
        grace = pod.metadata.deletionGracePeriodSeconds or 0
        return timestamps.parse_or(pod.metadata.deletionTimestamp, now) - grace
    return timestamps.parse_or(pod.metadata.creationTimestamp, now)


@dataclass(slots=True)
class JobFailureBackoff:
    """Tracks a Job's pod failures since its last successful pod, to compute the delay before the next pod is created.

    Each pod counts once. As in upstream, the count is reset when the controller restarts.
    """

    #: The Job's uid.
    job_uid: str
    failure_times: dict[str, float] = field(default_factory=dict)
    #: When finished pods first determined the Job's outcome, or counted for `maxFailedIndexes`, while others still ran.
    decided_at: float | None = None

    def record(self, succeeded: Iterable[Pod], failed: Iterable[Pod], now: float) -> None:
        """Records a Job's newly finished pods for its retry backoff.

        A failure reported in a later call counts even if it has the same timestamp as a success.
        """
        self.failure_times |= {pod.metadata.uid: finish_time(pod, now) for pod in failed}
        last_success = max((finish_time(pod, now) for pod in succeeded), default=0.0)
        self.failure_times = {
            uid: failed_at for uid, failed_at in self.failure_times.items() if failed_at > last_success
        }

    def remaining(self, now: float) -> float:
        return remaining_backoff(len(self.failure_times), max(self.failure_times.values(), default=0.0), now)


def remaining_backoff(failures: int, last_failure: float, now: float) -> float:
    """Returns the remaining seconds of the exponential backoff (10, 20, 40, …) after the last failure."""
    if failures == 0:
        return 0.0
    backoff = exponential_delay(failures - 1, INITIAL_BACKOFF, MAX_BACKOFF)
    return max(backoff - (now - last_failure), 0.0)


def index_failure_count(pod: Pod) -> int:
    """Returns how many counted failures the pod's completion index had before this pod, from the pod's annotation."""
    return int_annotation(pod.metadata.annotations, INDEX_FAILURE_COUNT)


def index_total_failure_count(pod: Pod) -> int:
    return index_failure_count(pod) + int_annotation(pod.metadata.annotations, INDEX_IGNORED_FAILURE_COUNT)
