"""Decides when a problem has lasted and when it is over. Pure."""

from collections.abc import Collection, Mapping, Sequence
from fnmatch import fnmatchcase

from msgspec.structs import replace

from contracts.problems import Problem, ProblemList, is_fresh

#: How long a problem must be observed without interruption. Both outlast a reboot, and the longer one a rollout.
DELAY_SECONDS = {"problem": 300.0, "warning": 600.0, "unknown": 600.0}
MAX_RESOLVED = 100


def advance(
    previous: ProblemList,
    observed: Sequence[Problem],
    silences: Mapping[str, float],
    receivers: Collection[str],
    now: float,
) -> ProblemList:
    """Returns the list after a check. `silences` has the end time by ID pattern, and `receivers` their IDs."""

    def with_silence(problem: Problem) -> Problem:
        is_silenced = any(now < end and fnmatchcase(problem.id, pattern) for pattern, end in silences.items())
        return replace(problem, silenced=is_silenced)

    earlier = {problem.id: problem for problem in (*previous.problems, *previous.recovering)}
    problems = [with_silence(_continue(earlier.get(problem.id), problem)) for problem in observed]
    firing = {problem.id for problem in problems if problem.firing}
    recovering = [problem for problem in previous.problems if problem.firing and problem.id not in firing]
    told = {problem_id for receiver in receivers for problem_id in previous.deliveries.get(receiver, ())}
    ended = (*previous.recovering, *previous.resolved)
    resolved = [problem for problem in map(with_silence, ended) if problem.id in told - firing and not problem.silenced]
    resolved = resolved[: max(0, MAX_RESOLVED - len(recovering))]
    relevant = firing | {problem.id for problem in (*recovering, *resolved)}
    return ProblemList(
        checkedAt=now,
        problems=problems,
        recovering=recovering,
        resolved=resolved,
        deliveries={
            receiver: {
                key: delivery for key, delivery in previous.deliveries.get(receiver, {}).items() if key in relevant
            }
            for receiver in receivers
        },
        failedReceivers=[receiver for receiver in previous.failedReceivers if receiver in receivers],
    )


def forget(listed: ProblemList, ids: Collection[str]) -> ProblemList:
    """Removes problems that last but no longer fit into the list, so that they are not reported as resolved."""
    return replace(
        listed,
        problems=[problem for problem in listed.problems if problem.id not in ids],
        recovering=[problem for problem in listed.recovering if problem.id not in ids],
        resolved=[problem for problem in listed.resolved if problem.id not in ids],
    )


def _continue(old: Problem | None, new: Problem) -> Problem:
    """Measures the delay between observations, so that a report that is merely not replaced fires nothing."""
    if new.severity == "note":
        return replace(new, since=old.since if old else new.observedAt)
    if old and old.firing:
        return replace(new, since=old.since, firing=True)
    since = new.observedAt
    if old and old.severity != "note" and is_fresh(old.observedAt, new.observedAt):
        is_unchanged = (old.progress, old.causedBy) == (new.progress, new.causedBy)
        since = min(old.since, since) if is_unchanged else since
    has_lasted = new.observedAt - since >= DELAY_SECONDS[new.severity]
    return replace(new, since=since, firing=has_lasted and not new.causedBy)
