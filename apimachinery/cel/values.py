"""The values of expressions: JSON values as Python objects, and some types that JSON lacks.

int (of 64 bits), `UInt`, float, str, bytes, bool, None, list and any Mapping represent themselves. Compare them with
`equal`, never with Python's `==`, which considers True equal to 1. The functions at the end read parts of values:
fields, indexes, presence, membership.
"""

from collections.abc import Mapping
from typing import Any, ClassVar, Final

from apimachinery.cel import types
from apimachinery.cel.errors import CelError
from apimachinery.cel.types import Type

INT_MIN: Final = -(1 << 63)
INT_MAX: Final = (1 << 63) - 1
UINT_MAX: Final = (1 << 64) - 1


class UInt(int):
    """An unsigned integer. Arithmetic returns plain ints, which the caller must convert back."""

    __slots__ = ()

    def __repr__(self) -> str:
        return f"{int(self)}u"


class Opaque:
    """The base class of opaque CEL values, such as IPs and quantities, which only their library's functions can
    inspect.

    They are compared with Python's `==`.
    """

    __slots__ = ()
    cel_type: ClassVar[Type]


class Optional:
    """An optional value; `NONE` is the only empty one."""

    __slots__ = ("present", "value")

    def __init__(self, value: Any, *, present: bool = True) -> None:
        self.value = value
        self.present = present

    def get(self) -> Any:
        if not self.present:
            raise CelError("optional.none() dereference")
        return self.value


NONE: Final = Optional(None, present=False)

CEL_TYPES: dict[type, Type] = {
    bool: types.BOOL,
    int: types.INT,
    UInt: types.UINT,
    float: types.DOUBLE,
    str: types.STRING,
    bytes: types.BYTES,
    type(None): Type(types.CelKind.NULL, "null_type"),
    list: types.list_of(types.DYN),
    dict: types.map_of(types.DYN, types.DYN),
    Optional: types.optional_of(types.DYN),
    Type: types.TYPE,
}


class TypedObject(dict[str, Any]):
    """A CEL object of a named type, created by an object literal such as `Name{field: value}`."""

    __slots__ = ("name",)

    def __init__(self, name: str, fields: Mapping[str, Any]) -> None:
        super().__init__(fields)
        self.name = name


class NullableObject(dict[str, Any]):
    """An object whose fields may be null. These read as absent, but count for its size, and so in comparisons."""

    __slots__ = ()

    def get(self, key: str, default: Any = None) -> Any:
        return default if (found := super().get(key)) is None else found

    def __contains__(self, key: Any) -> bool:
        return self.get(key) is not None


class KeyedList(list[Any]):
    """A CEL list whose `x-kubernetes-list-type` is set (empty `keys`) or map.

    Comparisons ignore the order of its items.
    """

    __slots__ = ("keys",)

    def __init__(self, items: list[Any], keys: tuple[str, ...]) -> None:
        super().__init__(items)
        self.keys = keys

    def key(self, item: Any) -> Any:
        return tuple(item.get(key) for key in self.keys) if self.keys and isinstance(item, Mapping) else item

    def concat(self, other: list[Any]) -> list[Any]:
        """Concatenates two lists with set or map semantics.

        New elements of `other` are appended. In a map list, they also replace elements with the same key.
        """
        result = list(self)
        for item in other:
            position = next(
                (index for index, existing in enumerate(result) if equal(self.key(existing), self.key(item))), None
            )
            if position is None:
                result.append(item)
            elif self.keys:
                result[position] = item
        return KeyedList(result, self.keys)

    def equals_unordered(self, other: list[Any]) -> bool:
        """Compares two lists of equal length, ignoring order; takes quadratic time."""
        directions = (self, other), (other, self)  # a repeated element hides that another one is missing
        return all(any(equal(left, right) for right in target) for source, target in directions for left in source)


def type_of(value: Any) -> Type:
    found = CEL_TYPES.get(type(value))
    if found is not None:
        return found
    if isinstance(value, Opaque):
        return value.cel_type
    if isinstance(value, TypedObject):
        return types.struct(value.name)
    if isinstance(value, list):
        return CEL_TYPES[list]
    return CEL_TYPES[dict] if isinstance(value, Mapping) else types.DYN


def type_name(value: Any) -> str:
    """The name of a value's type in messages."""
    return type_of(value).name


def equal(left: Any, right: Any) -> bool:
    """CEL's equality: compares numbers of different types, and other values only with the same type."""
    kind = type(left)
    if kind is type(right) and kind in _SIMPLE:
        return bool(left == right)
    if kind in _NUMBERS:
        return type(right) in _NUMBERS and bool(left == right)
    if isinstance(left, list):
        if not isinstance(right, list) or len(left) != len(right):
            return False
        return all(map(equal, left, right)) or (isinstance(left, KeyedList) and left.equals_unordered(right))
    if isinstance(left, Mapping):
        if not isinstance(right, Mapping) or len(left) != len(right):
            return False
        return all(equal(left.get(key, MISSING), right.get(key, MISSING)) for key in {*left, *right})
    if isinstance(left, Optional):
        if not isinstance(right, Optional) or left.present != right.present:
            return False
        return not left.present or equal(left.value, right.value)
    if isinstance(left, Type):
        if not isinstance(right, Type) or left.kind is not right.kind:
            return False
        return left.kind not in {types.CelKind.STRUCT, types.CelKind.OPAQUE} or left.name == right.name
    return kind is type(right) and bool(left == right)


_SIMPLE = frozenset({str, int, bool, float, bytes, UInt, type(None)})
_NUMBERS = frozenset({int, float, UInt})


def map_lookup(mapping: Mapping[Any, Any], key: Any) -> Any:
    """The value for a key, or `MISSING`. Whole numbers match across number types; True does not match 1."""
    kind = type(key)
    if kind is str:
        return mapping.get(key, MISSING)
    if kind is bool or kind in _NUMBERS:
        if key != key or key not in mapping:
            return MISSING
        # In a Python dict True and 1 are the same key, so check the type of the key that is present.
        if any(existing == key and (type(existing) is bool) == (kind is bool) for existing in mapping):
            return mapping[key]
    return MISSING


class _Missing:
    """Distinguishes a missing value from null."""


MISSING: Final = _Missing()


def is_zero(value: Any) -> bool:
    """Whether `optional.ofNonZeroValue` treats the value as empty."""
    if value is None or isinstance(value, Optional):
        return value is None or not value.present
    zero = getattr(value, "is_zero", None)
    if zero is not None:
        return bool(zero())
    return isinstance(value, bool | int | float | str | bytes | list | Mapping) and not value


def size_of(value: Any) -> int:
    """Returns the size of a CEL value for cost accounting: its number of characters, bytes or elements, otherwise 1."""
    kind = type(value)
    if kind is str or kind is list or kind is dict or kind is bytes:
        return len(value)
    if isinstance(value, Optional):
        return size_of(value.value) if value.present else 1
    size = getattr(value, "cel_size", None)
    if size is not None:
        return int(size())
    return len(value) if isinstance(value, Mapping | list) else 1


def get_member(operand: Any, key: Any) -> Any:
    """Evaluates the CEL expression `operand.key` or `operand[key]`. Raises CelError if the key or index is absent."""
    if isinstance(operand, Optional):
        return optional_member(operand, key)
    found = lookup(operand, key)
    if found is MISSING:
        if isinstance(operand, list):
            raise CelError(f"index out of bounds: {format_value(key)}")
        raise CelError(f"no such key: {format_value(key)}")
    return found


def optional_member(operand: Any, key: Any) -> Any:
    """Evaluates the CEL expression `operand.?key` or `operand[?key]` to an optional value."""
    if isinstance(operand, Optional):
        if not operand.present:
            return NONE
        operand = operand.value
    found = lookup(operand, key)
    return NONE if found is MISSING else Optional(found)


def has_member(operand: Any, key: str) -> bool:
    """Evaluates the CEL presence test `has(operand.key)`."""
    if isinstance(operand, Optional):
        if not operand.present:
            return False
        operand = operand.value
    return lookup(operand, key) is not MISSING


def lookup(operand: Any, key: Any) -> Any:
    """Returns a list element or map value, or MISSING. Only lists check the type of the key."""
    if isinstance(operand, list):
        index = _index(key)
        return operand[index] if 0 <= index < len(operand) else MISSING
    if isinstance(operand, Mapping):
        return map_lookup(operand, key)
    return MISSING


def _index(key: Any) -> int:
    kind = type(key)
    if kind is int or kind is UInt:
        return int(key)
    if kind is float:
        if key == key and abs(key) < 2**63 and int(key) == key:
            return int(key)
        raise CelError(f"unsupported index value {format_value(key)} in list")
    raise CelError(f"unsupported index type '{type_name(key)}' in list")


def contains(element: Any, container: Any) -> bool:
    """Evaluates CEL's `in` operator on a list or map."""
    if isinstance(container, list):
        return any(equal(element, each) for each in container)
    if isinstance(container, Mapping):
        return element in container if isinstance(element, str) else map_lookup(container, element) is not MISSING
    raise CelError("no such overload")


def format_value(value: Any) -> str:
    """Formats a value for an error message, as Go prints it."""
    if value is None:
        return "null"
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, UInt):
        return str(int(value))
    return f"{value:g}" if isinstance(value, float) else str(value)
