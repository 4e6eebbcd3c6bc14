"""Evaluates a Job's pod failures: podFailurePolicy, finish times and retry backoff."""

from collections.abc import Iterable
from dataclasses import dataclass, field

from apimachinery import timestamps
from controller_manager.job.views import FAILURES, IGNORED_FAILURES, ExitCodes, FailurePolicy, Job
from controller_manager.views import Pod, condition, number_in

FIRST_DELAY, MAX_DELAY = 10.0, 600.0


@dataclass(frozen=True, slots=True)
class PodFailureOutcome:
    counts: bool = True
    action: str = ""
    #: Why the Job fails; "" if this pod alone does not make it fail.
    message: str = ""


def is_failed(job: Job, pod: Pod) -> bool:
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
    place = f"{pod.metadata.namespace}/{pod.metadata.name}"
    for number, rule in enumerate((policy.rules if policy else None) or ()):
        if rule.onExitCodes is not None:
            if (ended := _by_exit_code(pod, rule.onExitCodes)) is None:
                continue
            name, code = ended
            cause = f"Container {name} for pod {place} failed with exit code {code}"
        else:
            patterns = {(p.type, p.status) for p in rule.onPodConditions}
            found = next((c for c in pod.status.conditions if (c.type, c.status) in patterns), None)
            if found is None:
                continue
            cause = f"Pod {place} has condition {found.type}"
        message = f"{cause} matching {rule.action} rule at index {number}" if rule.action == "FailJob" else ""
        return PodFailureOutcome(rule.action != "Ignore", rule.action, message)
    return PodFailureOutcome()


def _by_exit_code(pod: Pod, wanted: ExitCodes) -> tuple[str, int] | None:
    for status in [*pod.status.containerStatuses, *pod.status.initContainerStatuses]:
        ended = status.state.terminated
        if ended is None or ended.exitCode == 0 or wanted.containerName not in (None, status.name):
            continue
        if (ended.exitCode in wanted.values) == (wanted.operator == "In"):
            return status.name, ended.exitCode
    return None


def finish_time(pod: Pod, now: float) -> float:
    """Returns when the pod's last container exited; else when the pod became unready, was deleted, or was created."""
    ends = [s.state.terminated.finishedAt if s.state.terminated else None for s in pod.status.containerStatuses]
    if ends and all(ends):
        return max(timestamps.parse_or(end, now) for end in ends)
    ready = condition(pod.status.conditions, "Ready")
    if ready is not None and ready.status == "False" and ready.lastTransitionTime:
        return timestamps.parse_or(ready.lastTransitionTime, now)
    if pod.metadata.deletionTimestamp is not None:
        grace = pod.metadata.deletionGracePeriodSeconds or 0
        return timestamps.parse_or(pod.metadata.deletionTimestamp, now) - grace
    return timestamps.parse_or(pod.metadata.creationTimestamp, now)


@dataclass(slots=True)
class Backoff:
    """Counts failures since the last success, each pod once; anew after a restart of the controller, as in upstream."""

    #: The Job's uid.
    job: str
    failed: dict[str, float] = field(default_factory=dict)
    #: When finished pods first determined the Job's outcome, or counted for `maxFailedIndexes`, while others still ran.
    decided_at: float | None = None

    def note(self, succeeded: Iterable[Pod], failed: Iterable[Pod], now: float) -> None:
        """Records newly finished pods. A failure in a later call counts even within the same second as a success."""
        self.failed |= {pod.metadata.uid: finish_time(pod, now) for pod in failed}
        last = max((finish_time(pod, now) for pod in succeeded), default=0.0)
        self.failed = {uid: at for uid, at in self.failed.items() if at > last}

    def remaining(self, now: float) -> float:
        return delay(len(self.failed), max(self.failed.values(), default=0.0), now)


def delay(failures: int, last: float, now: float) -> float:
    """Returns the remaining seconds of the exponential backoff (10, 20, 40, …) after the last failure."""
    if failures == 0:
        return 0.0
    whole: float = min(FIRST_DELAY * 2 ** min(failures - 1, 10), MAX_DELAY)
    return max(whole - (now - last), 0.0)


def failures_of(pod: Pod) -> int:
    """The earlier counted failures of the pod's index."""
    return number_in(pod.metadata.annotations, FAILURES)


def all_failures_of(pod: Pod) -> int:
    return failures_of(pod) + number_in(pod.metadata.annotations, IGNORED_FAILURES)
