"""The variables of admission expressions, and match conditions.

Bindings are `object`, `oldObject` (plain dicts or None), `request` (see `REQUEST`), `namespaceObject`, `params`,
`authorizer` and `authorizer.requestResource` (see `libraries.authorizer`); using an absent one is an error.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import lru_cache
from typing import Any

from apimachinery.cel import types
from apimachinery.cel.environment import MATCH_CONDITIONS_BUDGET, Budget, Environment, Program
from apimachinery.cel.errors import CelCompileError, CelError, OutOfBudgetError
from apimachinery.cel.library import Library
from apimachinery.cel.types import FieldType, ObjectTypes, Type, fields
from apimachinery.fields import aggregate

REQUEST = types.struct("kubernetes.AdmissionRequest")
NAMESPACE = types.struct("kubernetes.Namespace")
VARIABLES = types.struct("kubernetes.variables")
_STRING_LIST = types.list_of(types.STRING)
_LABELS = types.map_of(types.STRING, types.STRING)


@lru_cache(maxsize=1)
def _struct_types() -> dict[str, Mapping[str, FieldType]]:
    kind = types.struct("kubernetes.GroupVersionKind")
    resource = types.struct("kubernetes.GroupVersionResource")
    user = types.struct("kubernetes.UserInfo")
    text = types.STRING
    metadata = types.struct("kubernetes.NamespaceMetadata")
    spec = types.struct("kubernetes.NamespaceSpec")
    status = types.struct("kubernetes.NamespaceStatus")
    condition = types.struct("kubernetes.NamespaceCondition")
    return {
        kind.name: fields(group=text, version=text, kind=text),
        resource.name: fields(group=text, version=text, resource=text),
        user.name: fields(username=text, uid=text, groups=_STRING_LIST, extra=types.map_of(text, _STRING_LIST)),
        REQUEST.name: fields(
            **dict.fromkeys(("subResource", "requestSubResource", "name", "namespace", "operation"), text),
            **dict.fromkeys(("kind", "requestKind"), kind),
            **dict.fromkeys(("resource", "requestResource"), resource),
            **{"userInfo": user, "dryRun": types.BOOL, "options": types.DYN},
        ),
        NAMESPACE.name: fields(metadata=metadata, spec=spec, status=status),
        metadata.name: fields(
            **dict.fromkeys(("name", "generateName", "namespace", "UID", "resourceVersion"), text),
            **dict.fromkeys(("labels", "annotations"), _LABELS),
            **dict.fromkeys(("creationTimestamp", "deletionTimestamp"), types.TIMESTAMP),
            **dict.fromkeys(("deletionGracePeriodSeconds", "generation"), types.INT),
            finalizers=_STRING_LIST,
        ),
        spec.name: fields(finalizers=_STRING_LIST),
        status.name: fields(conditions=types.list_of(condition), phase=text),
        condition.name: fields(status=text, type=text, lastTransitionTime=types.TIMESTAMP, message=text, reason=text),
    }


def build_environment(
    *,
    params: bool = False,
    authorizer: bool = True,
    variables: Mapping[str, Type] | None = None,
    objects: tuple[Type, ObjectTypes] | None = None,
    param_type: Type = types.DYN,
    libraries: tuple[Library, ...] = (),
) -> Environment:
    """Builds the CEL environment for admission expressions.

    `variables` maps a policy's variables to their result types. `objects` is the type of `object` and `oldObject` if
    their schema is known, with the provider of its fields.
    """
    from apimachinery.cel.libraries.authorizer import AUTHORIZER_TYPE, RESOURCE_TYPE

    object_type, object_provider = objects or (types.DYN, None)
    names: dict[str, Type] = {
        "object": object_type,
        "oldObject": object_type,
        "namespaceObject": NAMESPACE,
        "request": REQUEST,
    }
    if variables is not None:
        names["variables"] = VARIABLES
    if params:
        names["params"] = param_type
    if authorizer:
        names["authorizer"] = AUTHORIZER_TYPE
        names["authorizer.requestResource"] = RESOURCE_TYPE
    provider = object_provider if object_provider is not None else ObjectTypes()
    provider.structs = {**provider.structs, **_struct_types()}
    provider.structs[VARIABLES.name] = fields(**(variables or {}))
    return Environment(names, provider, libraries)


@dataclass(frozen=True, slots=True)
class CompilationResult:
    """A CEL expression with its compiled program, or its compile `error`."""

    text: str
    program: Program | None
    error: str = ""

    def run(self, bindings: Mapping[str, Any], budget: Budget) -> Any:
        """Evaluates the expression.

        Raises CelError with upstream's message, or `OutOfBudgetError`, after which nothing more should be evaluated.
        """
        if self.program is None:
            raise CelError(f"compilation error: {self.error}")
        try:
            return self.program.run(bindings, budget)
        except OutOfBudgetError:
            raise
        except CelError as error:
            raise CelError(f"expression '{self.text}' resulted in error: {error}") from error


def compile_expression(env: Environment, text: str, result_types: Sequence[Type] = ()) -> CompilationResult:
    """Compiles an expression and checks that its result type is in `result_types` (empty: any type)."""
    try:
        program = env.compile(text)
    except CelCompileError as error:
        return CompilationResult(text, None, f"compilation failed: {error}")
    if result_types and program.type not in result_types:
        expected = f"one of [{' '.join(map(str, result_types))}]" if len(result_types) > 1 else str(result_types[0])
        got = "null_type" if program.type.kind is types.CelKind.NULL else program.type  # as in upstream
        return CompilationResult(text, None, f"must evaluate to {expected} but got {got}")
    return CompilationResult(text, program)


@dataclass(frozen=True, slots=True)
class MatchResult:
    """The result of evaluating matchConditions. `error` is set if evaluation failed and the failure policy is Fail."""

    matches: bool
    error: str = ""


class MatchConditions:
    """The `matchConditions` of a webhook or a policy, compiled once.

    If one condition is false, there is no match, whatever the others return. After an error there is no match with the
    failure policy Ignore, and an error with Fail.
    """

    def __init__(self, conditions: Iterable[Mapping[str, Any]], *, params: bool = False) -> None:
        env = _condition_environment(params)
        self._conditions = [
            compile_expression(env, str(condition.get("expression") or ""), (types.BOOL,)) for condition in conditions
        ]

    def __bool__(self) -> bool:
        return bool(self._conditions)

    def evaluate(self, bindings: Mapping[str, Any], *, fail: bool) -> MatchResult:
        """Evaluates the conditions; `fail` is whether the failure policy is Fail. May raise DecisionNeededError."""
        budget = Budget(MATCH_CONDITIONS_BUDGET)
        errors: list[str] = []
        for condition in self._conditions:
            try:
                if condition.run(bindings, budget) is False:
                    return MatchResult(False)
            except OutOfBudgetError as error:
                return MatchResult(False, str(error) if fail else "")
            except CelError as error:
                errors.append(str(error))
        if not errors:
            return MatchResult(True)
        return MatchResult(False, aggregate(errors) if fail else "")


@lru_cache(maxsize=2)
def _condition_environment(params: bool) -> Environment:
    return build_environment(params=params)
