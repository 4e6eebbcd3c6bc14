"""Prints the mutants of the given files as JSON. Runs in the environment of requirements/mutation.txt.

Only decisions are mutated. To mutmut's operators for comparisons, `not`, Booleans, `break` and `continue`, this adds
the forgotten guard: a condition that is constant, and a call that is left out. It also adds the mistakes that a
test with one element cannot notice: `any` for `all` or the reverse, and a loop over only the first element.
"""

import json
import re
import sys
from collections.abc import Iterator
from dataclasses import asdict
from itertools import accumulate
from pathlib import Path
from typing import Any

import libcst as cst
from libcst.metadata import MetadataWrapper, PositionProvider
from mutmut.mutation import mutators

from tools.mutation.mutants import ISLICE, Mutant

LOGGING = re.compile(r"_?(log|logger|LOG)\.|(print|say|click\.echo)\(")
LITERALS = (cst.Dict, cst.List, cst.Tuple, cst.BaseString, cst.BaseNumber)
OPPOSITE_QUANTIFIER = {"any": "all", "all": "any"}
render = cst.Module([]).code_for_node


def mutate_with_mutmut(node: Any) -> Iterator[Any]:
    if isinstance(node, cst.Comparison):
        for target in node.comparisons:
            for swapped in mutators.operator_swap_op(target):
                yield node.deep_replace(target, swapped)
            for keyword in mutators.operator_keywords(target.operator):
                yield node.deep_replace(target.operator, keyword)
    elif isinstance(node, cst.UnaryOperation):
        yield from mutators.operator_remove_unary_ops(node)
    elif isinstance(node, cst.Name) and node.value in ("True", "False"):
        yield from mutators.operator_name(node)
    elif isinstance(node, cst.Break | cst.Continue):
        yield from mutators.operator_keywords(node)


def forced_conditions(node: Any) -> Iterator[tuple[Any, bool]]:
    """Yields the conditions directly below `node`, each with a value that takes it out of the decision."""
    if isinstance(node, cst.If | cst.IfExp | cst.CompIf):
        yield node.test, False
        yield node.test, True
    elif isinstance(node, cst.BooleanOperation) and not isinstance(node.right, LITERALS):  # `x or {}` is a default.
        for operand in (node.left, node.right):
            if type(getattr(operand, "operator", None)) is not type(node.operator):
                yield operand, isinstance(node.operator, cst.And)


def is_quantifier(node: Any) -> bool:
    return isinstance(node, cst.Call) and isinstance(node.func, cst.Name) and node.func.value in OPPOSITE_QUANTIFIER


def iterable_of(node: Any) -> Any:
    """Returns what a synchronous loop, a comprehension, `any` or `all` iterates over; None for other nodes."""
    if isinstance(node, cst.For | cst.CompFor) and not node.asynchronous:
        return node.iter
    if is_quantifier(node) and not isinstance(node.args[0].value, cst.BaseComp):  # which has its own loop
        return node.args[0].value
    return None


def walk_functions(node: Any, function: str = "") -> Iterator[tuple[Any, str]]:
    """Yields the nodes in function bodies, each with the name of its outermost function. Leaves out messages."""
    if isinstance(node, cst.FunctionDef):
        yield from walk_functions(node.body, function or node.name.value)
        return
    if isinstance(node, cst.FormattedString | cst.Raise | cst.Assert | cst.MatchPattern):
        return
    if isinstance(node, cst.Expr) and LOGGING.match(render(node)):
        return
    if function:
        yield node, function
    for child in node.children:
        yield from walk_functions(child, function)


def generate(file: str) -> Iterator[Mutant]:
    source = Path(file).read_text()
    wrapper = MetadataWrapper(cst.parse_module(source), unsafe_skip_copy=True)
    positions = wrapper.resolve(PositionProvider)
    line_offsets = [0, 0, *accumulate(len(line) + 1 for line in source.split("\n"))]

    def locate(node: Any) -> tuple[int, int, str]:
        start, end = positions[node].start, positions[node].end
        offset = line_offsets[start.line] + start.column
        return start.line, offset, source[offset : line_offsets[end.line] + end.column]

    for node, function in walk_functions(wrapper.module):
        for condition, value in forced_conditions(node):
            line, offset, text = locate(condition)
            replacement = f"(({text}) or True)" if value else f"(({text}) and False)"
            yield Mutant(file, function, line, offset, text, replacement, value)
        if isinstance(node, cst.Expr) and isinstance(node.value, cst.Call | cst.Await):
            line, offset, text = locate(node.value)
            yield Mutant(file, function, line, offset, text, f"False and ({text})")
        if is_quantifier(node):
            line, offset, text = locate(node.func)
            yield Mutant(file, function, line, offset, text, OPPOSITE_QUANTIFIER[text])
        if iterable := iterable_of(node):
            line, offset, text = locate(iterable)
            yield Mutant(file, function, line, offset, text, f"{ISLICE}(({text}), 1)")
        for mutated in mutate_with_mutmut(node):
            line, offset, text = locate(node)
            replacement = " ".join(re.sub(r"  # .*", "", render(mutated)).splitlines())
            if isinstance(node, cst.BaseExpression):
                replacement = "(" + replacement + "\n" * text.count("\n") + ")"
            yield Mutant(file, function, line, offset, text, replacement)


if __name__ == "__main__":
    json.dump([asdict(mutant) for file in sys.argv[1:] for mutant in generate(file)], sys.stdout)
