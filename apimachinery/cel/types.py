"""The types of CEL, and which types can be assigned to which.

An object type (`CelKind.STRUCT`) gets its fields from `ObjectTypes`, since types refer to each other in cycles.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from enum import Enum
from typing import Final


class CelKind(Enum):
    """The category of a type; opaque types are compared by name."""

    DYN = "dyn"
    ERROR = "!error!"
    NULL = "null"
    BOOL = "bool"
    INT = "int"
    UINT = "uint"
    DOUBLE = "double"
    STRING = "string"
    BYTES = "bytes"
    TIMESTAMP = "timestamp"
    DURATION = "duration"
    LIST = "list"
    MAP = "map"
    TYPE = "type"
    STRUCT = "struct"
    OPAQUE = "opaque"
    PARAM = "param"


@dataclass(frozen=True, slots=True)
class Type:
    """A CEL type. Equal types are the same object, and `str()` returns the notation of cel-go's error messages."""

    kind: CelKind
    name: str
    params: "tuple[Type, ...]" = ()

    def __str__(self) -> str:
        if not self.params:
            return self.name
        return f"{self.name}({', '.join(map(str, self.params))})"


DYN: Final = Type(CelKind.DYN, "dyn")
ERROR: Final = Type(CelKind.ERROR, "!error!")
NULL: Final = Type(CelKind.NULL, "null")
BOOL: Final = Type(CelKind.BOOL, "bool")
INT: Final = Type(CelKind.INT, "int")
UINT: Final = Type(CelKind.UINT, "uint")
DOUBLE: Final = Type(CelKind.DOUBLE, "double")
STRING: Final = Type(CelKind.STRING, "string")
BYTES: Final = Type(CelKind.BYTES, "bytes")
TIMESTAMP: Final = Type(CelKind.TIMESTAMP, "timestamp")
DURATION: Final = Type(CelKind.DURATION, "duration")
TYPE: Final = Type(CelKind.TYPE, "type")


def list_of(element: Type) -> Type:
    return Type(CelKind.LIST, "list", (element,))


def map_of(key: Type, value: Type) -> Type:
    return Type(CelKind.MAP, "map", (key, value))


def type_of(cel_type: Type) -> Type:
    return Type(CelKind.TYPE, "type", (cel_type,))


def optional_of(cel_type: Type) -> Type:
    return Type(CelKind.OPAQUE, "optional_type", (cel_type,))


def struct(name: str) -> Type:
    return Type(CelKind.STRUCT, name)


def opaque(name: str) -> Type:
    return Type(CelKind.OPAQUE, name)


def type_parameter(name: str) -> Type:
    return Type(CelKind.PARAM, name)


@dataclass(frozen=True, slots=True)
class FieldType:
    """A field of an object: its type, and its name in the data if expressions spell it differently."""

    type: Type
    key: str


def fields(**named: Type) -> dict[str, FieldType]:
    """Declares object fields whose CEL names equal their JSON names."""
    return {name: FieldType(cel_type, name) for name, cel_type in named.items()}


class ObjectTypes:
    """The object types an environment knows: name -> field as written in expressions -> type."""

    def __init__(self, structs: Mapping[str, Mapping[str, FieldType]] | None = None) -> None:
        self.structs: dict[str, Mapping[str, FieldType]] = dict(structs or {})

    def has_type(self, name: str) -> bool:
        return name in self.structs

    def field(self, name: str, field_name: str) -> FieldType | None:
        fields = self.structs.get(name)
        return fields.get(field_name) if fields is not None else None


#: The names that are values of type `type` in every expression.
TYPE_NAMES: Final[dict[str, Type]] = {
    "bool": type_of(BOOL),
    "bytes": type_of(BYTES),
    "double": type_of(DOUBLE),
    "google.protobuf.Duration": type_of(DURATION),
    "google.protobuf.Timestamp": type_of(TIMESTAMP),
    "int": type_of(INT),
    "list": type_of(list_of(DYN)),
    "map": type_of(map_of(DYN, DYN)),
    "net.CIDR": type_of(opaque("net.CIDR")),
    "net.IP": type_of(opaque("net.IP")),
    "null_type": type_of(NULL),
    "optional_type": type_of(optional_of(DYN)),
    "string": type_of(STRING),
    "type": type_of(TYPE),
    "uint": type_of(UINT),
}

_NULLABLE = frozenset({CelKind.OPAQUE, CelKind.STRUCT, CelKind.DURATION, CelKind.TIMESTAMP, CelKind.NULL})
_WILDCARD_KINDS = frozenset({CelKind.DYN, CelKind.ERROR})


def is_optional(cel_type: Type) -> bool:
    return cel_type.kind is CelKind.OPAQUE and cel_type.name == "optional_type"


class TypeUnifier:
    """Infers the type parameters of a CEL expression by unification.

    A failed unification leaves the bindings unchanged.
    """

    def __init__(self) -> None:
        self._bound: dict[Type, Type] = {}
        self._count = 0

    def fresh(self) -> Type:
        self._count += 1
        return type_parameter(f"_var{self._count - 1}")

    def assignable(self, left: Type, right: Type) -> bool:
        return self.all_assignable((left,), (right,))

    def all_assignable(self, lefts: tuple[Type, ...], rights: tuple[Type, ...]) -> bool:
        if lefts == rights:
            return True
        before = dict(self._bound)
        if self._unify_all(lefts, rights):
            return True
        self._bound = before
        return False

    def substitute(self, cel_type: Type, *, to_dyn: bool = False) -> Type:
        """The type with known parameters replaced; with `to_dyn`, unknown ones become dyn."""
        bound = self._bound.get(cel_type)
        if bound is not None:
            return self.substitute(bound, to_dyn=to_dyn)
        if cel_type.kind is CelKind.PARAM:
            return DYN if to_dyn else cel_type
        if not cel_type.params:
            return cel_type
        return Type(
            cel_type.kind, cel_type.name, tuple(self.substitute(each, to_dyn=to_dyn) for each in cel_type.params)
        )

    def _unify_all(self, lefts: tuple[Type, ...], rights: tuple[Type, ...]) -> bool:
        return len(lefts) == len(rights) and all(
            self._unify(left, right) for left, right in zip(lefts, rights, strict=True)
        )

    def _unify(self, left: Type, right: Type) -> bool:
        if right.kind is CelKind.PARAM:
            valid, was_bound = self._bind(left, right)
            if valid:
                return True
            if was_bound:
                return False
        if left.kind is CelKind.PARAM:
            return self._bind(right, left)[0]
        if left.kind in _WILDCARD_KINDS or right.kind in _WILDCARD_KINDS:
            return True
        if left.kind is CelKind.NULL:
            return right.kind in _NULLABLE
        if right.kind is CelKind.NULL:
            return left.kind in _NULLABLE
        if left.kind is CelKind.TYPE:
            return right.kind is CelKind.TYPE
        return left.kind is right.kind and left.name == right.name and self._unify_all(left.params, right.params)

    def _bind(self, cel_type: Type, parameter: Type) -> tuple[bool, bool]:
        """Binds a type parameter. Returns whether that succeeded, and whether it was bound before."""
        if cel_type == parameter:
            return True, True
        bound = self._bound.get(parameter)
        if bound is not None:
            if bound == cel_type:
                return True, True
            if self._unify(cel_type, bound):
                general = most_general_type(cel_type, bound)
                if self._not_referenced_in(parameter, general):
                    self._bound[parameter] = general
                return True, True
            return False, True
        if self._not_referenced_in(parameter, cel_type):
            self._bound[parameter] = cel_type
            return True, False
        return False, False

    def _not_referenced_in(self, cel_type: Type, within: Type) -> bool:
        if cel_type == within:
            return False
        if within.kind is CelKind.PARAM:
            bound = self._bound.get(within)
            return bound is None or self._not_referenced_in(cel_type, bound)
        return all(self._not_referenced_in(cel_type, each) for each in within.params)


def most_general_type(left: Type, right: Type) -> Type:
    return left if _at_most_as_specific(left, right) else right


def _at_most_as_specific(left: Type, right: Type) -> bool:
    if left.kind in {CelKind.DYN, CelKind.PARAM}:
        return True
    if right.kind in {CelKind.DYN, CelKind.PARAM} or left.kind is not right.kind:
        return False
    if left.kind is CelKind.TYPE:
        return True
    return (
        left.name == right.name
        and len(left.params) == len(right.params)
        and all(_at_most_as_specific(a, b) for a, b in zip(left.params, right.params, strict=True))
    )
