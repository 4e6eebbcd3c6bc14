"""Tracks where the values of an expression come from, so that the cost estimate can find their sizes in the schema."""


class ValuePath:
    """The path from a variable to a value.

    cel-go stores paths in slices that share memory: a second step from one place overwrites the first one, also in
    paths that contain it. That is why it estimates `x.v.all(y, y == x.w)` with the size of `x.w` instead of `x.v`.
    Whether a CRD is accepted depends on the estimate, so this class behaves in the same way.
    """

    __slots__ = ("_length", "_steps")

    def __init__(self, *steps: str) -> None:
        self._steps = list(steps)
        self._length = len(steps)

    def child(self, step: str) -> "ValuePath":
        length = self._length
        is_full = length & (length - 1) == 0  # the slice is full at powers of two, and then gets new memory
        longer = ValuePath()
        longer._steps = self._steps[:length] if is_full else self._steps
        longer._steps[length : length + 1] = [step]
        longer._length = length + 1
        return longer

    def steps(self) -> list[str]:
        return self._steps[: self._length]
