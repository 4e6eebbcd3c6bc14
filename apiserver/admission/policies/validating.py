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
    build_policy_variables,
    evaluate_with_authorizer,
)
from apiserver.admission.policies.store import CompiledPolicy, PolicyInvocation, PolicyStore
from apiserver.interfaces import AdmissionRequest, Authorizer
from kinds.admissionregistration.expressions.composition import CompositedCompiler
from kinds.admissionregistration.expressions.conditions import CompilationResult

log = logging.getLogger(__name__)

MAX_MESSAGE_BYTES = 5 * 1024
MAX_ANNOTATION_LENGTH = 10 * 1024
VALIDATION_FAILURE_ANNOTATION = "validation.policy.admission.k8s.io/validation_failure"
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
    """The result of evaluating a ValidatingAdmissionPolicy for one request.

    `annotations` go to the audit log; `failures` reports the annotations that could not be computed.
    """

    decisions: list[PolicyDecision] = field(default_factory=list)
    annotations: dict[str, str] = field(default_factory=dict)
    failures: list[str] = field(default_factory=list)


class ValidatingPolicy(CompiledPolicy):
    """A ValidatingAdmissionPolicy with its compiled CEL validations and audit annotations."""

    @cached_property
    def programs(self) -> "_Programs":
        return _Programs(self.spec)

    def evaluate(self, variables: CelVariables) -> PolicyResult:
        """Evaluates the policy's match conditions, validations and audit annotations.

        May raise `DecisionNeededError`; the caller then fetches the authorization decision and calls again.
        """
        if self.conditions:
            match = self.conditions.evaluate(variables, fail=self.fail_closed)
            if match.error:
                return PolicyResult([PolicyDecision(match.error)])
            if not match.matches:
                return PolicyResult()
        programs = self.programs
        policy_result = PolicyResult()
        budget = Budget()
        activation = programs.expressions.bind_variables(variables.with_variables, budget)
        try:
            results = [_run_program(program, activation, budget) for program in programs.validations]
        except OutOfBudgetError as error:
            return PolicyResult([self._error_decision(str(error))])
        for index, result in enumerate(results):
            policy_result.decisions.append(self._decision(index, result, activation, budget))
        self._add_audit_annotations(variables, policy_result)
        return policy_result

    def _error_decision(self, message: str) -> PolicyDecision:
        return PolicyDecision(message) if self.fail_closed else PolicyDecision()

    def _decision(self, index: int, result: Any, activation: Mapping[str, Any], budget: Budget) -> PolicyDecision:
        if isinstance(result, CelError):
            return self._error_decision(str(result))
        if result is True:
            return PolicyDecision()
        validation: Obj = self.spec["validations"][index]
        message = ""
        expression = self.programs.messages[index]
        if expression is not None:
            try:
                message = str(expression.run(activation, budget)).strip()
            except OutOfBudgetError as error:
                return self._error_decision(f"failed messageExpression: {error}")
            except CelError as error:
                log.debug("messageExpression of policy %s: %s", self.name, error)
            if len(message.encode()) > MAX_MESSAGE_BYTES or "\n" in message:
                message = ""
        message = message or (validation.get("message") or "").strip()
        reason = str(validation.get("reason") or "Invalid")
        return PolicyDecision(message or f"failed expression: {validation['expression'].strip()}", reason)

    def _add_audit_annotations(self, variables: CelVariables, policy_result: PolicyResult) -> None:
        programs = self.programs
        budget = Budget()
        if not programs.annotations:
            return
        activation = programs.expressions.bind_variables(variables.with_variables, budget)
        for annotation, program in zip(self.spec["auditAnnotations"], programs.annotations, strict=True):
            try:
                value = _run_program(program, activation, budget)
            except OutOfBudgetError as error:
                policy_result.decisions = [self._error_decision(str(error))]
                return
            if isinstance(value, CelError):
                if self.fail_closed:
                    policy_result.failures.append(str(value))
            elif isinstance(value, str) and value.strip():
                policy_result.annotations[annotation["key"]] = value.strip()[:MAX_ANNOTATION_LENGTH]


def _run_program(program: CompilationResult | None, activation: Mapping[str, Any], budget: Budget) -> Any:
    """The value, or the CelError that came instead. Raises OutOfBudgetError."""
    if program is None:
        return None
    try:
        return program.run(activation, budget)
    except OutOfBudgetError:
        raise
    except CelError as error:
        return error


class _Programs:
    def __init__(self, spec: Obj) -> None:
        self.expressions = CompositedCompiler(spec)
        validations = spec.get("validations") or ()
        annotations = spec.get("auditAnnotations") or ()
        compile_all = self.expressions.compile
        self.validations = compile_all([entry["expression"] for entry in validations], (types.BOOL,))
        messages = [entry.get("messageExpression") or "" for entry in validations]
        self.messages = compile_all(messages, (types.STRING,), authorizer=False)
        values = [entry["valueExpression"] for entry in annotations]
        self.annotations = compile_all(values, (types.STRING, types.NULL), authorizer=False)


async def validate(store: PolicyStore[ValidatingPolicy], authorizer: Authorizer, request: AdmissionRequest) -> None:
    """Evaluates all matching ValidatingAdmissionPolicies. Raises StatusError for the first denial."""
    denials: list[tuple[PolicyInvocation[ValidatingPolicy], PolicyDecision]] = []
    annotations: dict[str, list[str]] = {}
    audited: list[Obj] = []
    authorizer_cache = AuthorizerCache(authorizer)
    async for invocation in store.invocations(request):
        if invocation.config_error:
            if invocation.policy.fail_closed:
                denials.append((invocation, PolicyDecision(invocation.config_error)))
            continue
        variables = await build_policy_variables(invocation, request, authorizer_cache, store.objects)
        policy_result = await evaluate_with_authorizer(partial(invocation.policy.evaluate, variables), authorizer_cache)
        denials += _apply_validation_actions(invocation, policy_result, request, audited)
        for key, value in policy_result.annotations.items():
            values = annotations.setdefault(f"{invocation.policy.name}/{key}", [])
            if value not in values:
                values.append(value)
    request.annotations.update({key: ", ".join(values) for key, values in annotations.items()})
    if audited:
        request.annotations[VALIDATION_FAILURE_ANNOTATION] = orjson.dumps(audited[:MAX_AUDITED_FAILURES]).decode()
    if denials:
        raise _denial(request, *denials[0])


def _apply_validation_actions(
    invocation: PolicyInvocation[ValidatingPolicy],
    policy_result: PolicyResult,
    request: AdmissionRequest,
    audited: list[Obj],
) -> list[tuple[PolicyInvocation[ValidatingPolicy], PolicyDecision]]:
    """Applies the binding's actions: adds warnings, appends to `audited`, and returns the denials."""
    binding = invocation.binding
    assert binding is not None
    denials = []
    for index, decision in enumerate(policy_result.decisions):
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
            subject = f"ValidatingAdmissionPolicy '{invocation.policy.name}' with binding '{binding.name}'"
            request.warnings.append(f"Validation failed for {subject}: {decision.message}")
    return denials + [(invocation, PolicyDecision(text)) for text in policy_result.failures]


def _denial(
    request: AdmissionRequest, invocation: PolicyInvocation[ValidatingPolicy], decision: PolicyDecision
) -> StatusError:
    subject = f"ValidatingAdmissionPolicy '{invocation.policy.name}'"
    if invocation.binding is not None:
        subject += f" with binding '{invocation.binding.name}'"
    message = f"{subject} denied request: {decision.message}"
    error = admission_denied(request, message)
    reason = decision.reason or "Invalid"
    details = {**(error.details or {}), "causes": [{"message": message}]}
    return StatusError(_CODES.get(reason, 422), reason, error.message, details)
