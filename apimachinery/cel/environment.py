"""For callers: an `Environment` of variables compiles text to a `Program`, which evaluates with given values."""

from collections.abc import Mapping
from functools import lru_cache
from typing import Any

from apimachinery.cel.ast import MAX_DEPTH, CelNode
from apimachinery.cel.checker import type_check
from apimachinery.cel.errors import CelError, CostExceededError, OutOfBudgetError
from apimachinery.cel.lexer import compile_error
from apimachinery.cel.library import Functions, Library, Overload
from apimachinery.cel.parser import parse
from apimachinery.cel.plan import BUDGET, Frame, Planner
from apimachinery.cel.types import ObjectTypes, Type

#: The cost limit of one evaluation; about a tenth of a second in upstream.
PER_CALL_LIMIT = 1_000_000
#: The cost limit of all evaluations for one policy binding or one custom resource.
PER_REQUEST_BUDGET = 10_000_000
#: The cost limit of all match conditions of one webhook or policy.
MATCH_CONDITIONS_BUDGET = 2_500_000
_TOO_DEEP = f"expression recursion limit exceeded: {MAX_DEPTH}"


class Budget:
    """A CEL runtime cost budget that several expression evaluations share."""

    __slots__ = ("remaining",)

    def __init__(self, remaining: int = PER_REQUEST_BUDGET) -> None:
        self.remaining = remaining

    def charge(self, cost: int) -> None:
        """Deducts a cost. Raises OutOfBudgetError if the budget is exhausted; evaluate nothing more with it then."""
        self.remaining -= cost
        if self.remaining < 0:
            raise OutOfBudgetError


class Environment:
    """The variables, object types and functions available to CEL expressions.

    Can be shared. `binds` enables the `cel.bind` macro, which most environments lack.
    """

    def __init__(
        self,
        variables: Mapping[str, Type] | None = None,
        provider: ObjectTypes | None = None,
        libraries: tuple[Library, ...] = (),
        binds: bool = False,
    ) -> None:
        self._binds = binds
        self.variables = dict(variables or {})
        self.provider = provider or ObjectTypes()
        self._functions = _collect_overloads(libraries)

    def compile(self, text: str) -> "Program":
        """Compiles an expression. Raises CelCompileError for syntax, name and type errors."""
        tree = self.parse_and_check(text)
        try:
            return Program(text, tree)
        except RecursionError:
            raise compile_error(text, -1, _TOO_DEEP) from None

    def parse_and_check(self, text: str) -> CelNode:
        """Parses and type-checks an expression, and returns its typed syntax tree."""
        tree = parse(text, self._binds)
        try:
            type_check(text, tree, self.variables, self._functions, self.provider)
        except RecursionError:
            raise compile_error(text, -1, _TOO_DEEP) from None
        return tree


class Program:
    """A compiled expression. Evaluation leaves no state, so one program can serve any number of requests."""

    __slots__ = ("_run", "_slots", "_static", "text", "tree")

    def __init__(self, text: str, tree: CelNode) -> None:
        planner = Planner()
        self.text = text
        self.tree = tree
        self._run, self._static = planner.plan(tree)
        self._slots = planner.slots

    @property
    def type(self) -> Type:
        return self.tree.type

    def run(self, bindings: Mapping[str, Any], budget: Budget | None = None) -> Any:
        """Evaluates the CEL expression with the variables in `bindings`, and returns its result.

        Raises CelError, including `CostExceededError` and `OutOfBudgetError`. Failed evaluations are also charged to
        `budget`.
        """
        return self.evaluate(bindings, budget)[0]

    def evaluate(self, bindings: Mapping[str, Any], budget: Budget | None = None) -> tuple[Any, int]:
        """Evaluates the expression like `run`, and returns the result and its runtime cost."""
        frame: Frame = [PER_CALL_LIMIT - self._static, bindings, *[None] * (self._slots - 2)]
        try:
            value = self._run(frame)
            if frame[BUDGET] < 0:
                raise CostExceededError
        except RecursionError:
            raise CelError("expression recursion limit exceeded") from None
        except (TypeError, AttributeError, ValueError, OverflowError, MemoryError) as error:
            # The data do not have the declared type; checked expressions over valid data never get here.
            raise CelError("no such overload") from error
        finally:
            if budget is not None:
                budget.charge(min(PER_CALL_LIMIT - frame[BUDGET], PER_CALL_LIMIT))
        return value, PER_CALL_LIMIT - frame[BUDGET]


@lru_cache(maxsize=64)
def _collect_overloads(extra_libraries: tuple[Library, ...]) -> Functions:
    from apimachinery.cel.libraries import base_libraries

    functions: dict[str, list[Overload]] = {}
    for library in (*base_libraries.available_libraries(), *extra_libraries):
        for overload in library.overloads:
            functions.setdefault(overload.function, []).append(overload)
    return functions
