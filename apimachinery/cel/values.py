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
    """A value that only the functions of its library can read. Equality is Python's."""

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

PLAIN: dict[type, Type] = {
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
    """An object of a declared type that an expression has created."""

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
    """A list whose schema says that it is a set (no `keys`) or a map: comparisons ignore the order."""

    __slots__ = ("keys",)

    def __init__(self, items: list[Any], keys: tuple[str, ...]) -> None:
        super().__init__(items)
        self.keys = keys

    def key(self, item: Any) -> Any:
        return tuple(item.get(key) for key in self.keys) if self.keys and isinstance(item, Mapping) else item

    def joined(self, other: list[Any]) -> list[Any]:
        """Concatenates two lists with set or map semantics.

        New elements of `other` are appended. In a map list, they also replace elements with the same key.
        """
        found = list(self)
        for item in other:
            place = next((at for at, one in enumerate(found) if equal(self.key(one), self.key(item))), None)
            if place is None:
                found.append(item)
            elif self.keys:
                found[place] = item
        return KeyedList(found, self.keys)

    def same(self, other: list[Any]) -> bool:
        """Compares two lists of equal length, ignoring order; takes quadratic time."""
        ways = (self, other), (other, self)  # a repeated element hides that another one is missing
        return all(any(equal(one, two) for two in there) for here, there in ways for one in here)


def type_of(value: Any) -> Type:
    found = PLAIN.get(type(value))
    if found is not None:
        return found
    if isinstance(value, Opaque):
        return value.cel_type
    if isinstance(value, TypedObject):
        return types.struct(value.name)
    if isinstance(value, list):
        return PLAIN[list]
    return PLAIN[dict] if isinstance(value, Mapping) else types.DYN


def type_name(value: Any) -> str:
    """The name of a value's type in messages."""
    return type_of(value).name


def equal(one: Any, other: Any) -> bool:
    """CEL's equality: compares numbers of different types, and other values only with the same type."""
    kind = type(one)
    if kind is type(other) and kind in _SIMPLE:
        return bool(one == other)
    if kind in _NUMBERS:
        return type(other) in _NUMBERS and bool(one == other)
    if isinstance(one, list):
        if not isinstance(other, list) or len(one) != len(other):
            return False
        return all(map(equal, one, other)) or (isinstance(one, KeyedList) and one.same(other))
    if isinstance(one, Mapping):
        if not isinstance(other, Mapping) or len(one) != len(other):
            return False
        return all(equal(one.get(key, MISSING), other.get(key, MISSING)) for key in {*one, *other})
    if isinstance(one, Optional):
        if not isinstance(other, Optional) or one.present != other.present:
            return False
        return not one.present or equal(one.value, other.value)
    if isinstance(one, Type):
        if not isinstance(other, Type) or one.kind is not other.kind:
            return False
        return one.kind not in {types.CelKind.STRUCT, types.CelKind.OPAQUE} or one.name == other.name
    return kind is type(other) and bool(one == other)


_SIMPLE = frozenset({str, int, bool, float, bytes, UInt, type(None)})
_NUMBERS = frozenset({int, float, UInt})


def find(table: Mapping[Any, Any], key: Any) -> Any:
    """The value for a key, or `MISSING`. Whole numbers match across number types; True does not match 1."""
    kind = type(key)
    if kind is str:
        return table.get(key, MISSING)
    if kind is bool or kind in _NUMBERS:
        if key != key or key not in table:
            return MISSING
        # In a Python dict True and 1 are the same key, so check the type of the key that is present.
        if any(same == key and (type(same) is bool) == (kind is bool) for same in table):
            return table[key]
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
    """The size that costs depend on: characters, bytes or elements; 1 for everything else."""
    kind = type(value)
    if kind is str or kind is list or kind is dict or kind is bytes:
        return len(value)
    if isinstance(value, Optional):
        return size_of(value.value) if value.present else 1
    size = getattr(value, "cel_size", None)
    if size is not None:
        return int(size())
    return len(value) if isinstance(value, Mapping | list) else 1


def member(holder: Any, key: Any) -> Any:
    """Evaluates `holder.key` or `holder[key]`. Raises CelError if the key or index is absent."""
    if isinstance(holder, Optional):
        return optional_member(holder, key)
    found = lookup(holder, key)
    if found is MISSING:
        if isinstance(holder, list):
            raise CelError(f"index out of bounds: {shown(key)}")
        raise CelError(f"no such key: {shown(key)}")
    return found


def optional_member(holder: Any, key: Any) -> Any:
    """Evaluates `holder.?key` or `holder[?key]` to an optional value."""
    if isinstance(holder, Optional):
        if not holder.present:
            return NONE
        holder = holder.value
    found = lookup(holder, key)
    return NONE if found is MISSING else Optional(found)


def present(holder: Any, key: str) -> bool:
    """Evaluates `has(holder.key)`."""
    if isinstance(holder, Optional):
        if not holder.present:
            return False
        holder = holder.value
    return lookup(holder, key) is not MISSING


def lookup(holder: Any, key: Any) -> Any:
    """Returns a list element or map value, or MISSING. Only lists check the type of the key."""
    if isinstance(holder, list):
        index = _index(key)
        return holder[index] if 0 <= index < len(holder) else MISSING
    if isinstance(holder, Mapping):
        return find(holder, key)
    return MISSING


def _index(key: Any) -> int:
    kind = type(key)
    if kind is int or kind is UInt:
        return int(key)
    if kind is float:
        if key == key and abs(key) < 2**63 and int(key) == key:
            return int(key)
        raise CelError(f"unsupported index value {shown(key)} in list")
    raise CelError(f"unsupported index type '{type_name(key)}' in list")


def contains(what: Any, holder: Any) -> bool:
    """Evaluates CEL's `in` operator on a list or map."""
    if isinstance(holder, list):
        return any(equal(what, each) for each in holder)
    if isinstance(holder, Mapping):
        return what in holder if isinstance(what, str) else find(holder, what) is not MISSING
    raise CelError("no such overload")


def shown(value: Any) -> str:
    """Formats a value for an error message, as Go prints it."""
    if value is None:
        return "null"
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, UInt):
        return str(int(value))
    return f"{value:g}" if isinstance(value, float) else str(value)
