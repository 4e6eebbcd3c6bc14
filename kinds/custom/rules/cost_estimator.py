"""Estimates the worst-case cost of a CEL expression from the size limits in its schema, exactly like upstream.

CRDs with too expensive rules are rejected, so the numbers are part of the API. Sizes and costs that exceed 64 bits
become `UNBOUNDED`.
"""

import math
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from apimachinery.cel.ast import Call, CelNode, Comprehension, Ident, ListNode, Literal, MapNode, Select, StructNode
from apimachinery.cel.library import Overload
from apimachinery.cel.plan import LIST_COST, MAP_COST, STRUCT_COST
from apimachinery.cel.types import CelKind, Type, is_optional
from apimachinery.cel.value_paths import ValuePath
from kinds.custom.rules.decl_types import DeclType

UNBOUNDED = (1 << 64) - 1
_SCALARS = frozenset({CelKind.BOOL, CelKind.DOUBLE, CelKind.DURATION, CelKind.INT, CelKind.TIMESTAMP, CelKind.UINT})
_TRAVERSAL = 0.1


def plus(*parts: int) -> int:
    return min(sum(parts), UNBOUNDED)


def times(one: int, other: int) -> int:
    return min(one * other, UNBOUNDED)


def scaled(size: int, factor: float) -> int:
    found = math.ceil(float(size) * factor)
    return UNBOUNDED if found >= 1 << 64 else int(found)


_NOWHERE = ValuePath()


@dataclass(frozen=True, slots=True)
class _Entries:
    """The sizes of a value's elements, as far as they are known."""

    is_list: bool
    key: int
    value: int


@dataclass(frozen=True, slots=True)
class _Variable:
    path: ValuePath
    size: int | None
    entries: _Entries | None


def estimate(tree: CelNode, declared: DeclType) -> int:
    """The highest cost of a checked tree in which `self` (and `oldSelf`) has the declared type."""
    return _Coster(declared).cost(tree)


class _Coster:
    def __init__(self, declared: DeclType) -> None:
        self._declared = declared
        self._paths: dict[CelNode, ValuePath] = {}
        self._sizes: dict[CelNode, int] = {}
        self._entries: dict[CelNode, _Entries] = {}
        self._costs: dict[CelNode, int] = {}
        self._scopes: list[dict[str, _Variable]] = []

    def cost(self, node: CelNode) -> int:
        known = self._costs.get(node)
        if known is None:
            known = self._costs[node] = self._cost(node)
        return known

    def _cost(self, node: CelNode) -> int:
        if isinstance(node, Ident):
            found = self._variable(node.name)
            self._paths[node] = found.path if found is not None else ValuePath(node.name)
            return 1
        if isinstance(node, Select):
            return self._select(node)
        if isinstance(node, Call):
            return self._call(node)
        if isinstance(node, ListNode):
            total = plus(LIST_COST, *map(self.cost, node.elements))
            self._entries[node] = _Entries(True, 1, max(map(self._size_or_all, node.elements), default=0))
            return total
        if isinstance(node, MapNode):
            return self._map(node)
        if isinstance(node, StructNode):
            return plus(STRUCT_COST, *(self.cost(entry.value) for entry in node.entries))
        return self._loop(node) if isinstance(node, Comprehension) else 0

    def _variable(self, name: str) -> _Variable | None:
        return next((scope[name] for scope in reversed(self._scopes) if name in scope), None)

    def _select(self, node: Select) -> int:
        if not node.key:
            self._paths[node] = ValuePath("")
            return 1
        before = self.cost(node.operand)
        if node.test:
            return before
        self._paths[node] = self._path(node.operand).to(node.field)
        selects = node.optional or node.operand.type.kind in {CelKind.MAP, CelKind.STRUCT, CelKind.PARAM}
        return plus(before, 1 if selects else 0)

    def _map(self, node: MapNode) -> int:
        keys, values = [entry.key for entry in node.entries], [entry.value for entry in node.entries]
        total = plus(MAP_COST, *map(self.cost, keys), *map(self.cost, values))
        biggest = max(map(self._size_or_all, keys), default=0), max(map(self._size_or_all, values), default=0)
        self._entries[node] = _Entries(False, *biggest)
        return total

    def _loop(self, node: Comprehension) -> int:
        start = plus(self.cost(node.over), self.cost(node.init))
        accu = _Variable(self._path(node.init), self._size(node.init), self._entries_of(node.init))
        if _is_binding(node):
            self._scopes.append({node.accu: accu})
            total = plus(start, self.cost(node.result))
            self._copy_sizes(node, node.result)
            self._scopes.pop()
            return total
        self._scopes += [{node.accu: accu}, self._loop_variables(node)]
        iteration = plus(self.cost(node.condition), self.cost(node.step))
        grown = self._entries_of(node.step)
        self._scopes.pop()
        result = self.cost(node.result)
        self._scopes.pop()
        count = self._size_or_all(node.over)
        if isinstance(node.init, Literal):
            self._set_size(node, self._size(node.init))
        elif isinstance(node.init, ListNode | MapNode):
            self._sizes[node] = count
            if grown is not None:
                self._entries[node] = grown
        return plus(start, result, times(count, iteration))

    def _loop_variables(self, node: Comprehension) -> dict[str, _Variable]:
        entries, path = self._entries_of(node.over), self._path(node.over)
        is_list = entries.is_list if entries is not None else node.over.type.kind is CelKind.LIST
        key, value = (entries.key, entries.value) if entries is not None else (None, None)
        found: dict[str, _Variable] = {}
        if node.second or not is_list:
            found[node.first] = _Variable(path.to("@indices" if is_list else "@keys"), key, None)
        if node.second or is_list:
            found[node.second or node.first] = _Variable(path.to("@items" if is_list else "@values"), value, None)
        return found

    def _call(self, node: Call) -> int:
        if node.function == "dyn":
            total = plus(1, self.cost(node.args[0]))
            self._copy_sizes(node, node.args[0])
            return total
        costs = [self._operand(arg) for arg in node.args]
        target = self._operand(node.target) if node.target is not None else 0
        worst, result = 0, None
        for overload in node.overloads:
            cost, size = self._overload(node, overload, costs)
            worst = max(worst, cost)
            if size is not None:
                result = size if result is None else max(result, size)
            if overload.id in {"index_list", "index_map"}:
                entries = self._entries_of(node.args[0])
                result = entries.value if entries is not None else None
                step = "@items" if overload.id == "index_list" else "@values"
                self._paths[node] = self._path(node.args[0]).to(step)
            if result is None:
                result = self._size(node)
        self._set_size(node, result)
        return plus(target, worst)

    def _operand(self, node: CelNode) -> int:
        cost = self.cost(node)
        self._size(node)  # the next operand's steps would overwrite this one's
        return cost

    def _overload(self, node: Call, overload: Overload, costs: list[int]) -> tuple[int, int | None]:
        """The highest cost of a call including its arguments, and the maximum size of its result."""
        from kinds.custom.rules.function_costs import CALLS

        function = overload.function
        if function in {"_&&_", "_||_"}:
            return plus(*costs), None
        if function == "_?_:_":
            self._join_entries(node, node.args[1:])
            return plus(costs[0], max(costs[1], costs[2])), max(map(self._size_or_all, node.args[1:]))
        if overload.id in {"add_string", "add_bytes", "add_list"}:
            return self._addition(node, overload, costs)
        sizes = [self._size_or_all(arg) for arg in node.args]
        whole = [self._size_or_all(node.target)] if node.target is not None else []
        estimator: Callable[..., tuple[int, int | None]] | None = CALLS.get(overload.id) or CALLS.get(function)
        if estimator is None:
            return plus(1, *costs), None
        cost, size = estimator(CallContext(self, node, overload), [*whole, *sizes])
        return plus(cost, *costs), size

    def _addition(self, node: Call, overload: Overload, costs: list[int]) -> tuple[int, int | None]:
        self._join_entries(node, node.args)
        size = plus(*(self._size_or_all(arg) for arg in node.args))
        own = 1 if overload.id == "add_list" else scaled(size, _TRAVERSAL)
        return plus(own, *costs), size

    def _join_entries(self, node: Call, parts: Sequence[CelNode]) -> None:
        one, two = map(self._entries_of, parts)
        if one is not None and two is not None:
            self._entries[node] = _Entries(one.is_list, max(one.key, two.key), max(one.value, two.value))

    def _path(self, node: CelNode) -> ValuePath:
        if isinstance(node, Ident):
            found = self._variable(node.name)
            if found is not None:
                return found.path
        return self._paths.get(node, _NOWHERE)

    def _set_size(self, node: CelNode, size: int | None) -> None:
        if size is not None:
            self._sizes[node] = size

    def _copy_sizes(self, node: CelNode, other: CelNode) -> None:
        self._set_size(node, self._size(other))
        entries = self._entries_of(other)
        if entries is not None:
            self._entries[node] = entries

    def _entries_of(self, node: CelNode) -> _Entries | None:
        found = self._entries.get(node)
        if found is None and isinstance(node, Ident):
            variable = self._variable(node.name)
            return variable.entries if variable is not None else None
        return found

    def _size_or_all(self, node: CelNode) -> int:
        found = self._size(node)
        return UNBOUNDED if found is None else found

    def _size(self, node: CelNode) -> int | None:
        known = self._sizes.get(node)
        if known is not None:
            return known
        if isinstance(node, Literal):
            return len(node.value) if isinstance(node.value, str | bytes) else 1
        if isinstance(node, ListNode):
            return len(node.elements)
        if isinstance(node, MapNode):
            return len(node.entries)
        found = self._at(self._path(node).steps())
        if found is not None:
            self._sizes[node] = found.most
            return found.most
        if _is_scalar(node.type):
            return 1
        variable = self._variable(node.name) if isinstance(node, Ident) else None
        return variable.size if variable is not None else None

    def _at(self, steps: list[str]) -> DeclType | None:
        """The declared type at the end of a path that begins with `self` or with a computed value."""
        if not steps:
            return None
        current: DeclType | None = self._declared
        for name in steps[1:]:
            current = current.at(name) if current is not None else None
        return current

    def elements(self, node: CelNode) -> int:
        """The size of a list's elements."""
        steps = self._path(node).steps()
        found = self._at([*steps, "@items"]) if steps else None
        return found.most if found is not None else UNBOUNDED


@dataclass(frozen=True, slots=True)
class CallContext:
    """The call whose cost is estimated."""

    coster: _Coster
    node: Call
    overload: Overload


def _is_scalar(what: Type) -> bool:
    return what.kind in _SCALARS or (is_optional(what) and _is_scalar(what.params[0]))


def _is_binding(node: Comprehension) -> bool:
    """Whether the loop has no iterations and only binds a name."""
    never = isinstance(node.condition, Literal) and node.condition.value is False
    return never and isinstance(node.over, ListNode) and not node.over.elements
