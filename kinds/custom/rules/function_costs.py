"""The worst-case cost of each function, by overload or name: sizes of the operands -> cost and size of the result."""

import math
from collections.abc import Callable

from apimachinery.cel.ast import CelNode, Literal
from apimachinery.cel.types import CelKind
from kinds.custom.rules.cost_estimator import UNBOUNDED, CelCallCostContext, saturating_add, saturating_mul, scale_cost

Costs = tuple[int, int | None]
CostEstimator = Callable[[CelCallCostContext, list[int]], Costs]
_TEXTUAL = frozenset({CelKind.STRING, CelKind.BYTES})


def _equality_cost(call: CelCallCostContext, sizes: list[int]) -> Costs:
    left, right = (arg.type for arg in call.node.args)
    if left == right and left.name in _CONSTANT_COST_TYPES:
        return 1, None
    if left == right and left.name == "kubernetes.NamedFormat":
        return scale_cost(_LONGEST_FORMAT, 0.1), None
    if left == right and left.name == "kubernetes.URL":
        return scale_cost(sizes[1], 0.1), None  # upstream uses the second operand's size twice
    return scale_cost(min(sizes), 0.1), None


_CONSTANT_COST_TYPES = frozenset({"net.IP", "net.CIDR", "kubernetes.Quantity", "kubernetes.Semver"})
_LONGEST_FORMAT = 64


def _list_traversal_cost(call: CelCallCostContext, sizes: list[int]) -> Costs:
    """Functions over the elements of a list; indexOf also exists for texts."""
    target = call.node.target
    if target is None:
        return 1, None
    if not target.type.params:
        return scale_cost(sizes[0], 0.1), None
    element_cost = 1
    if target.type.params[0].kind in _TEXTUAL:
        element_cost = saturating_add(element_cost, scale_cost(call.coster.element_size(target), 0.1))
    return saturating_mul(sizes[0], element_cost), None


def _replace_cost(call: CelCallCostContext, sizes: list[int]) -> Costs:
    text, _, new = sizes[:3]
    old = call.node.args[0]
    min_length = len(old.value) if isinstance(old, Literal) and isinstance(old.value, str) else 0
    if min_length == 0:
        size = saturating_add(saturating_mul(saturating_add(text, 1), new), text)
    elif new <= min_length:
        size = text
    else:
        size = saturating_mul(math.ceil(text / min_length), new)
    return scale_cost(text, 0.2), size


def _split_cost(call: CelCallCostContext, sizes: list[int]) -> Costs:
    args = call.node.args
    max_parts = sizes[0]
    if len(args) > 1 and isinstance(args[1], Literal) and isinstance(args[1].value, int):
        max_parts = args[1].value if args[1].value >= 0 else UNBOUNDED
    return scale_cost(sizes[0], 0.2), max_parts


def _join_cost(call: CelCallCostContext, sizes: list[int]) -> Costs:
    target = call.node.target
    assert target is not None
    size = saturating_mul(sizes[0], call.coster.element_size(target))
    if len(sizes) > 1:
        size = saturating_add(size, saturating_mul(sizes[1], max(sizes[0] - 1, 0)))
    return scale_cost(size, 0.1), size


def _list_allocation_cost(factor: float, size: int) -> tuple[int, int]:
    return saturating_add(scale_cost(size, factor), 11), size


def _literal_int(node: CelNode, default: int) -> int:
    if isinstance(node, Literal) and type(node.value) is int:
        return max(0, node.value)
    return default


def _slice_cost(call: CelCallCostContext, sizes: list[int]) -> Costs:
    start, end = call.node.args
    return _list_allocation_cost(1, (_literal_int(end, sizes[0]) - _literal_int(start, 0)) % (UNBOUNDED + 1))


def _flatten_cost(call: CelCallCostContext, sizes: list[int]) -> Costs:
    args = call.node.args
    return _list_allocation_cost(float(_literal_int(args[0], UNBOUNDED)) if args else 1.0, sizes[0])


def _regex_cost(sizes: list[int]) -> int:
    return saturating_mul(scale_cost(saturating_add(sizes[0], 1), 0.1), scale_cost(sizes[1], 0.25))


def _traversal_cost(sizes: list[int], operand: int = 0) -> int:
    """The cost of reading one of the operands once."""
    return scale_cost(sizes[operand], 0.1)


def _sort_cost(call: CelCallCostContext, sizes: list[int]) -> Costs:
    keys = call.overload.params[-1].params[0].kind
    return _list_allocation_cost(2.1 if keys in _TEXTUAL else 2.0, saturating_mul(sizes[-1], sizes[-1]))


CALL_ESTIMATORS: dict[str, CostEstimator] = {
    "check": lambda call, sizes: (350_000, None),
    **dict.fromkeys(
        ("fieldSelector", "labelSelector"),
        lambda call, sizes: (
            saturating_add(10, _traversal_cost(sizes, 1), saturating_mul(scale_cost(sizes[1], 0.5), 50)),
            None,
        ),
    ),
    **dict.fromkeys(("isSorted", "sum", "max", "min", "indexOf", "lastIndexOf"), _list_traversal_cost),
    **dict.fromkeys(
        ("url", "jsonpatch.escapeKey", "lowerAscii", "upperAscii", "substring", "trim", "bytes_to_string"),
        lambda call, sizes: (_traversal_cost(sizes), sizes[0]),
    ),
    "replace": _replace_cost,
    "split": _split_cost,
    "join": _join_cost,
    **dict.fromkeys(("find", "findAll"), lambda call, sizes: (_regex_cost(sizes), sizes[0])),
    **dict.fromkeys(
        ("cidr", "isIP", "isCIDR", "quantity", "isQuantity", "semver", "isSemver", "string_format"),
        lambda call, sizes: (_traversal_cost(sizes), None),
    ),
    "ip": lambda call, sizes: (1 if call.overload.id == "cidr_ip" else _traversal_cost(sizes), None),
    "ip.isCanonical": lambda call, sizes: (scale_cost(sizes[0], 0.2), None),
    "containsIP": lambda call, sizes: (
        saturating_add(4, _traversal_cost(sizes, 1) if call.overload.id == "cidr_contains_ip_string" else 0),
        None,
    ),
    "containsCIDR": lambda call, sizes: (
        saturating_add(4 + 2 + 1, _traversal_cost(sizes, 1) if call.overload.id == "cidr_contains_cidr_string" else 0),
        None,
    ),
    "validate": lambda call, sizes: (scale_cost(_traversal_cost(sizes, 1), 128 * 0.25), None),
    "string_to_bytes": lambda call, sizes: (_traversal_cost(sizes), saturating_mul(sizes[0], 4)),
    "strings_quote": lambda call, sizes: (_traversal_cost(sizes), saturating_add(saturating_mul(sizes[0], 2), 2)),
    # The estimate depends on the affix, unlike the actual cost.
    **dict.fromkeys(("starts_with_string", "ends_with_string"), lambda call, sizes: (_traversal_cost(sizes, 1), None)),
    "in_list": lambda call, sizes: (sizes[1], None),
    "matches_string": lambda call, sizes: (_regex_cost(sizes), None),
    "contains_string": lambda call, sizes: (saturating_mul(_traversal_cost(sizes), _traversal_cost(sizes, 1)), None),
    **dict.fromkeys(("_<_", "_<=_", "_>_", "_>=_"), lambda call, sizes: (1, None)),
    **dict.fromkeys(
        (
            "_!=_",
            *(
                f"{name}_{kind}"
                for name in ("less", "less_equals", "greater", "greater_equals")
                for kind in ("string", "bytes")
            ),
        ),
        lambda call, sizes: (scale_cost(min(sizes), 0.1), None),
    ),
    "_==_": _equality_cost,
    **dict.fromkeys(
        ("list_sets_contains_list", "list_sets_intersects_list"),
        lambda call, sizes: (saturating_add(1, saturating_mul(sizes[0], sizes[1])), None),
    ),
    "list_sets_equivalent_list": lambda call, sizes: (
        saturating_add(1, saturating_mul(saturating_mul(sizes[0], sizes[1]), 2)),
        None,
    ),
    "list_slice": _slice_cost,
    "lists_range": lambda call, sizes: _list_allocation_cost(1, _literal_int(call.node.args[0], UNBOUNDED)),
    **dict.fromkeys(("list_flatten", "list_flatten_int"), _flatten_cost),
    "list_reverse": lambda call, sizes: _list_allocation_cost(1, sizes[0]),
    "list_distinct": lambda call, sizes: _list_allocation_cost(2.0, saturating_mul(sizes[0], sizes[0])),
    **dict.fromkeys(("sort", "@sortByAssociatedKeys"), _sort_cost),
}
