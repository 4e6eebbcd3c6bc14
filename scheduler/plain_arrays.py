"""The functions of numpy that the scheduler uses, for lists; see `arrays.py`.

`zeros`, `full`, `fromiter` and `concatenate` make an array of numpy if the result is large and numpy is installed. The
others work on what they get. Results are equal to numpy's, but a division by zero gives `nan`.
"""

from __future__ import annotations

import importlib
import logging
import math
import operator
import sys
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from contextlib import nullcontext
from functools import cache, wraps
from itertools import compress, repeat
from typing import Any

logger = logging.getLogger(__name__)
#: The most rows for which lists are used, if numpy is installed.
SMALL = 512
inf, log = math.inf, math.log
bool_, int64, float64 = bool, int, float


@cache
def _numpy() -> Any:
    """Imports numpy, or returns None if it is not installed."""
    try:
        return importlib.import_module("numpy")
    except ImportError:
        logger.warning("without numpy, scheduling is slow with more than %d nodes: pip install numpy", SMALL)
        return None


def _each(operation: Callable[[Any, Any], Any], *, swapped: bool = False) -> Callable[[Column, Any], Column]:
    def method(self: Column, other: Any) -> Column:
        others = other if isinstance(other, list) else repeat(other)
        return Column(map(operation, others, self) if swapped else map(operation, self, others))

    return method


class Column(list[Any]):
    """One number or truth value for each row. Operators work on all rows, as with numpy."""

    __slots__ = ()
    __hash__ = None
    __and__ = __rand__ = _each(operator.and_)
    __or__ = __ror__ = _each(operator.or_)
    __add__ = __radd__ = __iadd__ = _each(operator.add)
    __sub__ = _each(operator.sub)
    __rsub__ = _each(operator.sub, swapped=True)
    __mul__ = __rmul__ = __imul__ = _each(operator.mul)
    __floordiv__ = _each(lambda one, other: one // other if other else 0)
    __truediv__ = _each(lambda one, other: one / other if other else math.nan)
    __eq__ = _each(operator.eq)  # type: ignore[assignment]
    __ne__ = _each(operator.ne)  # type: ignore[assignment]
    __lt__ = _each(operator.lt)  # type: ignore[assignment]
    __le__ = _each(operator.le)  # type: ignore[assignment]
    __gt__ = _each(operator.gt)  # type: ignore[assignment]
    __ge__ = _each(operator.ge)  # type: ignore[assignment]

    def __invert__(self) -> Column:
        return Column(map(operator.not_, self))

    def __abs__(self) -> Column:
        return Column(map(abs, self))

    def __getitem__(self, index: Any) -> Any:
        """A list of truth values selects rows; a list of numbers gives the rows with these numbers."""
        if isinstance(index, int):
            return super().__getitem__(index)
        if isinstance(index, slice):
            return Column(super().__getitem__(index))
        if not isinstance(index, list):
            return _numpy().asarray(self)[index]
        if index and isinstance(index[0], bool):
            return Column(compress(self, index))
        return Column(map(super().__getitem__, index))

    def any(self) -> bool:
        return any(self)

    def max(self, initial: float = -inf) -> Any:
        return max(self, default=initial) if initial == -inf else max([initial, *self])

    def min(self, initial: float = inf) -> Any:
        return min(self, default=initial) if initial == inf else min([initial, *self])

    def clip(self, min: float = -inf, max: float = inf) -> Column:
        return Column(min if one < min else max if one > max else one for one in self)

    def copy(self) -> Column:
        return Column(self)

    def item(self, row: int) -> Any:
        return super().__getitem__(row)

    def astype(self, kind: type, copy: bool = True) -> Column:
        return Column(map(kind, self)) if copy else self  # it may have numbers of each kind


def _for_numpy_too(plain: Callable[..., Any]) -> Callable[..., Any]:
    """Calls numpy's function of the same name if an argument is an array of numpy."""

    @wraps(plain)
    def chosen(*arguments: Any, **named: Any) -> Any:
        if any(type(one).__module__ == "numpy" for one in arguments):
            return getattr(_numpy(), plain.__name__)(*arguments, **named)
        return plain(*arguments, **named)

    return chosen


# Arrays of the table's size


def zeros(size: int, dtype: type = float) -> Any:
    return full(size, dtype(), dtype)


def full(size: int, value: float, dtype: type = float) -> Any:
    if size > SMALL and (numpy := _numpy()) is not None:
        return numpy.full(size, value, dtype=dtype)
    return Column(repeat(value, size))


def fromiter(rows: Iterable[Any], dtype: type, count: int) -> Any:
    if count > SMALL and (numpy := _numpy()) is not None:
        return numpy.fromiter(rows, dtype=dtype, count=count)
    return Column(rows)


def concatenate(arrays: Sequence[Any]) -> Any:
    if sum(map(len, arrays)) > SMALL and (numpy := _numpy()) is not None:
        return numpy.concatenate(arrays)
    return Column(one for array in arrays for one in array)


# Arrays like the given ones


def array(rows: Iterable[Any], dtype: type = float) -> Any:
    return Column(map(dtype, rows))


@_for_numpy_too
def where(condition: Column, one: Any, other: Any) -> Any:
    ones = one if isinstance(one, list) else repeat(one)
    others = other if isinstance(other, list) else repeat(other)
    return Column([a if is_true else b for is_true, a, b in zip(condition, ones, others, strict=False)])


@_for_numpy_too
def isin(column: Column, values: Iterable[int]) -> Any:
    return Column(map(frozenset(values).__contains__, column))


@_for_numpy_too
def flatnonzero(column: Column) -> Any:
    return Column(compress(range(len(column)), column))


@_for_numpy_too
def count_nonzero(column: Column) -> int:
    return len(column) - sum(map(operator.not_, column))


@_for_numpy_too
def bincount(numbers: Column, weights: Column | None = None, minlength: int = 0) -> Any:
    sums: list[float] = [0] * max(minlength, numbers.max(initial=-1) + 1)  # a Column's items take ten times as long
    if weights is None:
        for number, count in Counter(numbers).items():
            sums[number] = count
    else:
        for number, weight in compress(zip(numbers, weights, strict=False), weights):  # most are 0
            sums[number] += weight
    return Column(sums)


def errstate(**kinds: str) -> Any:
    """Returns `numpy.errstate`, or a no-op context if numpy is not imported, since lists raise no warnings."""
    numpy = sys.modules.get("numpy")
    return nullcontext() if numpy is None else numpy.errstate(**kinds)
