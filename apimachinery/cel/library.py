"""How functions are declared: their signature, the Python code to run, and their cost.

A function is registered in a `Library` with its signature in CEL's notation, `contains(string, string) -> bool`. For a
`method`, the first parameter is the value before the dot.
"""

import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, TypeVar

from apimachinery.cel import types
from apimachinery.cel.errors import no_such_overload
from apimachinery.cel.types import CelKind, Type
from apimachinery.cel.values import CEL_TYPES, Opaque, Optional, TypedObject, type_name

#: Arguments and result -> cost.
Cost = Callable[[tuple[Any, ...], Any], int]
F = TypeVar("F", bound=Callable[..., Any])


@dataclass(frozen=True, slots=True, eq=False)
class Overload:
    """One signature of a CEL function.

    `cost` is its runtime cost: a number, or a function of the arguments and the result.
    """

    function: str
    id: str
    member: bool
    params: tuple[Type, ...]
    result: Type
    run: Callable[..., Any]
    cost: int | Cost


#: All overloads, by the name of their function.
Functions = Mapping[str, Sequence[Overload]]


class Library:
    """A group of CEL functions and types, such as the string or the network library."""

    def __init__(self, named: Mapping[str, Type] | None = None) -> None:
        self.named_types: dict[str, Type] = dict(named or {})
        self._declared: list[Callable[[], Overload]] = []
        self._overloads: tuple[Overload, ...] = ()

    @property
    def overloads(self) -> tuple[Overload, ...]:
        """Returns the overloads. Parsed on first use: most processes need none, and it takes milliseconds."""
        if len(self._overloads) < len(self._declared):
            self._overloads = tuple(read() for read in self._declared)
        return self._overloads

    def function(self, signature: str, overload_id: str, cost: int | Cost = 1) -> Callable[[F], F]:
        return self._register(signature, overload_id, cost, member=False)

    def method(self, signature: str, overload_id: str, cost: int | Cost = 1) -> Callable[[F], F]:
        return self._register(signature, overload_id, cost, member=True)

    def _register(self, signature: str, overload_id: str, cost: int | Cost, *, member: bool) -> Callable[[F], F]:
        def decorator(run: F) -> F:
            def read() -> Overload:
                match = _SIGNATURE.fullmatch(signature)
                assert match is not None, signature
                params = tuple(parse_type(part, self.named_types) for part in _split_params(match["params"]))
                result = parse_type(match["result"], self.named_types)
                return Overload(match["name"], overload_id, member, params, result, run, cost)

            self._declared.append(read)
            return run

        return decorator


_SIGNATURE = re.compile(r"(?P<name>.+?)\((?P<params>.*)\) -> (?P<result>.+)")
_BASE: dict[str, Type] = {
    each.name: each
    for each in (
        types.BOOL, types.INT, types.UINT, types.DOUBLE, types.STRING, types.BYTES, types.TIMESTAMP, types.DURATION,
        types.DYN, types.NULL, types.TYPE,
    )
}  # fmt: skip


def parse_type(text: str, named: Mapping[str, Type]) -> Type:
    known = _BASE.get(text) or named.get(text)
    if known is not None:
        return known
    if len(text) == 1:
        return types.type_parameter(text)
    head, _, rest = text.partition("<")
    inner = [parse_type(part, named) for part in _split_params(rest[:-1])]
    if head == "list":
        return types.list_of(inner[0])
    if head == "map":
        return types.map_of(*inner)
    assert head == "optional", text
    return types.optional_of(inner[0])


def _split_params(text: str) -> list[str]:
    parts = [""]
    level = 0
    for char in text:
        level += (char == "<") - (char == ">")
        if char == "," and level == 0:
            parts.append("")
        else:
            parts[-1] += char
    return [part.strip() for part in parts if part.strip()]


_CLASSES = {cel_type.kind: python_type for python_type, cel_type in CEL_TYPES.items() if not cel_type.params}


def accepts_python_type(cel_type: Type, python_type: type) -> bool:
    """Returns whether instances of `python_type` can be values of `cel_type`. Element types are not checked."""
    kind = cel_type.kind
    if kind in {CelKind.DYN, CelKind.PARAM}:
        return True
    exact = _CLASSES.get(kind)
    if exact is not None:
        return python_type is exact
    if kind is CelKind.LIST:
        return issubclass(python_type, list)
    if kind is CelKind.MAP:
        return issubclass(python_type, Mapping)
    if types.is_optional(cel_type):
        return python_type is Optional
    if issubclass(python_type, Opaque):
        return bool(python_type.cel_type.name == cel_type.name)
    return kind is CelKind.STRUCT and (python_type is TypedObject or issubclass(python_type, Mapping))


def make_overload_resolver(
    name: str, overloads: Iterable[Overload]
) -> Callable[..., tuple[Callable[..., Any], int | Cost]]:
    """Returns a function that selects an overload by the runtime types of the arguments, with caching."""
    candidates = tuple(overloads)
    by_arg_types: dict[tuple[type, ...], Overload] = {}

    def resolve(*args: Any) -> tuple[Callable[..., Any], int | Cost]:
        kinds = tuple(map(type, args))
        found = by_arg_types.get(kinds)
        if found is None:
            matching = (
                overload
                for overload in candidates
                if len(kinds) == len(overload.params) and all(map(accepts_python_type, overload.params, kinds))
            )
            found = next(matching, None)
            if found is None:
                # In upstream, operators are methods of the values, and their errors do not list the arguments.
                raise no_such_overload(
                    "" if "_" in (name[0], name[-1]) else f"{name}({', '.join(map(type_name, args))})"
                )
            by_arg_types[kinds] = found
        return found.run, found.cost

    return resolve
