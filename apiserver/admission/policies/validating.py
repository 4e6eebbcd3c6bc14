"""Evaluates ValidatingAdmissionPolicies. A false expression triggers the binding's actions: Deny, Warn or Audit."""

import logging
from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import cached_property, partial
from typing import Any

import orjson

from apimachinery import Obj
from apimachinery.cel import types
from apimachinery.cel.environment import Budget
from apimachinery.cel.errors import CelError, OutOfBudgetError
from apimachinery.errors import StatusError
from apiserver.admission.chain import admission_denied
from apiserver.admission.policies.cel_variables import (
    AuthorizerCache,
    CelVariables,
    bindings_of,
    evaluate_with_authorizer,
)
from apiserver.admission.policies.store import CompiledPolicy, Invocation, PolicyStore
from apiserver.interfaces import AdmissionRequest, Authorizer
from kinds.admissionregistration.expressions.composition import CompositedCompiler
from kinds.admissionregistration.expressions.conditions import CompilationResult

log = logging.getLogger(__name__)

LONGEST_MESSAGE = 5 * 1024
LONGEST_ANNOTATION = 10 * 1024
FAILURES = "validation.policy.admission.k8s.io/validation_failure"
#: Keeps the audit annotation at about 10 KB.
MAX_AUDITED_FAILURES = 50
_CODES = {"Forbidden": 403, "Unauthorized": 401, "RequestEntityTooLarge": 413}


@dataclass(frozen=True, slots=True)
class PolicyDecision:
    """The result of one validation; an empty message means that the request passes."""

    message: str = ""
    reason: str = ""


@dataclass(slots=True)
class PolicyResult:
    """A policy's result for a request. `annotations` go to the audit log; `failures` could not be computed."""

    decisions: list[PolicyDecision] = field(default_factory=list)
    annotations: dict[str, str] = field(default_factory=dict)
    failures: list[str] = field(default_factory=list)


class ValidatingPolicy(CompiledPolicy):
    """A policy with its validations and annotations."""

    @cached_property
    def programs(self) -> "_Programs":
        return _Programs(self.spec)

    def judge(self, known: CelVariables) -> PolicyResult:
        """Evaluates the policy's match conditions, validations and audit annotations.

        May raise `DecisionNeededError`; the caller then fetches the authorization decision and calls again.
        """
        if self.conditions:
            match = self.conditions.evaluate(known, fail=self.fails)
            if match.error:
                return PolicyResult([PolicyDecision(match.error)])
            if not match.matches:
                return PolicyResult()
        programs, verdict = self.programs, PolicyResult()
        budget = Budget()
        bound = programs.expressions.bound(known.plus, budget)
        try:
            found = [_result(one, bound, budget) for one in programs.validations]
        except OutOfBudgetError as error:
            return PolicyResult([self._failed(str(error))])
        for index, result in enumerate(found):
            verdict.decisions.append(self._decision(index, result, bound, budget))
        self._annotate(known, verdict)
        return verdict

    def _failed(self, message: str) -> PolicyDecision:
        return PolicyDecision(message) if self.fails else PolicyDecision()

    def _decision(self, index: int, result: Any, bound: Mapping[str, Any], budget: Budget) -> PolicyDecision:
        if isinstance(result, CelError):
            return self._failed(str(result))
        if result is True:
            return PolicyDecision()
        raw: Obj = self.spec["validations"][index]
        message = ""
        expression = self.programs.messages[index]
        if expression is not None:
            try:
                message = str(expression.run(bound, budget)).strip()
            except OutOfBudgetError as error:
                return self._failed(f"failed messageExpression: {error}")
            except CelError as error:
                log.debug("messageExpression of policy %s: %s", self.name, error)
            if len(message.encode()) > LONGEST_MESSAGE or "\n" in message:
                message = ""
        message = message or (raw.get("message") or "").strip()
        reason = str(raw.get("reason") or "Invalid")
        return PolicyDecision(message or f"failed expression: {raw['expression'].strip()}", reason)

    def _annotate(self, known: CelVariables, verdict: PolicyResult) -> None:
        programs, budget = self.programs, Budget()
        if not programs.annotations:
            return
        bound = programs.expressions.bound(known.plus, budget)
        for raw, one in zip(self.spec["auditAnnotations"], programs.annotations, strict=True):
            try:
                value = _result(one, bound, budget)
            except OutOfBudgetError as error:
                verdict.decisions = [self._failed(str(error))]
                return
            if isinstance(value, CelError):
                if self.fails:
                    verdict.failures.append(str(value))
            elif isinstance(value, str) and value.strip():
                verdict.annotations[raw["key"]] = value.strip()[:LONGEST_ANNOTATION]


def _result(one: CompilationResult | None, bound: Mapping[str, Any], budget: Budget) -> Any:
    """The value, or the CelError that came instead. Raises OutOfBudgetError."""
    if one is None:
        return None
    try:
        return one.run(bound, budget)
    except OutOfBudgetError:
        raise
    except CelError as error:
        return error


class _Programs:
    def __init__(self, spec: Obj) -> None:
        self.expressions = CompositedCompiler(spec)
        validations, annotations = spec.get("validations") or (), spec.get("auditAnnotations") or ()
        compile_all = self.expressions.compile
        self.validations = compile_all([one["expression"] for one in validations], (types.BOOL,))
        messages = [one.get("messageExpression") or "" for one in validations]
        self.messages = compile_all(messages, (types.STRING,), authorizer=False)
        values = [one["valueExpression"] for one in annotations]
        self.annotations = compile_all(values, (types.STRING, types.NULL), authorizer=False)


async def validate(store: PolicyStore[ValidatingPolicy], authorizer: Authorizer, request: AdmissionRequest) -> None:
    """Evaluates all matching ValidatingAdmissionPolicies. Raises StatusError for the first denial."""
    denials: list[tuple[Invocation[ValidatingPolicy], PolicyDecision]] = []
    annotations: dict[str, list[str]] = {}
    audited: list[Obj] = []
    answers = AuthorizerCache(authorizer)
    async for invocation in store.invocations(request):
        if invocation.problem:
            if invocation.policy.fails:
                denials.append((invocation, PolicyDecision(invocation.problem)))
            continue
        known = await bindings_of(invocation, request, answers, store.objects)
        verdict = await evaluate_with_authorizer(partial(invocation.policy.judge, known), answers)
        denials += _act(invocation, verdict, request, audited)
        for key, value in verdict.annotations.items():
            values = annotations.setdefault(f"{invocation.policy.name}/{key}", [])
            if value not in values:
                values.append(value)
    request.annotations.update({key: ", ".join(values) for key, values in annotations.items()})
    if audited:
        request.annotations[FAILURES] = orjson.dumps(audited[:MAX_AUDITED_FAILURES]).decode()
    if denials:
        raise _denial(request, *denials[0])


def _act(
    invocation: Invocation[ValidatingPolicy], verdict: PolicyResult, request: AdmissionRequest, audited: list[Obj]
) -> list[tuple[Invocation[ValidatingPolicy], PolicyDecision]]:
    """Applies the binding's actions: adds warnings, appends to `audited`, and returns the denials."""
    binding = invocation.binding
    assert binding is not None
    denials = []
    for index, decision in enumerate(verdict.decisions):
        if not decision.message:
            continue
        if "Deny" in binding.actions:
            denials.append((invocation, decision))
        if "Audit" in binding.actions:
            audited.append(
                {
                    "message": decision.message,
                    "policy": invocation.policy.name,
                    "binding": binding.name,
                    "expressionIndex": index,
                    "validationActions": list(binding.actions),
                }
            )
        if "Warn" in binding.actions:
            what = f"ValidatingAdmissionPolicy '{invocation.policy.name}' with binding '{binding.name}'"
            request.warnings.append(f"Validation failed for {what}: {decision.message}")
    return denials + [(invocation, PolicyDecision(text)) for text in verdict.failures]


def _denial(
    request: AdmissionRequest, invocation: Invocation[ValidatingPolicy], decision: PolicyDecision
) -> StatusError:
    what = f"ValidatingAdmissionPolicy '{invocation.policy.name}'"
    if invocation.binding is not None:
        what += f" with binding '{invocation.binding.name}'"
    message = f"{what} denied request: {decision.message}"
    found = admission_denied(request, message)
    reason = decision.reason or "Invalid"
    details = {**(found.details or {}), "causes": [{"message": message}]}
    return StatusError(_CODES.get(reason, 422), reason, found.message, details)
