"""Checks after type checking: literals with impossible values, and lists with elements of different types."""

from collections.abc import Callable

from apimachinery.cel.ast import Call, CelNode, ListNode, Literal, MapNode, child_nodes
from apimachinery.cel.errors import CompileIssue
from apimachinery.cel.lexer import issue_at
from apimachinery.cel.time_values import parse_duration, parse_timestamp
from apimachinery.cel.types import Type

#: Only the arguments of `format` may have different types.
_EXEMPT = "format"


def validate_literals(text: str, tree: CelNode) -> list[CompileIssue]:
    """Returns issues for invalid literal arguments and mixed-type list or map literals in a checked tree."""
    issues: dict[tuple[int, str], CompileIssue] = {}

    def report(node: CelNode, message: str) -> None:
        issues.setdefault((node.offset, message), issue_at(text, node.offset, message))

    seen: set[tuple[int, bool]] = set()
    stack = [(tree, False)]
    while stack:
        node, exempt = stack.pop()
        if (id(node), exempt) in seen:
            continue
        seen.add((id(node), exempt))
        if isinstance(node, Call):
            exempt = exempt or node.function == _EXEMPT
            _check_argument(node, report)
        elif not exempt and isinstance(node, ListNode):
            element_types = [
                _element_type(element, index in node.optional) for index, element in enumerate(node.elements)
            ]
            for element, element_type in zip(node.elements, element_types, strict=True):
                if element_type != element_types[0]:
                    report(element, _mismatch(element_types[0], element_type))
                    break
        elif not exempt and isinstance(node, MapNode):
            _check_map(node, report)
        stack += [(child, exempt) for child in child_nodes(node)]
    return list(issues.values())


def _check_argument(node: Call, report: Callable[[CelNode, str], None]) -> None:
    check = _CHECKS.get(node.function)
    if check is None or not node.args:
        return
    first = node.args[0]
    if isinstance(first, Literal) and isinstance(first.value, str) and not check(first.value):
        report(first, f"invalid {node.function} argument")


def _is_pattern(text: str) -> bool:
    from apimachinery.cel.regex import pattern_error

    return not pattern_error(text)


_CHECKS: dict[str, Callable[[str], bool]] = {
    "duration": lambda text: parse_duration(text) is not None,
    "timestamp": lambda text: parse_timestamp(text) is not None,
    **dict.fromkeys(("find", "findAll", "matches"), _is_pattern),
}


def _element_type(node: CelNode, optional: bool) -> Type:
    return node.type.params[0] if optional and node.type.params else node.type


def _check_map(node: MapNode, report: Callable[[CelNode, str], None]) -> None:
    if not node.entries:
        return
    first = node.entries[0]
    key = first.key.type
    value = _element_type(first.value, first.optional)
    for entry in node.entries[1:]:
        if entry.key.type != key:
            report(entry.key, _mismatch(key, entry.key.type))
        value_type = _element_type(entry.value, entry.optional)
        if value_type != value:
            report(entry.value, _mismatch(value, value_type))


def _mismatch(expected: Type, found: Type) -> str:
    return f"expected type '{expected}' but found '{found}'"
