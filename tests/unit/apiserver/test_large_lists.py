"""A page costs what it holds, not what the cluster holds."""

import pytest

from apiserver.storage.cache import ResourceCache
from apiserver.storage.encoding import Indexer
from apiserver.storage.listing import ListQuery, page
from tests.steps import lines_run
from tests.unit.apiserver.test_storage import value


def filled(**counts: int) -> ResourceCache:
    """So many objects in each namespace; every second one has the label `odd=1`."""
    made = ResourceCache("/registry/configmaps/", Indexer())
    places = [(namespace, number) for namespace, count in counts.items() for number in range(count)]
    made.load([(f"{space}/{n:04}", value(f"{n:04}", space, odd=str(n % 2)), 1, 0) for space, n in places], 1, 0.0)
    return made


def odd(namespace: str, limit: int) -> ListQuery:
    return ListQuery(namespace, limit, matches=lambda one: one.labels["odd"] == "1", hint=("label", "odd", "1"))


@pytest.mark.parametrize(
    ("query", "keys"),
    [
        (odd("a", 0), ["a/0001", "a/0003"]),
        (odd("", 3), ["a/0001", "a/0003", "b/0001"]),
        (ListQuery("", 1), ["a/0000"]),
        (ListQuery("b", 1), ["b/0000"]),
    ],
)
def test_a_short_page_looks_at_few_objects(query: ListQuery, keys: list[str]) -> None:
    cache = filled(a=4, b=2000)
    assert [one.key for one in page(cache, query, "", 1).entries] == keys
    assert lines_run(lambda: page(cache, query, "", 1)) < 300


@pytest.mark.parametrize(
    ("namespace", "after", "left"), [("", "", 18), ("b", "", 3), ("b", "b/0001", 1), ("", "b/9", 6)]
)
def test_a_page_says_how_many_are_left(namespace: str, after: str, left: int) -> None:
    cache = filled(**{"a": 3, "b-c": 4, "b": 5, "b0": 8})
    assert page(cache, ListQuery(namespace, 2), after, 1).remaining == left
