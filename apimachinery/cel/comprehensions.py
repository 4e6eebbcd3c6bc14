"""Executes CEL comprehensions (the loops that macros expand to), with fast paths for common shapes.

A list that grows by one element per iteration is appended to instead of copied, and quantifiers need no separate
condition. The costs are the same as without the fast path.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from apimachinery.cel import values
from apimachinery.cel.ast import Call, CelNode, Comprehension, Ident, ListNode, Literal
from apimachinery.cel.errors import CelError, CostExceededError, no_such_overload
from apimachinery.cel.plan import BUDGET, LIST_COST, Evaluator, Frame, Planner, charge_cost
from apimachinery.cel.values import MISSING, map_lookup, type_name

if TYPE_CHECKING:
    from collections.abc import Callable


@dataclass(frozen=True, slots=True)
class LoopSlots:
    """The indexes at which the evaluation frame stores the variables of a CEL comprehension.

    `first` and `second` are the iteration variables (`second` is 0 if there is only one); `accu` is the accumulator.
    """

    first: int
    second: int
    accu: int


def plan_comprehension(
    planner: Planner, node: Comprehension, slots: LoopSlots, iter_range: Evaluator, init: Evaluator
) -> Callable[[Frame], None]:
    """Compiles a CEL comprehension to a function that runs the loop and stores the accumulator in the evaluation
    frame.
    """
    step = node.step
    iterate = _iterations(iter_range, slots)
    if isinstance(step, Call) and step.function in {"_&&_", "_||_"} and _is_accu(step.args[0], node):
        is_all = step.function == "_&&_"
        return _plan_quantifier(
            iterate, slots.accu, planner.plan(step.args[1]), stop=not is_all, iteration_cost=3 if is_all else 4
        )
    predicate: CelNode | None = None
    if isinstance(step, Call) and step.function == "_?_:_" and _is_accu(step.args[2], node):
        predicate = step.args[0]
        step = step.args[1]
    test = planner.plan(predicate) if predicate is not None else None
    if isinstance(step, Call) and step.function == "_+_" and _is_accu(step.args[0], node):
        added = step.args[1]
        if isinstance(added, ListNode) and len(added.elements) == 1 and not added.optional:
            run, cost = planner.plan(added.elements[0])
            return _plan_list_builder(iterate, slots.accu, init, test, (run, cost + LIST_COST + 2))
    return _plan_generic_loop(planner, node, slots, iterate, init)


def _is_accu(node: CelNode, loop: Comprehension) -> bool:
    return isinstance(node, Ident) and node.name == loop.accu


def _iterations(iter_range: Evaluator, slots: LoopSlots) -> Callable[[Frame], Iterator[None]]:
    first = slots.first
    second = slots.second

    def iterate(frame: Frame) -> Iterator[None]:
        value = iter_range(frame)
        if second:
            for frame[first], frame[second] in _pairs(value):
                yield
            return
        if not isinstance(value, list | Mapping):
            raise CelError(f"unsupported comprehension range type: {type_name(value)}")
        for frame[first] in value:
            yield

    return iterate


def _pairs(value: Any) -> Iterable[tuple[Any, Any]]:
    if isinstance(value, list):
        return enumerate(value)
    if isinstance(value, Mapping):
        return value.items()
    raise CelError(f"unsupported comprehension range type: {type_name(value)}")


def _plan_quantifier(
    iterate: Callable[[Frame], Iterator[None]],
    accu: int,
    predicate: tuple[Evaluator, int],
    *,
    stop: bool,
    iteration_cost: int,
) -> Callable[[Frame], None]:
    """all (stops at False) and exists (stops at True). An error counts only if no element decides the result."""
    test, cost = predicate
    cost += iteration_cost

    def run(frame: Frame) -> None:
        first_error: CelError | None = None
        for _ in iterate(frame):
            frame[BUDGET] -= cost
            if frame[BUDGET] < 0:
                raise CostExceededError
            try:
                result = test(frame)
            except CostExceededError:
                raise
            except CelError as error:
                first_error = first_error or error
                continue
            if result is stop:
                frame[accu] = stop
                return
            if type(result) is not bool:
                first_error = first_error or no_such_overload()
        if first_error is not None:
            raise first_error
        frame[accu] = not stop

    return run


def _plan_list_builder(
    iterate: Callable[[Frame], Iterator[None]],
    accu: int,
    init: Evaluator,
    predicate: tuple[Evaluator, int] | None,
    element: tuple[Evaluator, int],
) -> Callable[[Frame], None]:
    """map, filter and transformList."""
    (transform, cost) = element
    (test, test_cost) = predicate or (None, 0)

    def run(frame: Frame) -> None:
        result = list(init(frame))
        for _ in iterate(frame):
            if test is not None:
                charge_cost(frame, test_cost)
                matches = test(frame)
                if matches is False:
                    charge_cost(frame, 1)
                    continue
                if matches is not True:
                    raise no_such_overload()
            charge_cost(frame, cost)
            result.append(transform(frame))
        frame[accu] = result

    return run


def _plan_generic_loop(
    planner: Planner, node: Comprehension, slots: LoopSlots, iterate: Callable[[Frame], Iterator[None]], init: Evaluator
) -> Callable[[Frame], None]:
    """Any other loop: exists_one, transformMap and the loops of macros for optionals."""
    condition, cost = planner.plan(node.condition)
    step, step_cost = planner.plan(node.step)
    forever = isinstance(node.condition, Literal) and node.condition.value is True
    accu = slots.accu

    def run(frame: Frame) -> None:
        value = init(frame)
        frame[accu] = dict(value) if isinstance(value, dict) else value
        for _ in iterate(frame):
            charge_cost(frame, cost)
            if not forever and condition(frame) is not True:
                return
            charge_cost(frame, step_cost)
            frame[accu] = step(frame)

    return run


def map_insert(mapping: dict[Any, Any], key: Any, value: Any) -> dict[Any, Any]:
    """Implements `cel.@mapInsert`: adds an entry to `mapping` and returns it. Raises CelError for a duplicate key.

    The map is a comprehension's private accumulator, so it is changed in place.
    """
    if map_lookup(mapping, key) is not MISSING:
        raise CelError(f"insert failed: key {values.format_value(key)} already exists")
    mapping[key] = value
    return mapping


def map_insert_all(mapping: dict[Any, Any], entries: Mapping[Any, Any]) -> dict[Any, Any]:
    for key, value in entries.items():
        map_insert(mapping, key, value)
    return mapping
