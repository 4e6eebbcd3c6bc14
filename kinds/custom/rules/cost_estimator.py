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
_TRAVERSAL_COST_FACTOR = 0.1


def saturating_add(*parts: int) -> int:
    return min(sum(parts), UNBOUNDED)


def saturating_mul(left: int, right: int) -> int:
    return min(left * right, UNBOUNDED)


def scale_cost(size: int, factor: float) -> int:
    cost = math.ceil(float(size) * factor)
    return UNBOUNDED if cost >= 1 << 64 else int(cost)


_EMPTY_PATH = ValuePath()


@dataclass(frozen=True, slots=True)
class _EntrySizes:
    """The sizes of a value's elements, as far as they are known."""

    is_list: bool
    key: int
    value: int


@dataclass(frozen=True, slots=True)
class _Variable:
    path: ValuePath
    size: int | None
    entries: _EntrySizes | None


def estimate_cost(tree: CelNode, declared: DeclType) -> int:
    """Returns the worst-case cost of a type-checked CEL expression whose `self` and `oldSelf` have the type
    `declared`.
    """
    return _Coster(declared).cost(tree)


class _Coster:
    def __init__(self, declared: DeclType) -> None:
        self._declared = declared
        self._paths: dict[CelNode, ValuePath] = {}
        self._sizes: dict[CelNode, int] = {}
        self._entries: dict[CelNode, _EntrySizes] = {}
        self._costs: dict[CelNode, int] = {}
        self._scopes: list[dict[str, _Variable]] = []

    def cost(self, node: CelNode) -> int:
        cached = self._costs.get(node)
        if cached is None:
            cached = self._costs[node] = self._compute_cost(node)
        return cached

    def _compute_cost(self, node: CelNode) -> int:
        if isinstance(node, Ident):
            variable = self._find_variable(node.name)
            self._paths[node] = variable.path if variable is not None else ValuePath(node.name)
            return 1
        if isinstance(node, Select):
            return self._select_cost(node)
        if isinstance(node, Call):
            return self._call_cost(node)
        if isinstance(node, ListNode):
            total = saturating_add(LIST_COST, *map(self.cost, node.elements))
            self._entries[node] = _EntrySizes(True, 1, max(map(self._size_or_unbounded, node.elements), default=0))
            return total
        if isinstance(node, MapNode):
            return self._map_cost(node)
        if isinstance(node, StructNode):
            return saturating_add(STRUCT_COST, *(self.cost(entry.value) for entry in node.entries))
        return self._comprehension_cost(node) if isinstance(node, Comprehension) else 0

    def _find_variable(self, name: str) -> _Variable | None:
        return next((scope[name] for scope in reversed(self._scopes) if name in scope), None)

    def _select_cost(self, node: Select) -> int:
        if not node.key:
            self._paths[node] = ValuePath("")
            return 1
        operand_cost = self.cost(node.operand)
        if node.test:
            return operand_cost
        self._paths[node] = self._path(node.operand).child(node.field)
        selects = node.optional or node.operand.type.kind in {CelKind.MAP, CelKind.STRUCT, CelKind.PARAM}
        return saturating_add(operand_cost, 1 if selects else 0)

    def _map_cost(self, node: MapNode) -> int:
        keys = [entry.key for entry in node.entries]
        values = [entry.value for entry in node.entries]
        total = saturating_add(MAP_COST, *map(self.cost, keys), *map(self.cost, values))
        biggest = (
            max(map(self._size_or_unbounded, keys), default=0),
            max(map(self._size_or_unbounded, values), default=0),
        )
        self._entries[node] = _EntrySizes(False, *biggest)
        return total

    def _comprehension_cost(self, node: Comprehension) -> int:
        start = saturating_add(self.cost(node.iter_range), self.cost(node.init))
        accu = _Variable(self._path(node.init), self._size(node.init), self._entries_of(node.init))
        if _is_binding(node):
            self._scopes.append({node.accu: accu})
            total = saturating_add(start, self.cost(node.result))
            self._copy_sizes(node, node.result)
            self._scopes.pop()
            return total
        self._scopes += [{node.accu: accu}, self._loop_variables(node)]
        iteration = saturating_add(self.cost(node.condition), self.cost(node.step))
        step_entries = self._entries_of(node.step)
        self._scopes.pop()
        result = self.cost(node.result)
        self._scopes.pop()
        count = self._size_or_unbounded(node.iter_range)
        if isinstance(node.init, Literal):
            self._set_size(node, self._size(node.init))
        elif isinstance(node.init, ListNode | MapNode):
            self._sizes[node] = count
            if step_entries is not None:
                self._entries[node] = step_entries
        return saturating_add(start, result, saturating_mul(count, iteration))

    def _loop_variables(self, node: Comprehension) -> dict[str, _Variable]:
        entries = self._entries_of(node.iter_range)
        path = self._path(node.iter_range)
        is_list = entries.is_list if entries is not None else node.iter_range.type.kind is CelKind.LIST
        key, value = (entries.key, entries.value) if entries is not None else (None, None)
        variables: dict[str, _Variable] = {}
        if node.iter_var2 or not is_list:
            variables[node.iter_var] = _Variable(path.child("@indices" if is_list else "@keys"), key, None)
        if node.iter_var2 or is_list:
            variables[node.iter_var2 or node.iter_var] = _Variable(
                path.child("@items" if is_list else "@values"), value, None
            )
        return variables

    def _call_cost(self, node: Call) -> int:
        if node.function == "dyn":
            total = saturating_add(1, self.cost(node.args[0]))
            self._copy_sizes(node, node.args[0])
            return total
        costs = [self._operand_cost(arg) for arg in node.args]
        target = self._operand_cost(node.target) if node.target is not None else 0
        worst = 0
        result = None
        for overload in node.overloads:
            cost, size = self._overload_cost(node, overload, costs)
            worst = max(worst, cost)
            if size is not None:
                result = size if result is None else max(result, size)
            if overload.id in {"index_list", "index_map"}:
                entries = self._entries_of(node.args[0])
                result = entries.value if entries is not None else None
                step = "@items" if overload.id == "index_list" else "@values"
                self._paths[node] = self._path(node.args[0]).child(step)
            if result is None:
                result = self._size(node)
        self._set_size(node, result)
        return saturating_add(target, worst)

    def _operand_cost(self, node: CelNode) -> int:
        cost = self.cost(node)
        self._size(node)  # the next operand's steps would overwrite this one's
        return cost

    def _overload_cost(self, node: Call, overload: Overload, costs: list[int]) -> tuple[int, int | None]:
        """The highest cost of a call including its arguments, and the maximum size of its result."""
        from kinds.custom.rules.function_costs import CALL_ESTIMATORS

        function = overload.function
        if function in {"_&&_", "_||_"}:
            return saturating_add(*costs), None
        if function == "_?_:_":
            self._join_entries(node, node.args[1:])
            return saturating_add(costs[0], max(costs[1], costs[2])), max(map(self._size_or_unbounded, node.args[1:]))
        if overload.id in {"add_string", "add_bytes", "add_list"}:
            return self._concatenation_cost(node, overload, costs)
        sizes = [self._size_or_unbounded(arg) for arg in node.args]
        target_sizes = [self._size_or_unbounded(node.target)] if node.target is not None else []
        estimator: Callable[..., tuple[int, int | None]] | None = CALL_ESTIMATORS.get(
            overload.id
        ) or CALL_ESTIMATORS.get(function)
        if estimator is None:
            return saturating_add(1, *costs), None
        cost, size = estimator(CelCallCostContext(self, node, overload), [*target_sizes, *sizes])
        return saturating_add(cost, *costs), size

    def _concatenation_cost(self, node: Call, overload: Overload, costs: list[int]) -> tuple[int, int | None]:
        self._join_entries(node, node.args)
        size = saturating_add(*(self._size_or_unbounded(arg) for arg in node.args))
        call_cost = 1 if overload.id == "add_list" else scale_cost(size, _TRAVERSAL_COST_FACTOR)
        return saturating_add(call_cost, *costs), size

    def _join_entries(self, node: Call, parts: Sequence[CelNode]) -> None:
        left, right = map(self._entries_of, parts)
        if left is not None and right is not None:
            self._entries[node] = _EntrySizes(left.is_list, max(left.key, right.key), max(left.value, right.value))

    def _path(self, node: CelNode) -> ValuePath:
        if isinstance(node, Ident):
            found = self._find_variable(node.name)
            if found is not None:
                return found.path
        return self._paths.get(node, _EMPTY_PATH)

    def _set_size(self, node: CelNode, size: int | None) -> None:
        if size is not None:
            self._sizes[node] = size

    def _copy_sizes(self, node: CelNode, other: CelNode) -> None:
        self._set_size(node, self._size(other))
        entries = self._entries_of(other)
        if entries is not None:
            self._entries[node] = entries

    def _entries_of(self, node: CelNode) -> _EntrySizes | None:
        found = self._entries.get(node)
        if found is None and isinstance(node, Ident):
            variable = self._find_variable(node.name)
            return variable.entries if variable is not None else None
        return found

    def _size_or_unbounded(self, node: CelNode) -> int:
        size = self._size(node)
        return UNBOUNDED if size is None else size

    def _size(self, node: CelNode) -> int | None:
        cached = self._sizes.get(node)
        if cached is not None:
            return cached
        if isinstance(node, Literal):
            return len(node.value) if isinstance(node.value, str | bytes) else 1
        if isinstance(node, ListNode):
            return len(node.elements)
        if isinstance(node, MapNode):
            return len(node.entries)
        found = self._type_at(self._path(node).steps())
        if found is not None:
            self._sizes[node] = found.max_size
            return found.max_size
        if _is_scalar(node.type):
            return 1
        variable = self._find_variable(node.name) if isinstance(node, Ident) else None
        return variable.size if variable is not None else None

    def _type_at(self, steps: list[str]) -> DeclType | None:
        """The declared type at the end of a path that begins with `self` or with a computed value."""
        if not steps:
            return None
        current: DeclType | None = self._declared
        for name in steps[1:]:
            current = current.child(name) if current is not None else None
        return current

    def element_size(self, node: CelNode) -> int:
        """The size of a list's elements."""
        steps = self._path(node).steps()
        found = self._type_at([*steps, "@items"]) if steps else None
        return found.max_size if found is not None else UNBOUNDED


@dataclass(frozen=True, slots=True)
class CelCallCostContext:
    """A CEL function call and its resolved overload, as the input for estimating the call's worst-case cost."""

    coster: _Coster
    node: Call
    overload: Overload


def _is_scalar(cel_type: Type) -> bool:
    return cel_type.kind in _SCALARS or (is_optional(cel_type) and _is_scalar(cel_type.params[0]))


def _is_binding(node: Comprehension) -> bool:
    """Whether the loop has no iterations and only binds a name."""
    never = isinstance(node.condition, Literal) and node.condition.value is False
    return never and isinstance(node.iter_range, ListNode) and not node.iter_range.elements
