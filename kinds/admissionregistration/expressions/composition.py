"""Compiles the expressions of a policy: its variables first, so that later expressions know their types.

`PolicyExpressions` checks them when the policy is written: names, types, and result types.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any

from apimachinery import Obj
from apimachinery.cel import types
from apimachinery.cel.environment import Budget, Environment
from apimachinery.cel.errors import CelError, CostExceededError
from apimachinery.cel.types import Type
from apimachinery.fields import Errors, Path, invalid, required
from component_base.string_cache import cached_if_short
from kinds.admissionregistration.expressions.conditions import CompilationResult, build_environment, compile_expression
from kinds.admissionregistration.expressions.mutation import JSON_PATCH, OBJECT, PATCHES, PatchTypes


class LazyVariables(Mapping[str, Any]):
    """The variables of one evaluation; each is computed at its first use, and then cached."""

    def __init__(self, programs: Mapping[str, CompilationResult], budget: Budget) -> None:
        self.bindings: Mapping[str, Any] = {}
        self._programs = programs
        self._budget = budget
        self._cache: dict[str, Any] = {}

    def __getitem__(self, name: str) -> Any:
        if name not in self._cache:
            self._cache[name] = self._evaluate(name)
        if isinstance(value := self._cache[name], CelError):
            raise value
        return value

    def _evaluate(self, name: str) -> Any:
        """Returns the variable's value, or the CelError if it fails. Raises CostExceededError."""
        compilation = self._programs[name]
        if compilation.program is None:
            return CelError(f'composited variable "{name}" fails to compile: {compilation.error}')
        try:
            return compilation.program.run(self.bindings, self._budget)
        except CostExceededError:
            raise
        except CelError as error:
            return CelError(f'composited variable "{name}" fails to evaluate: {error}')

    def __iter__(self) -> Iterator[str]:
        return iter(self._programs)

    def __len__(self) -> int:
        return len(self._programs)


class CompositedCompiler:
    """Compiles the expressions of one policy.

    With `patches`, they may construct objects and JSON patches for mutations. `variables` is declared only if
    `composes` is set.
    """

    def __init__(self, spec: Obj, *, composes: bool = True) -> None:
        self._params = spec.get("paramKind") is not None
        self._types: dict[str, Type] = {}
        self.variables: dict[str, CompilationResult] = {}
        self._composes = composes
        for variable in spec.get("variables") or ():
            self.add_variable(variable["name"], variable["expression"])

    def add_variable(self, name: str, text: str) -> CompilationResult:
        """Adds a variable, which can use the ones before it."""
        result = self.variables[name] = compile_expression(self._environment(authorizer=True), text)
        self._types[name] = result.program.type if result.program is not None else types.DYN
        return result

    def _environment(self, *, authorizer: bool, patches: bool = False) -> Environment:
        variable_types = self._types if self._composes else None
        objects, libraries = ((types.DYN, PatchTypes()), (PATCHES,)) if patches else (None, ())
        return build_environment(
            params=self._params, authorizer=authorizer, variables=variable_types, objects=objects, libraries=libraries
        )

    def compile(
        self,
        expressions: Sequence[str],
        result_types: Sequence[Type],
        *,
        authorizer: bool = True,
        patches: bool = False,
    ) -> list[CompilationResult | None]:
        """Compiles each expression against the allowed result types; an empty expression gives None."""
        env = self._environment(authorizer=authorizer, patches=patches)
        return [compile_expression(env, text, result_types) if text else None for text in expressions]

    def bind_variables(self, extend_bindings: Callable[..., Mapping[str, Any]], budget: Budget) -> Mapping[str, Any]:
        """Returns the request's bindings with the policy's `variables`, added through `extend_bindings`."""
        variables = LazyVariables(self.variables, budget)
        variables.bindings = extend_bindings(variables=variables)
        return variables.bindings


PATCH_TYPES = ("ApplyConfiguration", "JSONPatch")
#: purpose of an expression -> allowed result types, whether it may use the authorizer, whether whitespace is trimmed
#: before compiling
KINDS: dict[str, tuple[Sequence[Type], bool, bool]] = {
    "validation": ((types.BOOL,), True, False),
    "message": ((types.STRING,), False, False),
    "annotation": ((types.STRING, types.NULL), True, True),
    "ApplyConfiguration": ((OBJECT,), True, True),
    "JSONPatch": ((types.list_of(JSON_PATCH),), True, True),
}


@cached_if_short(1024, max_length=4096)
def match_condition_error(text: str, *, params: bool) -> str:
    """Returns the compile error of a match condition, or "" if it is valid."""
    return compile_expression(build_environment(params=params), text, (types.BOOL,)).error


class PolicyExpressions:
    """Validates the CEL expressions of one policy; each can use the variables defined before it."""

    def __init__(self, spec: Obj) -> None:
        composes = bool(spec.get("variables") or spec.get("mutations"))
        self._expressions = CompositedCompiler({"paramKind": spec.get("paramKind")}, composes=composes)

    def validate_variable(self, name: str, text: str, path: Path, missing: str) -> Errors:
        if not text.strip():
            return [required(path, missing)]
        error = self._expressions.add_variable(name, text).error
        return [invalid(path, text, error)] if error else []

    def check(self, kind: str, text: str, path: Path, missing: str = "") -> Errors:
        """Validates one expression. `kind` is a key of `KINDS`; `missing` is the message if it is empty."""
        if not text.strip():
            return [required(path, missing)]
        result_types, authorizer, trimmed = KINDS[kind]
        source = text.strip() if trimmed else text
        patches = kind in PATCH_TYPES
        (result,) = self._expressions.compile([source], result_types, authorizer=authorizer, patches=patches)
        return [invalid(path, text, result.error)] if result is not None and result.error else []
