"""The tree of an expression. The checker fills in `type` and, for calls, `overloads`; the parser everything else.

`offset` is the position in the text to which errors about the node point: an operator, an opening bracket or the first
character. `type` is the checked type in upstream's terms.
"""

import dataclasses
from collections.abc import Iterator
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from apimachinery.cel.types import DYN, Type

if TYPE_CHECKING:
    from apimachinery.cel.library import Overload


#: The maximum depth of a tree, as in upstream.
MAX_DEPTH = 250


@dataclass(slots=True, eq=False)
class CelNode:
    """The base class of CEL syntax tree nodes."""

    offset: int
    type: Type = dataclasses.field(default=DYN, init=False)


@dataclass(slots=True, eq=False)
class Literal(CelNode):
    """A CEL syntax tree node for a constant, such as a number or a string."""

    value: Any


@dataclass(slots=True, eq=False)
class Ident(CelNode):
    """A CEL syntax tree node for an identifier.

    If the identifier names a type, the type checker stores that type in `constant`. The checker also joins `a.b` into
    one identifier if it is a qualified name.
    """

    name: str
    constant: Type | None = None


@dataclass(slots=True, eq=False)
class Select(CelNode):
    """A field selection: `operand.field`, `operand.?field`, or `has(operand.field)` if `test` is set.

    `key` is the field's name in the data.
    """

    operand: CelNode
    field: str
    key: str = dataclasses.field(init=False)
    test: bool = False
    optional: bool = False

    def __post_init__(self) -> None:
        self.key = self.field


@dataclass(slots=True, eq=False)
class Call(CelNode):
    """A CEL syntax tree node for a call of a function, method or operator. Operators have names such as `_+_`."""

    function: str
    target: CelNode | None
    args: list[CelNode]
    overloads: "list[Overload]" = dataclasses.field(default_factory=list)


@dataclass(slots=True, eq=False)
class ListNode(CelNode):
    """A list literal, `[a, ?b]`. `optional` holds the indexes of elements with a question mark."""

    elements: list[CelNode]
    optional: frozenset[int] = frozenset()


@dataclass(slots=True, eq=False)
class MapEntry:
    """One `key: value` of a map, or `field: value` of an object (then `key` is a literal)."""

    offset: int
    key: CelNode
    value: CelNode
    optional: bool


@dataclass(slots=True, eq=False)
class MapNode(CelNode):
    """A map literal: `{key: value}`."""

    entries: list[MapEntry]


@dataclass(slots=True, eq=False)
class StructNode(CelNode):
    """An object literal: `Name{field: value}`."""

    name: str
    entries: list[MapEntry]


@dataclass(slots=True, eq=False)
class Comprehension(CelNode):
    """The loop into which macros over lists and maps are expanded. `iter_var2` is the second variable or ""."""

    iter_range: CelNode
    iter_var: str
    iter_var2: str
    accu: str
    init: CelNode
    condition: CelNode
    step: CelNode
    result: CelNode


def tree_depth(root: CelNode) -> int:
    """Returns the nesting depth of a CEL syntax tree.

    Uses no recursion, since the result protects the recursive passes from trees that are too deep.
    """
    levels: dict[CelNode, int] = {}
    stack = [(root, 1)]
    while stack:
        node, level = stack.pop()
        # Macros share subtrees: visiting a shared one on every path to it would take exponential time.
        if levels.get(node, 0) >= level or level > MAX_DEPTH + 1:
            continue
        levels[node] = level
        stack += [(child, level + 1) for child in child_nodes(node)]
    return max(levels.values())


def walk_nodes(root: CelNode) -> Iterator[CelNode]:
    """Yields each node of the tree once, even where macros share a subtree."""
    seen: set[CelNode] = set()
    stack = [root]
    while stack:
        if (node := stack.pop()) not in seen:
            seen.add(node)
            yield node
            stack += child_nodes(node)


def child_nodes(node: CelNode) -> list[CelNode]:
    if isinstance(node, Select):
        return [node.operand]
    if isinstance(node, Call):
        return [node.target, *node.args] if node.target is not None else node.args
    if isinstance(node, ListNode):
        return node.elements
    if isinstance(node, MapNode | StructNode):
        return [part for entry in node.entries for part in (entry.key, entry.value)]
    if isinstance(node, Comprehension):
        return [node.iter_range, node.init, node.condition, node.step, node.result]
    return []


def qualified_name(node: CelNode) -> str:
    """Returns the dotted name (`a.b`) of a chain of plain selections, otherwise ""."""
    parts: list[str] = []
    while isinstance(node, Select) and not node.test and not node.optional:
        parts.append(node.field)
        node = node.operand
    return ".".join([node.name, *reversed(parts)]) if isinstance(node, Ident) else ""
