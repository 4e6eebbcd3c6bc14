"""The indexes of an Indexed Job: which are done, which have finally failed, and which need a pod."""

from collections.abc import Iterable, Sequence

from apimachinery.integers import parse_unsigned
from controller_manager.job.failures import all_failures_of, failures_of, is_failed, match_failure_policy
from controller_manager.job.views import FINALIZER, INDEX, Job, SuccessPolicy
from controller_manager.views import Pod
from kinds.batch.indexes import members


def text(indexes: Iterable[int]) -> str:
    """Formats completion indexes as in `1,3-5`. As in upstream, two consecutive indexes form no interval."""
    parts: list[list[int]] = []
    for index in sorted(indexes):
        if parts and parts[-1][-1] == index - 1:
            parts[-1] = [parts[-1][0], index]
        else:
            parts.append([index])
    return ",".join(str(p[0]) if len(p) == 1 else f"{p[0]}{',' if p[1] - p[0] == 1 else '-'}{p[1]}" for p in parts)


def index_of(pod: Pod) -> int | None:
    return parse_unsigned(pod.metadata.annotations.get(INDEX, ""))


def is_valid(job: Job, pod: Pod) -> bool:
    """Whether the pod counts; in an Indexed Job, only if its index exists."""
    index = index_of(pod)
    return not job.spec.indexed or (index is not None and index < (job.spec.completions or 0))


def listed(job: Job, text: str | None) -> set[int]:
    """Parses completion indexes from a Job's status, dropping those beyond spec.completions after a scale-down."""
    return {index for index in members(text or "") if index < (job.spec.completions or 0)}


def failed(job: Job, pods: Sequence[Pod]) -> set[int]:
    limit = job.spec.backoffLimitPerIndex
    found = listed(job, job.status.failedIndexes)
    for pod in pods:
        if limit is None or not (FINALIZER in pod.metadata.finalizers and is_valid(job, pod) and is_failed(job, pod)):
            continue
        verdict = match_failure_policy(job.spec.podFailurePolicy, pod)
        if verdict.action == "FailIndex" or (verdict.counts and failures_of(pod) >= limit):
            found.add(index_of(pod) or 0)
    return found


def last_failures(job: Job, pods: Sequence[Pod], settled: set[int]) -> dict[int, Pod]:
    """Returns by index the last failed pod that is not replaced yet; its replacement inherits the failure count."""
    latest: dict[int, Pod] = {}
    for pod in pods:
        index = index_of(pod)
        if index is None or index in settled or not is_valid(job, pod):
            continue
        if index not in latest or all_failures_of(pod) > all_failures_of(latest[index]):
            latest[index] = pod
    return {i: p for i, p in latest.items() if is_failed(job, p) and FINALIZER in p.metadata.finalizers}


def to_remove(job: Job, active: Sequence[Pod]) -> list[Pod]:
    """Pods without a valid index, and those whose index another pod has."""
    taken: set[int] = set()
    surplus = []
    for pod in sorted(active, key=lambda p: (not p.is_ready, p.metadata.creationTimestamp or "")):
        index = index_of(pod)
        if index is None or not is_valid(job, pod) or index in taken:
            surplus.append(pod)
        else:
            taken.add(index)
    return surplus


def met(policy: SuccessPolicy | None, succeeded: set[int]) -> str:
    """Returns the message for the first satisfied successPolicy rule, or ""."""
    for number, rule in enumerate(policy.rules if policy else ()):
        wanted = members(rule.succeededIndexes) if rule.succeededIndexes is not None else None
        have = succeeded if wanted is None else wanted & succeeded
        if have == wanted or (rule.succeededCount is not None and len(have) >= rule.succeededCount):
            return f"Matched rules at index {number}"
    return ""
