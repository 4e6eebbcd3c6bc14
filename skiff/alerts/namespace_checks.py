"""Runs the checks of tenants' objects so that one namespace cannot hide the problems of another.

Each check first covers all namespaces in one process. If that fails, hangs or is killed, each namespace gets a process
and a time limit of its own.
"""

from collections.abc import AsyncIterator, Callable, Collection, Mapping, Sequence
from functools import partial

from msgspec.structs import replace

from component_base.clock import Clock
from contracts.problems import Problem
from skiff.alerts import aggregation
from skiff.errors import CommandError
from skiff.health import isolation

#: Yields the problems of a namespace, or of all for "".
Check = Callable[[str], AsyncIterator[Problem]]
#: The time limits of a process for all namespaces, and for one.
CLUSTER_SECONDS, NAMESPACE_SECONDS = 45.0, 15.0
#: For all checks of single namespaces. The round must end before another node takes over the list.
RETRY_SECONDS = 60.0
CONCURRENT_PROCESSES = 4


def read_seconds(namespace: str) -> float:
    """Returns the time limit for a check's requests, which leaves it time to report what it has found."""
    return (NAMESPACE_SECONDS if namespace else CLUSTER_SECONDS) * 2 / 3


def run_checks(
    checks: Mapping[str, Check], list_namespaces: Callable[[], Collection[str]], clock: Clock
) -> list[Problem]:
    """Returns what the named checks find, and an "unknown" problem for each that did not finish."""
    found: list[Problem] = []

    def run(scopes: Sequence[tuple[str, str]], timeout: float, serial_seconds: float = 0.0) -> list[Problem]:
        """Runs (check, namespace) pairs at the same time, and returns the failures."""
        jobs = [(check, partial(checks[check], namespace)) for check, namespace in scopes]
        failures = []
        for scope, outcome in zip(
            scopes, isolation.run_jobs(jobs, timeout, serial_seconds=serial_seconds), strict=True
        ):
            found.extend(outcome.items)
            if outcome.error:
                failures.append(_not_checked(*scope, outcome.error, clock.now()))
        return failures

    incomplete = run([(check, "") for check in checks], CLUSTER_SECONDS, isolation.SERIAL_SECONDS)
    try:
        namespaces = list_namespaces() if incomplete else ()
    except CommandError:
        return found + incomplete
    pending = [(failure.check, namespace) for namespace in namespaces for failure in incomplete]
    deadline = clock.monotonic() + RETRY_SECONDS
    while pending and clock.monotonic() < deadline:
        batch, pending = pending[:CONCURRENT_PROCESSES], pending[CONCURRENT_PROCESSES:]
        found.extend(run(batch, NAMESPACE_SECONDS))
    return found + incomplete if pending else found


def _not_checked(check: str, namespace: str, error: Exception, now: float) -> Problem:
    problem = aggregation.new_problem(
        check, "unknown", check, f"not checked: {error}", "run `skiffctl why -A`", "", now, reason="NotChecked"
    )
    if not namespace:
        return problem
    return replace(problem, id=problem.id.replace("cluster/", f"namespace/{namespace}/"), namespace=namespace)
