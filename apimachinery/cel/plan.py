"""Converts a checked tree to Python closures.

A closure gets a frame: a list with the remaining budget, the variables, and a slot for each loop variable. Fixed costs
are added up while planning and charged at the beginning of each branch; costs that depend on values are charged where
they occur. The numbers are upstream's (see `estimate_cost`), since users write expressions for these limits.
"""

from collections.abc import Callable
from typing import Any

from apimachinery.cel import ast, values
from apimachinery.cel.errors import CelError, CostExceededError, no_such_overload
from apimachinery.cel.library import dispatcher
from apimachinery.cel.types import TYPE_NAMES, CelKind
from apimachinery.cel.values import MISSING, NONE, Optional, TypedObject, UInt, equal, find, size_of

Frame = list[Any]
Run = Callable[[Frame], Any]
#: The closure, and its fixed cost.
Planned = tuple[Run, int]

BUDGET, BINDINGS, FIRST_SLOT = 0, 1, 2
LIST_COST, MAP_COST, STRUCT_COST = 10, 30, 40
_FIXED_SIZE = frozenset(
    {CelKind.BOOL, CelKind.INT, CelKind.UINT, CelKind.DOUBLE, CelKind.NULL, CelKind.TIMESTAMP, CelKind.DURATION}
)


def spend(frame: Frame, cost: int) -> None:
    frame[BUDGET] -= cost
    if frame[BUDGET] < 0:
        raise CostExceededError


class Planner:
    """Plans one expression; `slots` is the size that its frames need."""

    def __init__(self) -> None:
        self.slots = FIRST_SLOT
        self._scopes: list[dict[str, int]] = []
        self._known: dict[ast.CelNode, Planned] = {}

    def plan(self, node: ast.CelNode) -> Planned:
        # Macros share subtrees: without this cache, chained macros would plan the same ones again and again.
        known = self._known.get(node)
        if known is None:
            # Plans children first, with a list instead of recursion, so that deep trees do not exhaust Python's stack.
            # Loops plan their own contents, since they have variables of their own.
            waiting = [(node, False)]
            while waiting:
                one, ready = waiting.pop()
                if ready:
                    self._known[one] = self._plan(one)
                elif one not in self._known:
                    waiting.append((one, True))
                    below = [one.over, one.init] if isinstance(one, ast.Comprehension) else ast.children(one)
                    waiting += [(child, False) for child in below if child not in self._known]
            known = self._known[node]
        return known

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
            return self._select(node)
        if isinstance(node, ast.Call):
            return self._call(node)
        if isinstance(node, ast.ListNode):
            return self._list(node)
        if isinstance(node, ast.MapNode):
            return self._map(node)
        if isinstance(node, ast.StructNode):
            return self._struct(node)
        assert isinstance(node, ast.Comprehension)
        return self._loop(node)

    def _select(self, node: ast.Select) -> Planned:
        if not node.key:
            named = TYPE_NAMES.get(ast.qualified(node))
            if named is None:
                return _variable(ast.qualified(node)), 1
            constant = named.params[0]
            return (lambda frame: constant), 1
        keys = [node.key]
        operand = node.operand
        if node.test or node.optional:
            run, cost = self.plan(operand)
            if node.test:
                return _tester(run, node.key), cost
            key = node.key
            return (lambda frame: values.optional_member(run(frame), key)), cost + 1
        while isinstance(operand, ast.Select) and operand.key and not operand.test and not operand.optional:
            keys.append(operand.key)
            operand = operand.operand
        run, cost = self.plan(operand)
        return _getter(run, tuple(reversed(keys))), cost + len(keys)

    def _call(self, node: ast.Call) -> Planned:
        function, args = node.function, node.args
        if node.target is not None and function in {"or", "orValue"}:
            return self._or_else(node.target, args[0], whole=function == "or")
        if function == "_&&_":
            return self._logic(node, stop=False)
        if function == "_||_":
            return self._logic(node, stop=True)
        if function == "_?_:_":
            return self._choose(args)
        if function in {"_==_", "_!=_"}:
            return self._equality(args, same=function == "_==_")
        if function == "@in":
            return self._membership(args)
        if function in {"_[_]", "_[?_]"}:
            (holder, cost), (key, more) = self.plan(args[0]), self.plan(args[1])
            get = values.member if function == "_[_]" else values.optional_member
            return (lambda frame: get(holder(frame), key(frame))), cost + more + 1
        if function == "!_":
            run, cost = self.plan(args[0])
            return _negation(run), cost + 1
        return self._function(node)

    def _function(self, node: ast.Call) -> Planned:
        operands = node.args if node.target is None else [node.target, *node.args]
        planned = [self.plan(operand) for operand in operands]
        runs = [run for run, _ in planned]
        total = sum(cost for _, cost in planned)
        costs = {overload.cost for overload in node.overloads}
        only = node.overloads[0] if len(node.overloads) == 1 else None
        if only is not None and all(operand.type.kind not in {CelKind.DYN, CelKind.PARAM} for operand in operands):
            if isinstance(only.cost, int):
                return _direct(only.run, runs), total + only.cost
            return _paid(lambda *args: (only.run, only.cost), runs), total
        resolve = dispatcher(node.function, node.overloads)
        if costs == {1}:
            return _dispatched(resolve, runs), total + 1
        return _paid(resolve, runs), total

    def _logic(self, node: ast.Call, *, stop: bool) -> Planned:
        """`stop` decides: False for &&, True for ||. An error on one side is ignored if the other side decides."""
        (left, cost), (right, more) = self.plan(node.args[0]), self.plan(node.args[1])

        def run(frame: Frame) -> Any:
            failed: CelError | None = None
            try:
                one = left(frame)
                if one is stop:
                    return stop
                if type(one) is not bool:
                    failed = no_such_overload()
            except CostExceededError:
                raise
            except CelError as error:
                failed = error
            frame[0] -= more
            if frame[0] < 0:
                raise CostExceededError
            try:
                other = right(frame)
            except CostExceededError:
                raise
            except CelError:
                if failed is not None:
                    raise failed from None
                raise
            if other is stop:
                return stop
            if failed is not None:
                raise failed
            if type(other) is not bool:
                raise no_such_overload()
            return not stop

        return run, cost

    def _choose(self, args: list[ast.CelNode]) -> Planned:
        (test, cost), (then, gain), (other, loss) = map(self.plan, args)

        def run(frame: Frame) -> Any:
            chosen = test(frame)
            if chosen is True:
                spend(frame, gain)
                return then(frame)
            if chosen is not False:
                raise no_such_overload()
            spend(frame, loss)
            return other(frame)

        return run, cost

    def _or_else(self, target: ast.CelNode, otherwise: ast.CelNode, *, whole: bool) -> Planned:
        (run, cost), (other, more) = self.plan(target), self.plan(otherwise)

        def choose(frame: Frame) -> Any:
            optional = run(frame)
            if not isinstance(optional, Optional):
                raise no_such_overload()
            if optional.present:
                return optional if whole else optional.value
            spend(frame, more)
            return other(frame)

        return choose, cost

    def _equality(self, args: list[ast.CelNode], *, same: bool) -> Planned:
        (left, cost), (right, more) = map(self.plan, args)
        if any(arg.type.kind in _FIXED_SIZE for arg in args):
            return (lambda frame: equal(left(frame), right(frame)) is same), cost + more + 1

        def run(frame: Frame) -> bool:
            one, other = left(frame), right(frame)
            spend(frame, (min(size_of(one), size_of(other)) + 9) // 10)
            return equal(one, other) is same

        return run, cost + more

    def _membership(self, args: list[ast.CelNode]) -> Planned:
        (what, cost), (holder, more) = map(self.plan, args)
        members = _constant_strings(args[1])
        if members is not None:
            size = len(members)
            return (lambda frame: type(one := what(frame)) is str and one in members), cost + more + size

        def run(frame: Frame) -> bool:
            one, many = what(frame), holder(frame)
            spend(frame, len(many) if isinstance(many, list) else 1)
            return values.contains(one, many)

        return run, cost + more

    def _list(self, node: ast.ListNode) -> Planned:
        planned = [self.plan(element) for element in node.elements]
        runs, optional = [run for run, _ in planned], node.optional
        total = sum(cost for _, cost in planned) + LIST_COST
        if not optional:
            return (lambda frame: [run(frame) for run in runs]), total

        def build(frame: Frame) -> list[Any]:
            found: list[Any] = []
            for index, run in enumerate(runs):
                value = run(frame)
                if index in optional:
                    if not isinstance(value, Optional):
                        text = values.shown(value)
                        raise CelError(f"cannot initialize optional list element from non-optional value {text}")
                    if not value.present:
                        continue
                    value = value.value
                found.append(value)
            return found

        return build, total

    def _map(self, node: ast.MapNode) -> Planned:
        parts = [(*self.plan(entry.key), *self.plan(entry.value), entry.optional) for entry in node.entries]
        runs = [(key, value, optional) for key, _, value, _, optional in parts]
        total = sum(cost + more for _, cost, _, more, _ in parts) + MAP_COST

        def build(frame: Frame) -> dict[Any, Any]:
            found: dict[Any, Any] = {}
            for key_of, value_of, optional in runs:
                key, value = key_of(frame), value_of(frame)
                if type(key) not in _KEYS:
                    raise CelError(f"unsupported key type: {type(key).__name__}")
                value = _given(key, value, optional=optional)
                if value is not MISSING:
                    if find(found, key) is not MISSING:
                        raise CelError(f"Failed with repeated key: {values.shown(key)}")
                    found[key] = value
            return found

        return build, total

    def _struct(self, node: ast.StructNode) -> Planned:
        name = node.type.name
        parts = [(entry.key, *self.plan(entry.value), entry.optional) for entry in node.entries]
        runs = [(str(getattr(key, "value", "")), run, optional) for key, run, _, optional in parts]

        def build(frame: Frame) -> TypedObject:
            given = {key: _given(key, run(frame), optional=optional) for key, run, optional in runs}
            return TypedObject(name, {key: value for key, value in given.items() if value is not MISSING})

        return build, sum(cost for _, _, cost, _ in parts) + STRUCT_COST

    def _new_slot(self) -> int:
        self.slots += 1
        return self.slots - 1

    def _loop(self, node: ast.Comprehension) -> Planned:
        from apimachinery.cel import comprehensions

        over, cost = self.plan(node.over)
        init, more = self.plan(node.init)
        first, accu = self._new_slot(), self._new_slot()
        second = self._new_slot() if node.second else 0
        inner = {node.first: first, **({node.second: second} if node.second else {})}
        self._scopes += [{node.accu: accu}, inner]
        places = comprehensions.LoopSlots(first, second, accu)
        loop = comprehensions.plan(self, node, places, over, init)
        self._scopes.pop()
        result, last = self.plan(node.result)
        self._scopes.pop()

        def run(frame: Frame) -> Any:
            loop(frame)
            return result(frame)

        return run, cost + more + last


_KEYS = frozenset({str, int, bool, UInt})


def _variable(name: str) -> Run:
    def run(frame: Frame) -> Any:
        try:
            return frame[1][name]
        except KeyError:
            raise CelError(f"no such attribute(s): {name}") from None

    return run


def _getter(operand: Run, keys: tuple[str, ...]) -> Run:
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
                value = values.member(value, key)
        return value

    return run


def _tester(operand: Run, key: str) -> Run:
    def run(frame: Frame) -> bool:
        holder = operand(frame)
        return key in holder if type(holder) is dict else values.present(holder, key)

    return run


def _negation(operand: Run) -> Run:
    def run(frame: Frame) -> bool:
        value = operand(frame)
        if type(value) is not bool:
            raise no_such_overload()
        return not value

    return run


def _direct(function: Callable[..., Any], runs: list[Run]) -> Run:
    if len(runs) == 1:
        one = runs[0]
        return lambda frame: function(one(frame))
    if len(runs) == 2:
        one, other = runs
        return lambda frame: function(one(frame), other(frame))
    return lambda frame: function(*[run(frame) for run in runs])


def _dispatched(resolve: Callable[..., Any], runs: list[Run]) -> Run:
    def run(frame: Frame) -> Any:
        args = [each(frame) for each in runs]
        return resolve(*args)[0](*args)

    return run


def _paid(resolve: Callable[..., Any], runs: list[Run]) -> Run:
    def run(frame: Frame) -> Any:
        args = tuple([each(frame) for each in runs])
        function, cost = resolve(*args)
        result = function(*args)
        spend(frame, cost if isinstance(cost, int) else cost(args, result))
        return result

    return run


def _given(key: Any, value: Any, *, optional: bool) -> Any:
    """The value of an entry; MISSING for an optional entry without a value."""
    if not optional:
        return value
    if not isinstance(value, Optional):
        text = f"cannot initialize optional entry '{values.shown(key)}' from non-optional value {values.shown(value)}"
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
