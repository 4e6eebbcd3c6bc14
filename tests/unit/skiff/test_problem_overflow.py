"""One tenant's many problems change nothing for the others."""

from collections.abc import Iterable
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock, Mock

import msgspec
import pytest

from apimachinery import Obj
from apiserver import own_problems
from apiserver.interfaces import AccessDecision
from component_base.clock import SystemClock
from contracts.problems import KEY, PVC, ObjectReference, Problem, ProblemList
from diagnostics.why.collector import summarize
from skiff.alerts import aggregation, node_checks
from skiff.health.registry import NODE_SUBJECTS
from skiff.node.config.settings import Layout
from skiff.node.host.preflight import Finding


def full_claims(namespaces: Iterable[str]) -> list[Finding]:
    owners = (ObjectReference(PVC, f"data-{number}", namespace) for number, namespace in enumerate(namespaces))
    return [Finding("pool", False, "full", check=min(NODE_SUBJECTS), owner=owner) for owner in owners]


def listed(namespaces: Iterable[str]) -> list[Problem]:
    return aggregation.limit(aggregation.from_findings(full_claims(namespaces), "a", 0), (), 0)


CASES = [
    pytest.param(["noisy"] * 30, False, id="of another namespace"),
    pytest.param(["noisy", "shop"] * 30, True, id="of both"),
    pytest.param([f"noisy-{number}" for number in range(400)], True, id="of too many to name"),
]


@pytest.mark.parametrize(("namespaces", "is_told"), CASES)
def test_why_has_a_gap_only_where_problems_are_omitted(namespaces: list[str], is_told: bool) -> None:
    metadata = {"name": "data", "namespace": "shop", "uid": "1"}
    claim = {"apiVersion": "v1", "kind": PVC, "metadata": metadata, "spec": {}, "status": {"phase": "Bound"}}
    assert ("are not listed" in str(summarize(claim, 0, listed(namespaces)))) == is_told


@pytest.mark.parametrize(("namespaces", "is_told"), CASES)
async def test_a_tenant_hears_only_of_its_own_omitted_problems(
    namespaces: list[str], is_told: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def authorize(_: object, attributes: Any) -> tuple[AccessDecision, str]:
        return AccessDecision.ALLOW if attributes.namespace == "shop" else AccessDecision.DENY, ""

    monkeypatch.setattr(own_problems, "authorize_or_deny", authorize)
    content = msgspec.json.encode(ProblemList(perObject=True, problems=listed(namespaces)))
    stored: Obj = {"metadata": {"uid": "1"}, "data": {KEY: content}}
    exchange = Mock(user=Mock(groups=["system:authenticated"]), method="GET", respond_json=AsyncMock())
    await own_problems.OwnProblems(Mock(), lambda *_: stored).serve(exchange)
    body = exchange.respond_json.call_args.args[1]
    assert (b"TooManyProblems" in body) == is_told
    assert b"noisy" not in body


def test_a_nodes_report_has_room_for_each_namespace(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(node_checks, "_run_due", lambda *_: full_claims(["noisy"] * 150 + ["shop", ""]))
    monkeypatch.setattr("skiff.health.volume_usage.measure", lambda *_: {})
    monkeypatch.setattr("skiff.health.isolation.run_jobs", lambda *_, **__: [Mock(items=[])] * 2)
    report, _ = node_checks.run(Mock(node_name="a"), Layout.of(tmp_path), SystemClock(), with_cluster=False)
    assert len(report.problems) == aggregation.MAX_PROBLEMS
    assert {problem.namespace for problem in report.problems} == {"", "noisy", "shop"}
