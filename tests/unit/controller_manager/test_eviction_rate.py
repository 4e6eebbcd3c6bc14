"""The rate at which pods leave silent nodes depends on how many nodes of the zone are not ready."""

import pytest

from controller_manager.node.eviction_rate import EXCLUDE_DISRUPTION_LABEL, EvictionRates, ZoneEvictionLimiter


def waits(ready: int, silent: int, others: int = 0, large: int = 50) -> list[float | None]:
    """The rate for the first three silent nodes, alongside a zone with `others`, whose nodes are all ready."""
    evictions = ZoneEvictionLimiter(EvictionRates(large_zone_size=large))
    for number in range(others):
        evictions.observe(f"o{number}", {"topology.kubernetes.io/zone": "other"}, True, 0.0)
    for number in range(ready):
        evictions.observe(f"r{number}", {}, True, 0.0)
    for number in range(silent):
        evictions.observe(f"s{number}", {}, False, 0.0)
    return [evictions.eviction_delay(f"s{number}", 0.0) for number in range(min(silent, 3))]


@pytest.mark.parametrize(
    ("ready", "silent", "others", "large", "expected"),
    [
        (9, 1, 0, 50, [0]),
        (9, 3, 0, 50, [0, 10, 20]),
        (1, 2, 0, 50, [0, 10]),
        (2, 3, 0, 50, [None, None, None]),
        (2, 3, 0, 4, [0, 100, 200]),
        (0, 3, 0, 50, [None, None, None]),
        (0, 3, 1, 50, [0, 10, 20]),
    ],
)
def test_eviction_rate(ready: int, silent: int, others: int, large: int, expected: list[float | None]) -> None:
    assert waits(ready, silent, others, large) == pytest.approx(expected)


def test_node_recovery_returns_waiting_nodes() -> None:
    evictions = ZoneEvictionLimiter(EvictionRates())
    for name in "abc":
        evictions.observe(name, {}, False, 0.0)
    evictions.observe("master", {EXCLUDE_DISRUPTION_LABEL: ""}, True, 0.0)
    assert evictions.suspended
    assert set(evictions.observe("c", {}, True, 5.0)) == {"a", "b"}
    assert [evictions.eviction_delay(name, 5.0) for name in "ab"] == [0, 10]
    evictions.observe("a", {}, True, 6.0)
    assert list(evictions.forget("c", 7.0)) == []
    assert evictions.eviction_delay("b", 15.0) == 0


def test_a_node_that_is_excluded_later_no_longer_counts() -> None:
    evictions = ZoneEvictionLimiter(EvictionRates())
    for name in ("master", "worker"):
        evictions.observe(name, {}, True, 0.0)
    evictions.observe("master", {EXCLUDE_DISRUPTION_LABEL: ""}, True, 1.0)
    evictions.observe("worker", {}, False, 2.0)
    assert evictions.eviction_delay("worker", 2.0) is None, "no node that counts is ready"
