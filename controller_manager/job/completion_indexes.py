"""The indexes of an Indexed Job: which are done, which have finally failed, and which need a pod."""

from collections.abc import Iterable, Sequence

from apimachinery.integers import parse_unsigned
from controller_manager.job.failures import (
    index_failure_count,
    index_total_failure_count,
    is_pod_failed,
    match_failure_policy,
)
from controller_manager.job.views import COMPLETION_INDEX, TRACKING_FINALIZER, Job, SuccessPolicy
from controller_manager.views import Pod
from kinds.batch.completion_indexes import expand_completion_indexes


def format_indexes(indexes: Iterable[int]) -> str:
    """Formats completion indexes as in `1,3-5`. As in upstream, two consecutive indexes form no interval."""
    intervals: list[list[int]] = []
    for index in sorted(indexes):
        if intervals and intervals[-1][-1] == index - 1:
            intervals[-1] = [intervals[-1][0], index]
        else:
            intervals.append([index])
    return ",".join(str(p[0]) if len(p) == 1 else f"{p[0]}{',' if p[1] - p[0] == 1 else '-'}{p[1]}" for p in intervals)


def completion_index(pod: Pod) -> int | None:
    return parse_unsigned(pod.metadata.annotations.get(COMPLETION_INDEX, ""))


def has_valid_index(job: Job, pod: Pod) -> bool:
    """Returns whether a pod of an Indexed Job has a completion index below spec.completions.

    Always True for other Jobs.
    """
    index = completion_index(pod)
    return not job.spec.indexed or (index is not None and index < (job.spec.completions or 0))


def parse_indexes(job: Job, text: str | None) -> set[int]:
    """Parses completion indexes from a Job's status, dropping those beyond spec.completions after a scale-down."""
    return {index for index in expand_completion_indexes(text or "") if index < (job.spec.completions or 0)}


def calculate_failed_indexes(job: Job, pods: Sequence[Pod]) -> set[int]:
    limit = job.spec.backoffLimitPerIndex
    failed_indexes = parse_indexes(job, job.status.failedIndexes)
    for pod in pods:
        if limit is None or not (
            TRACKING_FINALIZER in pod.metadata.finalizers and has_valid_index(job, pod) and is_pod_failed(job, pod)
        ):
            continue
        outcome = match_failure_policy(job.spec.podFailurePolicy, pod)
        if outcome.action == "FailIndex" or (outcome.is_counted and index_failure_count(pod) >= limit):
            failed_indexes.add(completion_index(pod) or 0)
    return failed_indexes


def last_failed_pod_by_index(job: Job, pods: Sequence[Pod], finished_indexes: set[int]) -> dict[int, Pod]:
    """Returns by index the last failed pod that is not replaced yet; its replacement inherits the failure count."""
    latest: dict[int, Pod] = {}
    for pod in pods:
        index = completion_index(pod)
        if index is None or index in finished_indexes or not has_valid_index(job, pod):
            continue
        if index not in latest or index_total_failure_count(pod) > index_total_failure_count(latest[index]):
            latest[index] = pod
    return {i: p for i, p in latest.items() if is_pod_failed(job, p) and TRACKING_FINALIZER in p.metadata.finalizers}


def duplicate_or_invalid_pods(job: Job, active: Sequence[Pod]) -> list[Pod]:
    """Returns the active pods of an Indexed Job whose completion index is invalid or duplicates that of another pod."""
    seen: set[int] = set()
    excess = []
    for pod in sorted(active, key=lambda p: (not p.is_ready, p.metadata.creationTimestamp or "")):
        index = completion_index(pod)
        if index is None or not has_valid_index(job, pod) or index in seen:
            excess.append(pod)
        else:
            seen.add(index)
    return excess


def match_success_policy(policy: SuccessPolicy | None, succeeded: set[int]) -> str:
    """Returns the message for the first satisfied successPolicy rule, or ""."""
    for rule_index, rule in enumerate(policy.rules if policy else ()):
        required = expand_completion_indexes(rule.succeededIndexes) if rule.succeededIndexes is not None else None
        matched = succeeded if required is None else required & succeeded
        if matched == required or (rule.succeededCount is not None and len(matched) >= rule.succeededCount):
            return f"Matched rules at index {rule_index}"
    return ""
