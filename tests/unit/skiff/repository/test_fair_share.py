"""Only the owner that takes most of a limit loses entries, and its last ones first."""

import pytest

from skiff.repository import fair_share


@pytest.mark.parametrize(("limit", "lost"), [(45, []), (44, ["b3"]), (35, ["b3"]), (34, ["b2", "b3"])])
def test_the_last_entries_of_the_largest_owner_are_left_out(limit: int, lost: list[str]) -> None:
    entries = [("b1", "big", 10), ("b2", "big", 10), ("b3", "big", 10), ("s1", "small", 15)]
    assert fair_share.overflow(entries, limit) == dict.fromkeys(lost, "big")


def test_only_the_owners_that_lose_most_are_named() -> None:
    left_out = {str(n): f"owner {n}" for n in range(fair_share.MAX_NAMED)}
    assert "others" not in fair_share.describe(left_out)
    text = fair_share.describe(left_out | {"x": "last", "y": "last"})
    assert text.startswith("2 volumes of last, 1 volumes of owner 0")
    assert text.endswith("owner 8 and others")
