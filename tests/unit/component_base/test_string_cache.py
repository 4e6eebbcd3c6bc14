"""Results for long texts are not kept, however many come."""

from __future__ import annotations

from weakref import WeakSet

from component_base.string_cache import MAX_CACHED_LENGTH, cached_if_short


class Result:
    """Stands for something as large as its text."""


def test_results_of_short_texts_are_found_again_and_those_of_long_ones_forgotten() -> None:
    created: WeakSet[Result] = WeakSet()

    @cached_if_short(5)
    def result(*texts: str) -> Result:
        result = Result()
        created.add(result)
        return result

    long = "x" * MAX_CACHED_LENGTH
    assert result("a", "b") is result("a", "b")
    assert result(long) is result(long)
    for _ in range(3):
        result(long, "y")
    assert len(created) == 2
