"""Macros: `has`, the loops over lists and maps, and `optMap`.

Each is expanded to the same loop as in cel-go, since users see the loop's cost.
"""

from collections.abc import Callable
from functools import partial

from apimachinery.cel.ast import Call, CelNode, Comprehension, Ident, ListNode, Literal, MapNode, Select

ACCU = "@result"
_RESERVED_NAMES = frozenset({ACCU, "__result__"})


class MacroError(Exception):
    """The arguments do not fit the macro."""

    def __init__(self, offset: int, message: str) -> None:
        super().__init__(message)
        self.offset = offset
        self.message = message


Expander = Callable[[int, CelNode, list[CelNode]], CelNode]


def expand_macro(
    offset: int, function: str, target: CelNode | None, args: list[CelNode], binds: bool = False
) -> CelNode | None:
    """Returns the syntax tree that a CEL macro call expands to, or None if the call is not a macro.

    `binds` enables `cel.bind(name, value, result)`. Raises MacroError for invalid arguments.
    """
    if target is None:
        return _has(offset, args[0]) if function == "has" and len(args) == 1 else None
    if binds and function == "bind" and isinstance(target, Ident) and target.name == "cel" and len(args) == 3:
        if not isinstance(args[0], Ident):
            raise MacroError(target.offset, "cel.bind() variable names must be simple identifiers")
        return _bind_variable(offset, args[0].name, args[1], Ident(offset, args[0].name), args[2])
    macro, counts = _MACROS.get(function, (None, ()))
    return macro(offset, target, args) if macro is not None and len(args) in counts else None


def _has(offset: int, arg: CelNode) -> CelNode:
    if not isinstance(arg, Select) or arg.optional:
        raise MacroError(arg.offset, "invalid argument to has() macro")
    return Select(offset, arg.operand, arg.field, test=True)


def _variable_name(node: CelNode, message: str) -> str:
    if not isinstance(node, Ident):
        raise MacroError(node.offset, message)
    if node.name in _RESERVED_NAMES:
        raise MacroError(node.offset, "iteration variable overwrites accumulator variable")
    return node.name


def _two_variable_names(args: list[CelNode]) -> tuple[str, str]:
    message = "argument must be a simple name"
    first = _variable_name(args[0], message)
    second = _variable_name(args[1], message)
    if first == second:
        raise MacroError(args[1].offset, f"duplicate variable name: {first}")
    return first, second


def _variables(args: list[CelNode]) -> tuple[str, str, CelNode]:
    """The loop's variables (the second is "" if there is only one) and the predicate."""
    if len(args) == 2:
        return _variable_name(args[0], "argument must be a simple name"), "", args[1]
    return *_two_variable_names(args), args[2]


def _quantifier(offset: int, target: CelNode, args: list[CelNode], every: bool) -> CelNode:
    """`all` if `every`, otherwise `exists`."""
    first, second, predicate = _variables(args)
    accu = Ident(offset, ACCU)
    condition = Call(offset, "@not_strictly_false", None, [accu if every else Call(offset, "!_", None, [accu])])
    step = Call(offset, "_&&_" if every else "_||_", None, [accu, predicate])
    return Comprehension(offset, target, first, second, ACCU, Literal(offset, every), condition, step, accu)


def _exists_one(offset: int, target: CelNode, args: list[CelNode]) -> CelNode:
    first, second, predicate = _variables(args)
    accu = Ident(offset, ACCU)
    one = Literal(offset, 1)
    step = Call(offset, "_?_:_", None, [predicate, Call(offset, "_+_", None, [accu, one]), accu])
    result = Call(offset, "_==_", None, [accu, one])
    start = Literal(offset, 0)
    condition = Literal(offset, True)
    return Comprehension(offset, target, first, second, ACCU, start, condition, step, result)


def _collect(
    offset: int,
    target: CelNode,
    names: tuple[str, str],
    predicate: CelNode | None,
    step: CelNode,
    init: CelNode | None = None,
) -> CelNode:
    accu = Ident(offset, ACCU)
    if predicate is not None:
        step = Call(offset, "_?_:_", None, [predicate, step, accu])
    start = init or ListNode(offset, [])
    return Comprehension(offset, target, *names, ACCU, start, Literal(offset, True), step, accu)


def _append(offset: int, element: CelNode) -> CelNode:
    return Call(offset, "_+_", None, [Ident(offset, ACCU), ListNode(offset, [element])])


def _map(offset: int, target: CelNode, args: list[CelNode]) -> CelNode:
    name = _variable_name(args[0], "argument is not an identifier")
    predicate = args[1] if len(args) == 3 else None
    return _collect(offset, target, (name, ""), predicate, _append(offset, args[-1]))


def _filter(offset: int, target: CelNode, args: list[CelNode]) -> CelNode:
    name = _variable_name(args[0], "argument is not an identifier")
    return _collect(offset, target, (name, ""), args[1], _append(offset, args[0]))


def _transform_list(offset: int, target: CelNode, args: list[CelNode]) -> CelNode:
    predicate = args[2] if len(args) == 4 else None
    return _collect(offset, target, _two_variable_names(args), predicate, _append(offset, args[-1]))


def _transform_entry(offset: int, target: CelNode, args: list[CelNode], *key: CelNode) -> CelNode:
    predicate = args[2] if len(args) == 4 else None
    step = Call(offset, "cel.@mapInsert", None, [Ident(offset, ACCU), *key, args[-1]])
    return _collect(offset, target, _two_variable_names(args), predicate, step, MapNode(offset, []))


def _bind_variable(offset: int, name: str, value: CelNode, accu: CelNode, result: CelNode) -> CelNode:
    """The `result`, in which `name` stands for the value."""
    return Comprehension(offset, ListNode(offset, []), "#unused", "", name, value, Literal(offset, False), accu, result)


def _bind_optional_value(offset: int, target: CelNode, args: list[CelNode], macro: str) -> CelNode:
    """The second argument, with the optional's value bound to the first argument's name."""
    if not isinstance(args[0], Ident):
        raise MacroError(args[0].offset, f"{macro}() variable name must be a simple identifier")
    name = args[0].name
    value = Call(offset, "value", target, [])
    return _bind_variable(offset, name, value, Ident(offset, name), args[1])


def _when_present(offset: int, target: CelNode, then: CelNode) -> CelNode:
    present = Call(offset, "hasValue", target, [])
    return Call(offset, "_?_:_", None, [present, then, Call(offset, "optional.none", None, [])])


def _opt_map(offset: int, target: CelNode, args: list[CelNode]) -> CelNode:
    bound = _bind_optional_value(offset, target, args, "optMap")
    return _when_present(offset, target, Call(offset, "optional.of", None, [bound]))


def _sort_by(offset: int, target: CelNode, args: list[CelNode]) -> CelNode:
    values = Ident(offset, "@__sortBy_input__")
    if isinstance(target, Literal | MapNode):
        message = "sortBy can only be applied to a list, identifier, comprehension, call or select expression"
        raise MacroError(target.offset, message)
    call = Call(offset, "@sortByAssociatedKeys", values, [_map(offset, values, args)])
    return _bind_variable(offset, values.name, target, values, call)


#: With the numbers of arguments that each takes.
_MACROS: dict[str, tuple[Expander, tuple[int, ...]]] = {
    "all": (partial(_quantifier, every=True), (2, 3)),
    "exists": (partial(_quantifier, every=False), (2, 3)),
    "exists_one": (_exists_one, (2, 3)),
    "existsOne": (_exists_one, (2, 3)),
    "map": (_map, (2, 3)),
    "filter": (_filter, (2,)),
    "transformList": (_transform_list, (3, 4)),
    "transformMap": (lambda offset, target, args: _transform_entry(offset, target, args, args[0]), (3, 4)),
    "transformMapEntry": (_transform_entry, (3, 4)),
    "sortBy": (_sort_by, (2,)),
    "optMap": (_opt_map, (2,)),
    "optFlatMap": (
        lambda at, target, args: _when_present(at, target, _bind_optional_value(at, target, args, "optFlatMap")),
        (2,),
    ),
}
