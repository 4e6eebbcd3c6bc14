"""Whatever one namespace's objects do to a check, the problems of the others are listed."""

import os
import signal
from collections.abc import AsyncIterator, Callable

import pytest

from component_base.clock import SystemClock
from contracts.problems import Problem
from skiff.alerts import aggregation, namespace_checks

NAMESPACES = "abcdef"


def problem(namespace: str, name: object = "web") -> Problem:
    problem_id = f"namespace/{namespace}/pod/{name}"
    return Problem(id=problem_id, check="workloads", severity="warning", subject="", message="", namespace=namespace)


def run(fault: Callable[[], object]) -> set[tuple[str, str]]:
    async def check(only: str) -> AsyncIterator[Problem]:
        for namespace in only or NAMESPACES:
            if namespace == "a":
                fault()
            yield problem(namespace)

    found = namespace_checks.run_checks({"workloads": check}, lambda: NAMESPACES, SystemClock())
    return {(item.namespace, item.severity) for item in found}


@pytest.mark.slow
@pytest.mark.parametrize("fault", [lambda: 1 / 0, lambda: os._exit(1), signal.pause], ids=["error", "exit", "hang"])
def test_a_failure_stays_in_its_namespace(fault: Callable[[], object], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(namespace_checks, "CLUSTER_SECONDS", 0.2)
    monkeypatch.setattr(namespace_checks, "NAMESPACE_SECONDS", 3)
    assert run(fault) == {("a", "unknown"), *((namespace, "warning") for namespace in "bcdef")}


def test_namespaces_that_were_not_reached_do_not_look_healthy(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(namespace_checks, "RETRY_SECONDS", 0)
    assert run(lambda: 1 / 0) == {("", "unknown")}


def test_a_few_namespaces_cannot_fill_the_list() -> None:
    flood = [problem(namespace, number) for namespace in NAMESPACES for number in range(aggregation.MAX_PER_SOURCE)]
    assert problem("z") in aggregation.limit([*flood, problem("z")], {item.id for item in flood}, 0)
