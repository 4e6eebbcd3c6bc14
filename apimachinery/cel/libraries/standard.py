"""CEL's own functions and operators over numbers, text, lists and maps."""

import math
import operator
from collections.abc import Callable
from decimal import Decimal
from typing import Any

from apimachinery.cel import comprehensions
from apimachinery.cel.errors import CelError, CostExceededError, no_such_overload
from apimachinery.cel.library import Library
from apimachinery.cel.regex import search
from apimachinery.cel.time_values import Duration, Timestamp, duration, parse_duration, parse_timestamp, timestamp
from apimachinery.cel.values import INT_MAX, INT_MIN, UINT_MAX, KeyedList, UInt, type_name, type_of
from component_base.flags import parse_boolean

STANDARD = Library()
#: Longer lists are rejected: upstream's cost model does not count joining two lists.
MAX_LIST_LENGTH = 1_000_000


def string_scan_cost(size: int) -> int:
    """Returns the CEL runtime cost of scanning a string of `size` characters once."""
    return (size + 9) // 10


def first_arg_cost(args: tuple[Any, ...], _result: Any) -> int:
    return string_scan_cost(len(args[0]))


def both_args_cost(args: tuple[Any, ...], _result: Any) -> int:
    return string_scan_cost(len(args[0]) + len(args[1]))


def regex_cost(args: tuple[Any, ...], _result: Any) -> int:
    return string_scan_cost(len(args[0]) + 1) * ((len(args[1]) + 3) // 4)


def can_parse(parse: Callable[..., Any], *args: Any) -> bool:
    """Whether a conversion succeeds, for functions such as `isIP`."""
    try:
        parse(*args)
    except (CelError, ValueError):
        return False
    return True


def to_int(value: int) -> int:
    if not INT_MIN <= value <= INT_MAX:
        raise CelError("integer overflow")
    return int(value)


def to_uint(value: int) -> UInt:
    if not 0 <= value <= UINT_MAX:
        raise CelError("unsigned integer overflow")
    return UInt(value)


def _register_arithmetic() -> None:
    def divide(left: int, right: int) -> int:
        if right == 0:
            raise CelError("division by zero")
        return abs(left) // abs(right) * (1 if (left < 0) == (right < 0) else -1)

    def modulo(left: int, right: int) -> int:
        if right == 0:
            raise CelError("modulus by zero")
        return abs(left) % abs(right) * (-1 if left < 0 else 1)

    def divide_floats(left: float, right: float) -> float:
        if right != 0:
            return left / right
        if left == 0 or left != left:
            return math.nan
        return math.copysign(math.inf, left) * math.copysign(1.0, right)

    shared: dict[str, tuple[str, Callable[[Any, Any], Any]]] = {
        "_+_": ("add", operator.add),
        "_-_": ("subtract", operator.sub),
        "_*_": ("multiply", operator.mul),
    }
    for sign, (name, run) in (shared | {"_/_": ("divide", divide), "_%_": ("modulo", modulo)}).items():
        STANDARD.function(f"{sign}(int, int) -> int", f"{name}_int64")(
            lambda left, right, run=run: to_int(run(left, right))
        )
        STANDARD.function(f"{sign}(uint, uint) -> uint", f"{name}_uint64")(
            lambda left, right, run=run: to_uint(run(int(left), int(right)))
        )
    for sign, (name, calculate) in (shared | {"_/_": ("divide", divide_floats)}).items():
        STANDARD.function(f"{sign}(double, double) -> double", f"{name}_double")(calculate)
    STANDARD.function("-_(int) -> int", "negate_int64")(lambda value: to_int(-value))
    STANDARD.function("-_(double) -> double", "negate_double")(lambda value: -value)


def _join_lists(left: list[Any], right: list[Any]) -> list[Any]:
    if len(left) + len(right) > MAX_LIST_LENGTH:
        raise CostExceededError
    return left.concat(right) if isinstance(left, KeyedList) else left + right


def _register_addition() -> None:
    add = "_+_"
    subtract = "_-_"
    STANDARD.function(f"{add}(string, string) -> string", "add_string", both_args_cost)(
        lambda left, right: left + right
    )
    STANDARD.function(f"{add}(bytes, bytes) -> bytes", "add_bytes", both_args_cost)(lambda left, right: left + right)
    STANDARD.function(f"{add}(list<A>, list<A>) -> list<A>", "add_list")(_join_lists)

    def add_duration(left: Timestamp, right: Duration) -> Timestamp:
        return timestamp(left.nanoseconds + right.nanoseconds, left.offset_minutes)

    STANDARD.function(f"{add}(duration, duration) -> duration", "add_duration_duration")(
        lambda left, right: duration(left.nanoseconds + right.nanoseconds)
    )
    STANDARD.function(f"{add}(timestamp, duration) -> timestamp", "add_timestamp_duration")(add_duration)
    STANDARD.function(f"{add}(duration, timestamp) -> timestamp", "add_duration_timestamp")(
        lambda left, right: add_duration(right, left)
    )
    STANDARD.function(f"{subtract}(duration, duration) -> duration", "subtract_duration_duration")(
        lambda left, right: duration(left.nanoseconds - right.nanoseconds)
    )
    STANDARD.function(f"{subtract}(timestamp, duration) -> timestamp", "subtract_timestamp_duration")(
        lambda left, right: timestamp(left.nanoseconds - right.nanoseconds, left.offset_minutes)
    )
    STANDARD.function(f"{subtract}(timestamp, timestamp) -> duration", "subtract_timestamp_timestamp")(
        lambda left, right: duration(left.nanoseconds - right.nanoseconds)
    )


def compare(left: Any, right: Any) -> int:
    """Returns -1, 0 or 1 as the first value is less, equal or greater; numbers may differ in type."""
    if left != left or right != right:
        raise CelError("NaN values cannot be ordered")
    return int(left > right) - int(left < right)


def _register_comparisons() -> None:
    signs: dict[str, tuple[str, Callable[[int], bool]]] = {
        "_<_": ("less", lambda order: order < 0),
        "_<=_": ("less_equals", lambda order: order <= 0),
        "_>_": ("greater", lambda order: order > 0),
        "_>=_": ("greater_equals", lambda order: order >= 0),
    }
    numbers = ("int", "uint", "double")
    pairs = [(left_type, right_type) for left_type in numbers for right_type in numbers]
    pairs += [(kind, kind) for kind in ("bool", "string", "bytes", "timestamp", "duration")]
    for sign, (name, predicate) in signs.items():
        for left_type, right_type in pairs:
            cost = (lambda args, _: string_scan_cost(min(map(len, args)))) if left_type in {"string", "bytes"} else 1
            overload_id = f"{name}_{left_type}" if left_type == right_type else f"{name}_{left_type}_{right_type}"
            STANDARD.function(f"{sign}({left_type}, {right_type}) -> bool", overload_id, cost)(
                lambda left, right, predicate=predicate: predicate(compare(left, right))
            )


def _planner_implemented(*_args: Any) -> Any:
    raise no_such_overload()


def _register_operators() -> None:
    """Declared for the checker; the planner implements them."""
    for signature, overload_id in (
        ("_?_:_(bool, A, A) -> A", "conditional"),
        ("_&&_(bool, bool) -> bool", "logical_and"),
        ("_||_(bool, bool) -> bool", "logical_or"),
        ("!_(bool) -> bool", "logical_not"),
        ("_==_(A, A) -> bool", "equals"),
        ("_!=_(A, A) -> bool", "not_equals"),
        ("@in(A, list<A>) -> bool", "in_list"),
        ("@in(A, map<A, B>) -> bool", "in_map"),
        ("_[_](list<A>, int) -> A", "index_list"),
        ("_[_](map<A, B>, A) -> B", "index_map"),
        ("_[_](optional<list<A>>, int) -> optional<A>", "optional_list_index_int"),
        ("_[_](optional<map<A, B>>, A) -> optional<B>", "optional_map_index_value"),
        ("_[?_](list<A>, int) -> optional<A>", "list_optindex_optional_int"),
        ("_[?_](optional<list<A>>, int) -> optional<A>", "optional_list_optindex_optional_int"),
        ("_[?_](map<A, B>, A) -> optional<B>", "map_optindex_optional_value"),
        ("_[?_](optional<map<A, B>>, A) -> optional<B>", "optional_map_optindex_optional_value"),
    ):
        STANDARD.function(signature, overload_id)(_planner_implemented)
    STANDARD.function("@not_strictly_false(bool) -> bool", "not_strictly_false")(lambda value: value is not False)
    STANDARD.function("cel.@mapInsert(map<A, B>, A, B) -> map<A, B>", "@mapInsert_map_key_value")(
        comprehensions.map_insert
    )
    STANDARD.function("cel.@mapInsert(map<A, B>, map<A, B>) -> map<A, B>", "@mapInsert_map_map")(
        comprehensions.map_insert_all
    )


def _register_string_functions() -> None:
    for kind in ("string", "bytes", "list<A>", "map<A, B>"):
        name = kind.partition("<")[0]
        STANDARD.function(f"size({kind}) -> int", f"size_{name}")(len)
        STANDARD.method(f"size({kind}) -> int", f"{name}_size")(len)
    STANDARD.method(
        "contains(string, string) -> bool",
        "contains_string",
        lambda args, _: string_scan_cost(len(args[0])) * string_scan_cost(len(args[1])),
    )(lambda text, part: part in text)
    # Upstream's cost of these two depends on the text's length, although only its beginning or end is read.
    STANDARD.method("startsWith(string, string) -> bool", "starts_with_string", first_arg_cost)(str.startswith)
    STANDARD.method("endsWith(string, string) -> bool", "ends_with_string", first_arg_cost)(str.endswith)
    STANDARD.method("matches(string, string) -> bool", "matches_string", regex_cost)(search)
    STANDARD.function("matches(string, string) -> bool", "matches", regex_cost)(search)


def format_double(value: float) -> str:
    """Formats a double like Go's shortest 'g' format."""
    if value != value:
        return "NaN"
    if math.isinf(value):
        return "+Inf" if value > 0 else "-Inf"
    # Like Go's format, repr gives the shortest text that reads back as the same number.
    shortest = Decimal(repr(value)).normalize()
    if -5 < (power := shortest.adjusted()) < 6:
        return f"{shortest:f}"
    return f"{shortest.scaleb(-power):f}e{power:+03d}"


def _conversion_error(value: Any, target: str) -> CelError:
    return CelError(f"type conversion error from '{type_name(value)}' to '{target}'")


def _int_of(value: Any) -> int:
    if isinstance(value, str):
        if not _is_number(value) or not INT_MIN <= int(value) <= INT_MAX:
            raise _conversion_error(value, "int")
        return int(value)
    if isinstance(value, float):
        if not -(2.0**63) < value < 2.0**63:
            raise CelError("integer overflow")
        return int(value)
    if isinstance(value, Timestamp):
        return value.nanoseconds // 1_000_000_000
    if isinstance(value, Duration):
        return value.nanoseconds
    return to_int(value)


def _uint_of(value: Any) -> UInt:
    if isinstance(value, str):
        if not _is_number(value) or value[0] in "+-" or int(value) > UINT_MAX:
            raise _conversion_error(value, "uint")
        return UInt(int(value))
    if isinstance(value, float):
        if not -1.0 < value < 2.0**64:
            raise CelError("unsigned integer overflow")
        return UInt(int(value))
    return to_uint(value)


def _is_number(text: str) -> bool:
    digits = text[1:] if text[:1] in {"+", "-"} else text
    return digits.isascii() and digits.isdigit() and len(digits.lstrip("0")) <= 20


def _double_of(value: Any) -> float:
    if isinstance(value, str):
        try:
            if "_" in value or value != value.strip():
                raise ValueError
            return float(value)
        except ValueError:
            raise _conversion_error(value, "double") from None
    return float(value)


def to_string(value: Any) -> str:
    if isinstance(value, bytes):
        try:
            return value.decode()
        except UnicodeDecodeError:
            raise CelError("invalid UTF-8 in bytes, cannot convert to string") from None
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, float):
        return format_double(value)
    return str(int(value)) if isinstance(value, int) else str(value)


def _bool_of(value: str) -> bool:
    try:
        return parse_boolean(value)
    except ValueError:
        raise _conversion_error(value, "bool") from None


def _time_converter(parse: Callable[[str], Any], name: str) -> Callable[[str], Any]:
    def convert(value: str) -> Any:
        parsed = parse(value)
        if parsed is None:
            raise _conversion_error(value, f"google.protobuf.{name}")
        return parsed

    return convert


def _register_conversions() -> None:
    def unchanged(value: Any) -> Any:
        return value

    table: tuple[tuple[str, tuple[str, ...], Callable[[Any], Any]], ...] = (
        ("int", ("uint", "double", "string", "timestamp", "duration"), _int_of),
        ("uint", ("int", "double", "string"), _uint_of),
        ("double", ("int", "uint", "string"), _double_of),
        ("string", ("bool", "bytes", "double", "duration", "int", "timestamp", "uint"), to_string),
        ("bytes", ("string",), str.encode),
        ("bool", ("string",), _bool_of),
        ("duration", ("string",), _time_converter(parse_duration, "Duration")),
        ("timestamp", ("string",), _time_converter(parse_timestamp, "Timestamp")),
    )
    for target, sources, convert in table:
        STANDARD.function(f"{target}({target}) -> {target}", f"{target}_to_{target}")(unchanged)
        for kind in sources:
            cost = first_arg_cost if {target, kind} == {"string", "bytes"} else 1
            STANDARD.function(f"{target}({kind}) -> {target}", f"{kind}_to_{target}", cost)(convert)
    STANDARD.function("duration(int) -> duration", "int_to_duration")(duration)
    STANDARD.function("timestamp(int) -> timestamp", "int_to_timestamp")(lambda value: timestamp(value * 10**9))
    STANDARD.function("dyn(A) -> dyn", "to_dyn")(unchanged)

    STANDARD.function("type(A) -> type", "type")(type_of)


def _register_time_accessors() -> None:
    parts: tuple[tuple[str, Callable[[Any], int]], ...] = (
        ("getFullYear", lambda moment: int(moment.year)),
        ("getMonth", lambda moment: int(moment.month) - 1),
        ("getDayOfYear", lambda moment: int(moment.timetuple().tm_yday) - 1),
        ("getDayOfMonth", lambda moment: int(moment.day) - 1),
        ("getDate", lambda moment: int(moment.day)),
        ("getDayOfWeek", lambda moment: int(moment.isoweekday()) % 7),
        ("getHours", lambda moment: int(moment.hour)),
        ("getMinutes", lambda moment: int(moment.minute)),
        ("getSeconds", lambda moment: int(moment.second)),
        ("getMilliseconds", lambda moment: int(moment.microsecond) // 1000),
    )
    for name, part in parts:
        STANDARD.method(f"{name}(timestamp) -> int", f"timestamp_{name}")(
            lambda moment, part=part: part(moment.to_datetime())
        )
        STANDARD.method(f"{name}(timestamp, string) -> int", f"timestamp_{name}_with_tz")(
            lambda moment, zone, part=part: part(moment.to_datetime(zone))
        )
    units = (("getHours", 3600 * 10**9), ("getMinutes", 60 * 10**9), ("getSeconds", 10**9), ("getMilliseconds", 10**6))
    for name, unit in units:
        STANDARD.method(f"{name}(duration) -> int", f"duration_{name}")(
            lambda length, unit=unit: abs(length.nanoseconds) // unit * (1 if length.nanoseconds >= 0 else -1)
        )


for _register in (
    _register_operators,
    _register_arithmetic,
    _register_addition,
    _register_comparisons,
    _register_string_functions,
    _register_conversions,
    _register_time_accessors,
):
    _register()
