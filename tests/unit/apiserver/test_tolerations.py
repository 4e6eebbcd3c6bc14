"""Tolerations that others cover are left out, and finding them takes no comparison of each with all others."""

from __future__ import annotations

import random
from collections.abc import Sequence

import pytest

from apiserver.admission.tolerations import Toleration, TolerationSet, merge_tolerations, tolerations_of


def covers(wide: Toleration, narrow: Toleration) -> bool:
    """The rule, for two of them."""
    if wide == narrow:
        return True
    if wide.key != narrow.key and (wide.key or wide.operator != "Exists"):
        return False
    if wide.effect not in ("", narrow.effect):
        return False
    if wide.effect == "NoExecute" and wide.tolerationSeconds is not None:
        seconds = narrow.tolerationSeconds
        if seconds is None or seconds > wide.tolerationSeconds:
            return False
    if wide.operator in ("", "Equal"):
        return narrow.operator == "Equal" and narrow.value == wide.value
    return wide.operator == "Exists"


def merged(tolerations: Sequence[Toleration]) -> list[Toleration]:
    """As upstream does it: among equal ones, the first stays."""
    retained: list[Toleration] = []
    for index, one in enumerate(tolerations):
        later = (other for other in tolerations[index + 1 :] if other != one)
        if not any(covers(other, one) for other in (*retained, *later)):
            retained.append(one)
    return retained


def valid(rng: random.Random) -> Toleration:
    operator, effect = rng.choice(("", "Equal", "Exists", "Lt")), rng.choice(("", "NoSchedule", "NoExecute"))
    key = rng.choice("ab") if operator != "Exists" else rng.choice(("a", "b", ""))
    value = "" if operator == "Exists" else rng.choice("12")
    seconds = rng.choice((None, -1, 5, 9)) if effect == "NoExecute" else None
    return Toleration(key, operator, value, effect, seconds)


@pytest.mark.parametrize("seed", range(20))
def test_the_same_stay_as_when_each_is_compared_with_all_others(seed: int) -> None:
    rng = random.Random(seed)
    for _ in range(50):
        listed = [valid(rng) for _ in range(rng.randrange(12))]
        assert tolerations_of({"tolerations": merge_tolerations(listed)}) == merged(listed)
        one = valid(rng)
        assert TolerationSet(listed).covers(one) == any(covers(other, one) for other in listed), (one, listed)


def test_allowlist_accepts_broader_syntax_than_pods() -> None:
    odd = [Toleration("a", "Exists", "x"), Toleration("b", "Equal", "1", "NoSchedule", 5)]
    for toleration in (Toleration("a", "Exists"), Toleration("b", "Equal", "1", "NoSchedule")):
        assert any(covers(other, toleration) for other in odd)
        assert TolerationSet(odd).covers(toleration)


@pytest.mark.slow
def test_tens_of_thousands_take_a_moment() -> None:
    many = [Toleration(f"k{number}", "Exists") for number in range(50_000)]
    assert len(merge_tolerations([*many, *many, Toleration("k", "Exists")])) == 50_001
