"""Match conditions: one that is false decides; the failure policy decides about errors."""

from __future__ import annotations

from typing import Any

import pytest

from apimachinery.cel.libraries.authorizer import (
    AuthorizationCheck,
    Authorizer,
    AuthorizerDecision,
    DecisionNeededError,
)
from kinds.admissionregistration.expressions.conditions import MatchConditions, MatchResult

OBJECT = {"metadata": {"name": "web", "labels": {"app": "web"}}}


def conditions(*texts: str) -> MatchConditions:
    return MatchConditions([{"name": f"c{index}", "expression": text} for index, text in enumerate(texts)])


def evaluate(*texts: str, fail: bool = True, **more: Any) -> MatchResult:
    known = {"object": OBJECT, "oldObject": None, "request": {"operation": "CREATE", "userInfo": {}}, **more}
    return conditions(*texts).evaluate(known, fail=fail)


def test_all_true_is_a_match() -> None:
    assert evaluate("object.metadata.name == 'web'", "request.operation == 'CREATE'") == MatchResult(True)


def test_no_conditions_match() -> None:
    assert not conditions()
    assert evaluate() == MatchResult(True)


def test_false_condition_overrides_errors() -> None:
    assert evaluate("object.spec.x == 1", "false") == MatchResult(False)


def test_errors_follow_the_failure_policy() -> None:
    text = "object.spec.x == 1"
    assert evaluate(text, "true") == MatchResult(False, f"expression '{text}' resulted in error: no such key: spec")
    assert evaluate(text, "true", fail=False) == MatchResult(False)
    both = evaluate(text, "object.y")
    assert both.error.startswith(f"[expression '{text}' resulted in error: no such key: spec, compilation error: ")


def test_non_boolean_result_is_rejected() -> None:
    assert evaluate("'a'").error == "compilation error: must evaluate to bool but got string"


@pytest.mark.slow
def test_too_costly_conditions() -> None:
    many = {"items": list(range(300))}
    cost = "object.items.all(x, object.items.all(y, object.items.all(z, true)))"
    assert "actual cost limit exceeded" in evaluate(cost, object=many).error
    cheap = "object.items.all(x, object.items.all(y, true))"
    enough = evaluate(*[cheap] * 12, object=many)
    assert enough.error.startswith("validation failed due to running out of cost budget")


def test_authorizer_is_called() -> None:
    requested: list[AuthorizationCheck] = []

    def ask(question: AuthorizationCheck) -> AuthorizerDecision:
        requested.append(question)
        return AuthorizerDecision(question.name == "web", "because")

    authorizer = Authorizer("jane", ask, lambda namespace, name: f"account {namespace}/{name}")
    text = "authorizer.group('apps').resource('deployments').namespace('n').name(object.metadata.name).check('get')"
    assert evaluate(f"{text}.allowed()", authorizer=authorizer) == MatchResult(True)
    assert requested == [AuthorizationCheck("jane", "get", "", "apps", "deployments", "", "n", "web")]
    assert evaluate(f"{text}.reason() == 'because'", authorizer=authorizer).matches
    account = "authorizer.serviceAccount('n', 'robot').path('/healthz').check('get')"
    assert evaluate(f"!{account}.allowed() && !{account}.errored()", authorizer=authorizer).matches
    assert requested[-1] == AuthorizationCheck("account n/robot", "get", "/healthz")
    assert (
        "Invalid service account name"
        in evaluate("authorizer.serviceAccount('n', '').path('/x').check('get').allowed()", authorizer=authorizer).error
    )
    resource = authorizer.resource("", "pods", "", "n", "p")
    known: dict[str, Any] = {"authorizer.requestResource": resource}
    assert not evaluate("authorizer.requestResource.check('create').allowed()", **known).matches


def test_pending_authorization_stops_evaluation() -> None:
    def ask(question: AuthorizationCheck) -> AuthorizerDecision:
        raise DecisionNeededError(question)

    authorizer = Authorizer("jane", ask, lambda namespace, name: name)
    with pytest.raises(DecisionNeededError):
        evaluate("authorizer.path('/x').check('get').allowed() || true", authorizer=authorizer)
