"""The worst-case cost of each function, by overload or name: sizes of the operands -> cost and size of the result."""

import math
from collections.abc import Callable

from apimachinery.cel.ast import CelNode, Literal
from apimachinery.cel.types import CelKind
from kinds.custom.rules.cost_estimator import UNBOUNDED, CallContext, plus, scaled, times

Costs = tuple[int, int | None]
CostEstimator = Callable[[CallContext, list[int]], Costs]
_TEXTUAL = frozenset({CelKind.STRING, CelKind.BYTES})


def _equal(asked: CallContext, sizes: list[int]) -> Costs:
    one, other = (arg.type for arg in asked.node.args)
    if one == other and one.name in _ONE_UNIT:
        return 1, None
    if one == other and one.name == "kubernetes.NamedFormat":
        return scaled(_LONGEST_FORMAT, 0.1), None
    if one == other and one.name == "kubernetes.URL":
        return scaled(sizes[1], 0.1), None  # upstream uses the second operand's size twice
    return scaled(min(sizes), 0.1), None


_ONE_UNIT = frozenset({"net.IP", "net.CIDR", "kubernetes.Quantity", "kubernetes.Semver"})
_LONGEST_FORMAT = 64


def _each(asked: CallContext, sizes: list[int]) -> Costs:
    """Functions over the elements of a list; indexOf also exists for texts."""
    target = asked.node.target
    if target is None:
        return 1, None
    if not target.type.params:
        return scaled(sizes[0], 0.1), None
    each = 1
    if target.type.params[0].kind in _TEXTUAL:
        each = plus(each, scaled(asked.coster.elements(target), 0.1))
    return times(sizes[0], each), None


def _replace(asked: CallContext, sizes: list[int]) -> Costs:
    text, _, new = sizes[:3]
    old = asked.node.args[0]
    least = len(old.value) if isinstance(old, Literal) and isinstance(old.value, str) else 0
    if least == 0:
        size = plus(times(plus(text, 1), new), text)
    elif new <= least:
        size = text
    else:
        size = times(math.ceil(text / least), new)
    return scaled(text, 0.2), size


def _split(asked: CallContext, sizes: list[int]) -> Costs:
    args = asked.node.args
    most = sizes[0]
    if len(args) > 1 and isinstance(args[1], Literal) and isinstance(args[1].value, int):
        most = args[1].value if args[1].value >= 0 else UNBOUNDED
    return scaled(sizes[0], 0.2), most


def _join(asked: CallContext, sizes: list[int]) -> Costs:
    target = asked.node.target
    assert target is not None
    size = times(sizes[0], asked.coster.elements(target))
    if len(sizes) > 1:
        size = plus(size, times(sizes[1], max(sizes[0] - 1, 0)))
    return scaled(size, 0.1), size


def _allocating(factor: float, size: int) -> tuple[int, int]:
    return plus(scaled(size, factor), 11), size


def _whole(node: CelNode, otherwise: int) -> int:
    if isinstance(node, Literal) and type(node.value) is int:
        return max(0, node.value)
    return otherwise


def _slice(asked: CallContext, sizes: list[int]) -> Costs:
    start, end = asked.node.args
    return _allocating(1, (_whole(end, sizes[0]) - _whole(start, 0)) % (UNBOUNDED + 1))


def _flatten(asked: CallContext, sizes: list[int]) -> Costs:
    args = asked.node.args
    return _allocating(float(_whole(args[0], UNBOUNDED)) if args else 1.0, sizes[0])


def _matched(sizes: list[int]) -> int:
    return times(scaled(plus(sizes[0], 1), 0.1), scaled(sizes[1], 0.25))


def _once(sizes: list[int], which: int = 0) -> int:
    """The cost of reading one of the operands once."""
    return scaled(sizes[which], 0.1)


def _sorted(asked: CallContext, sizes: list[int]) -> Costs:
    keys = asked.overload.params[-1].params[0].kind
    return _allocating(2.1 if keys in _TEXTUAL else 2.0, times(sizes[-1], sizes[-1]))


CALLS: dict[str, CostEstimator] = {
    "check": lambda asked, sizes: (350_000, None),
    **dict.fromkeys(
        ("fieldSelector", "labelSelector"),
        lambda asked, sizes: (plus(10, _once(sizes, 1), times(scaled(sizes[1], 0.5), 50)), None),
    ),
    **dict.fromkeys(("isSorted", "sum", "max", "min", "indexOf", "lastIndexOf"), _each),
    **dict.fromkeys(
        ("url", "jsonpatch.escapeKey", "lowerAscii", "upperAscii", "substring", "trim", "bytes_to_string"),
        lambda asked, sizes: (_once(sizes), sizes[0]),
    ),
    "replace": _replace,
    "split": _split,
    "join": _join,
    **dict.fromkeys(("find", "findAll"), lambda asked, sizes: (_matched(sizes), sizes[0])),
    **dict.fromkeys(
        ("cidr", "isIP", "isCIDR", "quantity", "isQuantity", "semver", "isSemver", "string_format"),
        lambda asked, sizes: (_once(sizes), None),
    ),
    "ip": lambda asked, sizes: (1 if asked.overload.id == "cidr_ip" else _once(sizes), None),
    "ip.isCanonical": lambda asked, sizes: (scaled(sizes[0], 0.2), None),
    "containsIP": lambda asked, sizes: (
        plus(4, _once(sizes, 1) if asked.overload.id == "cidr_contains_ip_string" else 0),
        None,
    ),
    "containsCIDR": lambda asked, sizes: (
        plus(4 + 2 + 1, _once(sizes, 1) if asked.overload.id == "cidr_contains_cidr_string" else 0),
        None,
    ),
    "validate": lambda asked, sizes: (scaled(_once(sizes, 1), 128 * 0.25), None),
    "string_to_bytes": lambda asked, sizes: (_once(sizes), times(sizes[0], 4)),
    "strings_quote": lambda asked, sizes: (_once(sizes), plus(times(sizes[0], 2), 2)),
    # The estimate depends on the affix, unlike the actual cost.
    **dict.fromkeys(("starts_with_string", "ends_with_string"), lambda asked, sizes: (_once(sizes, 1), None)),
    "in_list": lambda asked, sizes: (sizes[1], None),
    "matches_string": lambda asked, sizes: (_matched(sizes), None),
    "contains_string": lambda asked, sizes: (times(_once(sizes), _once(sizes, 1)), None),
    **dict.fromkeys(("_<_", "_<=_", "_>_", "_>=_"), lambda asked, sizes: (1, None)),
    **dict.fromkeys(
        (
            "_!=_",
            *(
                f"{name}_{kind}"
                for name in ("less", "less_equals", "greater", "greater_equals")
                for kind in ("string", "bytes")
            ),
        ),
        lambda asked, sizes: (scaled(min(sizes), 0.1), None),
    ),
    "_==_": _equal,
    **dict.fromkeys(
        ("list_sets_contains_list", "list_sets_intersects_list"),
        lambda asked, sizes: (plus(1, times(sizes[0], sizes[1])), None),
    ),
    "list_sets_equivalent_list": lambda asked, sizes: (plus(1, times(times(sizes[0], sizes[1]), 2)), None),
    "list_slice": _slice,
    "lists_range": lambda asked, sizes: _allocating(1, _whole(asked.node.args[0], UNBOUNDED)),
    **dict.fromkeys(("list_flatten", "list_flatten_int"), _flatten),
    "list_reverse": lambda asked, sizes: _allocating(1, sizes[0]),
    "list_distinct": lambda asked, sizes: _allocating(2.0, times(sizes[0], sizes[0])),
    **dict.fromkeys(("sort", "@sortByAssociatedKeys"), _sorted),
}
