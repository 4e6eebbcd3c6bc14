"""A page costs what it holds, not what the cluster holds."""

from random import Random
from types import SimpleNamespace
from typing import Any

import pytest
from msgspec.structs import replace

from apiserver.encryption.store import UNREADABLE
from apiserver.storage.encoding import Indexer
from apiserver.storage.listing import EXACT, Lister, ListQuery, page_from_cache
from apiserver.storage.reflector import Reflector
from apiserver.storage.watch_cache import ResourceCache
from apiserver.verbs.handler_context import compile_selectors
from kinds.resources import require
from tests.support.manual_clock import ManualClock
from tests.support.step_counter import lines_run
from tests.unit.apiserver.test_flow_control import exchange_of
from tests.unit.apiserver.test_storage import BusyStore, value


def filled(**counts: int) -> ResourceCache:
    """So many objects in each namespace; every second one has the label `odd=1`."""
    created = ResourceCache("/registry/configmaps/", Indexer())
    places = [(namespace, number) for namespace, count in counts.items() for number in range(count)]
    created.load([(f"{space}/{n:04}", value(f"{n:04}", space, odd=str(n % 2)), 1, 0) for space, n in places], 1, 0.0)
    return created


def odd(namespace: str, limit: int) -> ListQuery:
    return ListQuery(namespace, limit, matches=lambda entry: entry.labels["odd"] == "1", hint=("label", "odd", "1"))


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
    assert [entry.key for entry in page_from_cache(cache, query, "", 1).entries] == keys
    assert lines_run(lambda: page_from_cache(cache, query, "", 1)) < 300


@pytest.mark.parametrize(
    ("namespace", "after", "left"), [("", "", 18), ("b", "", 3), ("b", "b/0001", 1), ("", "b/9", 6)]
)
def test_page_reports_remaining_item_count(namespace: str, after: str, left: int) -> None:
    cache = filled(**{"a": 3, "b-c": 4, "b": 5, "b0": 8})
    assert page_from_cache(cache, ListQuery(namespace, 2), after, 1).remaining == left


@pytest.mark.parametrize("seed", range(5))
@pytest.mark.parametrize("query", [ListQuery(), ListQuery("", 4), ListQuery("b", 3), odd("", 2), odd("a", 0)])
async def test_pages_of_a_busy_resource_show_its_past_without_the_stores_objects(query: ListQuery, seed: int) -> None:
    async def check(prefix: bytes, revision: int, count_only: bool) -> None:
        """Only tells that the revision is not compacted."""

    store: Any = SimpleNamespace(range=check)
    quiet, busy, chance = filled(a=9, b=9, c=9), filled(a=9, b=9, c=9), Random(seed)
    feed = Reflector(store, ManualClock())
    feed.revision, query = 1, replace(query, revision=1, match=EXACT)
    while True:
        for _ in range(15):
            feed.revision, space, name = feed.revision + 1, chance.choice("abc"), f"{chance.randrange(12):04}"
            new = chance.choice([None, value(name, space, odd="0"), value(name, space, odd="1")])
            busy.apply(f"{space}/{name}", new, feed.revision, 0, 0.0)
        expected, found = [await Lister(store, feed).list(cache, query) for cache in (quiet, busy)]
        assert [entry.data for entry in found.entries] == [entry.data for entry in expected.entries]
        assert (found.token, found.remaining, found.size) == (expected.token, expected.remaining, expected.size)
        if found.token is None:
            break
        query = replace(query, token=found.token)


def test_running_pods_are_found_by_their_label() -> None:
    pods = require("v1", "pods")
    requested = exchange_of("/api/v1/pods", b"labelSelector=app%3Dweb&fieldSelector=status.phase%3DRunning")
    assert compile_selectors(requested, pods, Indexer(pods.strategy.selectable)).hint == ("label", "app", "web")


async def test_past_with_undecodable_object_is_read_from_datastore() -> None:
    cache = ResourceCache("/registry/configmaps/", Indexer())
    store: Any = BusyStore(cache)
    cache.load([("a/y", UNREADABLE + b"no key", 2, 0)], 9, 0.0)
    cache.apply("a/y", value("y"), 11, 0, 0.0)
    feed = Reflector(store, ManualClock())
    feed.revision = 11
    assert (await Lister(store, feed).list(cache, ListQuery("a", revision=10, match=EXACT))).entries


def test_a_list_by_several_values_of_a_label_only_looks_at_their_objects() -> None:
    def cost(count: int) -> int:
        cache = ResourceCache("/registry/configmaps/", Indexer())
        cache.load([(f"n{n}/x", value("x", f"n{n}", app=str(n)), 1, 0) for n in range(count)], 1, 0.0)
        requested = exchange_of("/api/v1/configmaps", b"labelSelector=app+in+(3,1,3,none)")
        chosen = compile_selectors(requested, require("v1", "configmaps"), cache.indexer)
        query = ListQuery(matches=chosen.matches, hint=chosen.hint)
        assert [entry.key for entry in page_from_cache(cache, query, "", 1).entries] == ["n1/x", "n3/x"]
        assert [entry.key for entry in page_from_cache(cache, query, "n1/x", 1).entries] == ["n3/x"]
        return lines_run(lambda: page_from_cache(cache, query, "", 1))

    assert cost(2000) < cost(4) + 100


def test_a_selector_with_very_many_values_takes_no_place_for_each() -> None:
    requested = exchange_of("/api/v1/configmaps", f"labelSelector=app+in+({','.join(map(str, range(101)))})".encode())
    assert compile_selectors(requested, require("v1", "configmaps"), Indexer()).hint is None
