"""Converts a checked tree to Python closures.

A closure gets a frame: a list with the remaining budget, the variables, and a slot for each loop variable. Fixed costs
are added up while planning and charged at the beginning of each branch; costs that depend on values are charged where
they occur. The numbers are upstream's (see `estimate_cost`), since users write expressions for these limits.
"""

from collections.abc import Callable
from typing import Any

from apimachinery.cel import ast, values
from apimachinery.cel.errors import CelError, CostExceededError, no_such_overload
from apimachinery.cel.library import make_overload_resolver
from apimachinery.cel.types import TYPE_NAMES, CelKind
from apimachinery.cel.values import MISSING, NONE, Optional, TypedObject, UInt, equal, map_lookup, size_of

Frame = list[Any]
Evaluator = Callable[[Frame], Any]
#: The closure, and its fixed cost.
Planned = tuple[Evaluator, int]

BUDGET, BINDINGS, FIRST_SLOT = 0, 1, 2
LIST_COST, MAP_COST, STRUCT_COST = 10, 30, 40
_FIXED_SIZE = frozenset(
    {CelKind.BOOL, CelKind.INT, CelKind.UINT, CelKind.DOUBLE, CelKind.NULL, CelKind.TIMESTAMP, CelKind.DURATION}
)


def charge_cost(frame: Frame, cost: int) -> None:
    frame[BUDGET] -= cost
    if frame[BUDGET] < 0:
        raise CostExceededError


class Planner:
    """Compiles one type-checked CEL syntax tree to Python closures.

    `slots` is the length of the evaluation frame, the list that holds the cost budget and the variables.
    """

    def __init__(self) -> None:
        self.slots = FIRST_SLOT
        self._scopes: list[dict[str, int]] = []
        self._cache: dict[ast.CelNode, Planned] = {}

    def plan(self, node: ast.CelNode) -> Planned:
        # Macros share subtrees: without this cache, chained macros would plan the same ones again and again.
        planned = self._cache.get(node)
        if planned is None:
            # Plans children first, with a list instead of recursion, so that deep trees do not exhaust Python's stack.
            # Loops plan their own contents, since they have variables of their own.
            stack = [(node, False)]
            while stack:
                current, ready = stack.pop()
                if ready:
                    self._cache[current] = self._plan(current)
                elif current not in self._cache:
                    stack.append((current, True))
                    children = (
                        [current.iter_range, current.init]
                        if isinstance(current, ast.Comprehension)
                        else ast.child_nodes(current)
                    )
                    stack += [(child, False) for child in children if child not in self._cache]
            planned = self._cache[node]
        return planned

    def _plan(self, node: ast.CelNode) -> Planned:
        if isinstance(node, ast.Literal):
            value = node.value
            return (lambda frame: value), 0
        if isinstance(node, ast.Ident):
            if node.constant is not None:
                constant = node.constant
                return (lambda frame: constant), 1
            slot = next((scope[node.name] for scope in reversed(self._scopes) if node.name in scope), 0)
            return ((lambda frame: frame[slot]) if slot else _variable(node.name.removeprefix("."))), 1
        if isinstance(node, ast.Select):
            return self._plan_select(node)
        if isinstance(node, ast.Call):
            return self._plan_call(node)
        if isinstance(node, ast.ListNode):
            return self._plan_list(node)
        if isinstance(node, ast.MapNode):
            return self._plan_map(node)
        if isinstance(node, ast.StructNode):
            return self._plan_struct(node)
        assert isinstance(node, ast.Comprehension)
        return self._plan_comprehension(node)

    def _plan_select(self, node: ast.Select) -> Planned:
        if not node.key:
            named = TYPE_NAMES.get(ast.qualified_name(node))
            if named is None:
                return _variable(ast.qualified_name(node)), 1
            constant = named.params[0]
            return (lambda frame: constant), 1
        keys = [node.key]
        operand = node.operand
        if node.test or node.optional:
            run, cost = self.plan(operand)
            if node.test:
                return _presence_test(run, node.key), cost
            key = node.key
            return (lambda frame: values.optional_member(run(frame), key)), cost + 1
        while isinstance(operand, ast.Select) and operand.key and not operand.test and not operand.optional:
            keys.append(operand.key)
            operand = operand.operand
        run, cost = self.plan(operand)
        return _getter(run, tuple(reversed(keys))), cost + len(keys)

    def _plan_call(self, node: ast.Call) -> Planned:
        function = node.function
        args = node.args
        if node.target is not None and function in {"or", "orValue"}:
            return self._plan_or_else(node.target, args[0], keep_optional=function == "or")
        if function == "_&&_":
            return self._plan_logical(node, stop=False)
        if function == "_||_":
            return self._plan_logical(node, stop=True)
        if function == "_?_:_":
            return self._plan_conditional(args)
        if function in {"_==_", "_!=_"}:
            return self._plan_equality(args, expected=function == "_==_")
        if function == "@in":
            return self._plan_membership(args)
        if function in {"_[_]", "_[?_]"}:
            (container, cost), (key, key_cost) = self.plan(args[0]), self.plan(args[1])
            get = values.get_member if function == "_[_]" else values.optional_member
            return (lambda frame: get(container(frame), key(frame))), cost + key_cost + 1
        if function == "!_":
            run, cost = self.plan(args[0])
            return _negation(run), cost + 1
        return self._plan_function(node)

    def _plan_function(self, node: ast.Call) -> Planned:
        operands = node.args if node.target is None else [node.target, *node.args]
        planned = [self.plan(operand) for operand in operands]
        runs = [run for run, _ in planned]
        total = sum(cost for _, cost in planned)
        costs = {overload.cost for overload in node.overloads}
        only = node.overloads[0] if len(node.overloads) == 1 else None
        if only is not None and all(operand.type.kind not in {CelKind.DYN, CelKind.PARAM} for operand in operands):
            if isinstance(only.cost, int):
                return _direct_call(only.run, runs), total + only.cost
            return _metered_call(lambda *args: (only.run, only.cost), runs), total
        resolve = make_overload_resolver(node.function, node.overloads)
        if costs == {1}:
            return _dispatched_call(resolve, runs), total + 1
        return _metered_call(resolve, runs), total

    def _plan_logical(self, node: ast.Call, *, stop: bool) -> Planned:
        """`stop` decides: False for &&, True for ||. An error on one side is ignored if the other side decides."""
        (left, cost), (right, right_cost) = self.plan(node.args[0]), self.plan(node.args[1])

        def run(frame: Frame) -> Any:
            left_error: CelError | None = None
            try:
                left_value = left(frame)
                if left_value is stop:
                    return stop
                if type(left_value) is not bool:
                    left_error = no_such_overload()
            except CostExceededError:
                raise
            except CelError as error:
                left_error = error
            frame[0] -= right_cost
            if frame[0] < 0:
                raise CostExceededError
            try:
                right_value = right(frame)
            except CostExceededError:
                raise
            except CelError:
                if left_error is not None:
                    raise left_error from None
                raise
            if right_value is stop:
                return stop
            if left_error is not None:
                raise left_error
            if type(right_value) is not bool:
                raise no_such_overload()
            return not stop

        return run, cost

    def _plan_conditional(self, args: list[ast.CelNode]) -> Planned:
        (test, cost), (then, then_cost), (other, else_cost) = map(self.plan, args)

        def run(frame: Frame) -> Any:
            condition = test(frame)
            if condition is True:
                charge_cost(frame, then_cost)
                return then(frame)
            if condition is not False:
                raise no_such_overload()
            charge_cost(frame, else_cost)
            return other(frame)

        return run, cost

    def _plan_or_else(self, target: ast.CelNode, otherwise: ast.CelNode, *, keep_optional: bool) -> Planned:
        (run, cost), (other, right_cost) = self.plan(target), self.plan(otherwise)

        def choose(frame: Frame) -> Any:
            optional = run(frame)
            if not isinstance(optional, Optional):
                raise no_such_overload()
            if optional.present:
                return optional if keep_optional else optional.value
            charge_cost(frame, right_cost)
            return other(frame)

        return choose, cost

    def _plan_equality(self, args: list[ast.CelNode], *, expected: bool) -> Planned:
        (left, cost), (right, right_cost) = map(self.plan, args)
        if any(arg.type.kind in _FIXED_SIZE for arg in args):
            return (lambda frame: equal(left(frame), right(frame)) is expected), cost + right_cost + 1

        def run(frame: Frame) -> bool:
            left_value = left(frame)
            right_value = right(frame)
            charge_cost(frame, (min(size_of(left_value), size_of(right_value)) + 9) // 10)
            return equal(left_value, right_value) is expected

        return run, cost + right_cost

    def _plan_membership(self, args: list[ast.CelNode]) -> Planned:
        (element, cost), (container, right_cost) = map(self.plan, args)
        members = _constant_strings(args[1])
        if members is not None:
            size = len(members)
            return (lambda frame: type(value := element(frame)) is str and value in members), cost + right_cost + size

        def run(frame: Frame) -> bool:
            value = element(frame)
            collection = container(frame)
            charge_cost(frame, len(collection) if isinstance(collection, list) else 1)
            return values.contains(value, collection)

        return run, cost + right_cost

    def _plan_list(self, node: ast.ListNode) -> Planned:
        planned = [self.plan(element) for element in node.elements]
        runs = [run for run, _ in planned]
        optional = node.optional
        total = sum(cost for _, cost in planned) + LIST_COST
        if not optional:
            return (lambda frame: [run(frame) for run in runs]), total

        def build(frame: Frame) -> list[Any]:
            result: list[Any] = []
            for index, run in enumerate(runs):
                value = run(frame)
                if index in optional:
                    if not isinstance(value, Optional):
                        text = values.format_value(value)
                        raise CelError(f"cannot initialize optional list element from non-optional value {text}")
                    if not value.present:
                        continue
                    value = value.value
                result.append(value)
            return result

        return build, total

    def _plan_map(self, node: ast.MapNode) -> Planned:
        parts = [(*self.plan(entry.key), *self.plan(entry.value), entry.optional) for entry in node.entries]
        runs = [(key, value, optional) for key, _, value, _, optional in parts]
        total = sum(cost + value_cost for _, cost, _, value_cost, _ in parts) + MAP_COST

        def build(frame: Frame) -> dict[Any, Any]:
            result: dict[Any, Any] = {}
            for key_of, value_of, optional in runs:
                key = key_of(frame)
                value = value_of(frame)
                if type(key) not in _MAP_KEY_TYPES:
                    raise CelError(f"unsupported key type: {type(key).__name__}")
                value = _entry_value(key, value, optional=optional)
                if value is not MISSING:
                    if map_lookup(result, key) is not MISSING:
                        raise CelError(f"Failed with repeated key: {values.format_value(key)}")
                    result[key] = value
            return result

        return build, total

    def _plan_struct(self, node: ast.StructNode) -> Planned:
        name = node.type.name
        parts = [(entry.key, *self.plan(entry.value), entry.optional) for entry in node.entries]
        runs = [(str(getattr(key, "value", "")), run, optional) for key, run, _, optional in parts]

        def build(frame: Frame) -> TypedObject:
            fields = {key: _entry_value(key, run(frame), optional=optional) for key, run, optional in runs}
            return TypedObject(name, {key: value for key, value in fields.items() if value is not MISSING})

        return build, sum(cost for _, _, cost, _ in parts) + STRUCT_COST

    def _new_slot(self) -> int:
        self.slots += 1
        return self.slots - 1

    def _plan_comprehension(self, node: ast.Comprehension) -> Planned:
        from apimachinery.cel import comprehensions

        iter_range, cost = self.plan(node.iter_range)
        init, init_cost = self.plan(node.init)
        first = self._new_slot()
        accu = self._new_slot()
        second = self._new_slot() if node.iter_var2 else 0
        inner = {node.iter_var: first, **({node.iter_var2: second} if node.iter_var2 else {})}
        self._scopes += [{node.accu: accu}, inner]
        slots = comprehensions.LoopSlots(first, second, accu)
        loop = comprehensions.plan_comprehension(self, node, slots, iter_range, init)
        self._scopes.pop()
        result, result_cost = self.plan(node.result)
        self._scopes.pop()

        def run(frame: Frame) -> Any:
            loop(frame)
            return result(frame)

        return run, cost + init_cost + result_cost


_MAP_KEY_TYPES = frozenset({str, int, bool, UInt})


def _variable(name: str) -> Evaluator:
    def run(frame: Frame) -> Any:
        try:
            return frame[1][name]
        except KeyError:
            raise CelError(f"no such attribute(s): {name}") from None

    return run


def _getter(operand: Evaluator, keys: tuple[str, ...]) -> Evaluator:
    """Fast path for values that are dicts at every step; everything else takes the slow path."""

    def run(frame: Frame) -> Any:
        value = operand(frame)
        for key in keys:
            if type(value) is dict:
                try:
                    value = value[key]
                except KeyError:
                    raise CelError(f"no such key: {key}") from None
            else:
                value = values.get_member(value, key)
        return value

    return run


def _presence_test(operand: Evaluator, key: str) -> Evaluator:
    def run(frame: Frame) -> bool:
        container = operand(frame)
        return key in container if type(container) is dict else values.has_member(container, key)

    return run


def _negation(operand: Evaluator) -> Evaluator:
    def run(frame: Frame) -> bool:
        value = operand(frame)
        if type(value) is not bool:
            raise no_such_overload()
        return not value

    return run


def _direct_call(function: Callable[..., Any], runs: list[Evaluator]) -> Evaluator:
    if len(runs) == 1:
        first = runs[0]
        return lambda frame: function(first(frame))
    if len(runs) == 2:
        first, second = runs
        return lambda frame: function(first(frame), second(frame))
    return lambda frame: function(*[run(frame) for run in runs])


def _dispatched_call(resolve: Callable[..., Any], runs: list[Evaluator]) -> Evaluator:
    def run(frame: Frame) -> Any:
        args = [each(frame) for each in runs]
        return resolve(*args)[0](*args)

    return run


def _metered_call(resolve: Callable[..., Any], runs: list[Evaluator]) -> Evaluator:
    def run(frame: Frame) -> Any:
        args = tuple([each(frame) for each in runs])
        function, cost = resolve(*args)
        result = function(*args)
        charge_cost(frame, cost if isinstance(cost, int) else cost(args, result))
        return result

    return run


def _entry_value(key: Any, value: Any, *, optional: bool) -> Any:
    """The value of an entry; MISSING for an optional entry without a value."""
    if not optional:
        return value
    if not isinstance(value, Optional):
        text = (
            f"cannot initialize optional entry '{values.format_value(key)}' from "
            f"non-optional value {values.format_value(value)}"
        )
        raise CelError(text)
    return value.value if value is not NONE and value.present else MISSING


def _constant_strings(node: ast.CelNode) -> frozenset[str] | None:
    """The elements of a list that contains only string constants."""
    if not isinstance(node, ast.ListNode) or node.optional or not node.elements:
        return None
    values = [element.value for element in node.elements if isinstance(element, ast.Literal)]
    if len(values) < len(node.elements) or not all(type(value) is str for value in values):
        return None
    return frozenset(values)
