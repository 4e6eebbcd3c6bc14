"""Very many objects, or one that is very large, keep nothing else from its turn: a leader has to renew its Lease."""

import asyncio
import json
import random
from collections.abc import Callable
from typing import Any

import pytest

from controller_manager.views import Pod, Service
from kubeclient.controller_runner import Controller, ControllerRunner
from kubeclient.events import EventRecorder
from kubeclient.informer import Informer, InformerFactory
from kubeclient.plan_executor import PlanExecutor
from kubeclient.reconcile_plan import EMPTY_PLAN, Plan
from kubeclient.rest import WatchEvent
from tests.support.manual_clock import ManualClock
from tests.support.waiting import until
from tests.unit.kubeclient.memory_api import MemoryApi
from tests.unit.kubeclient.test_controller_runner import settle
from tests.unit.kubeclient.test_informer import PODS, body

MANY = 1000


async def between_iterations(look: Callable[[], int], last: int) -> set[int]:
    """All that `look` returns to another task, until it is `last`."""
    seen: set[int] = set()
    for _ in range(10 * MANY):
        seen.add(look())
        if last in seen:
            return seen
        await asyncio.sleep(0)
    raise AssertionError(f"{last} is not among {seen}")


async def test_initial_list_is_sliced_and_relist_is_atomic() -> None:
    api = MemoryApi()
    for number in range(MANY):
        api.put(f"{PODS}/p{number}", body(f"p{number}"))
    informer, reported = Informer(api.client(), PODS, Pod, ManualClock()), list[str]()
    informer.add_key_handler(reported.append)
    task = asyncio.ensure_future(informer.run())
    assert len(await between_iterations(reported.__len__, MANY)) > 4
    await until(lambda: len(api.log) == 2)
    await settle()

    reported.clear()
    api.drop()
    api.put(f"{PODS}/p0", body("p0"))
    api.remove(f"{PODS}/p500")
    api.put(f"{PODS}/z", body("z"))
    api.history.clear()
    api.oldest = api.revision
    assert await between_iterations(reported.__len__, 3) == {0, 3}
    assert sorted(reported) == ["x/p0", "x/p500", "x/z"]
    task.cancel()


@pytest.mark.parametrize("seed", range(5))
def test_indexes_match_full_scan(seed: int) -> None:
    rng, informers = random.Random(seed), InformerFactory(MemoryApi().client(), ManualClock())
    pods, services = informers.informer_for("/api/v1/pods", Pod), informers.informer_for("/api/v1/services", Service)

    def labels() -> dict[str, str]:
        return {name: rng.choice(("", "1")) for name in rng.sample("abc", rng.randrange(4))}

    def names(found: list[Any]) -> list[str]:
        return sorted(item.metadata.key for item in found)

    for _ in range(300):
        meta = {"namespace": rng.choice("xy"), "name": rng.choice("mnopqrst"), "labels": labels()}
        obj = json.dumps({"metadata": meta, "spec": {"selector": labels() or None}}).encode()
        rng.choice((pods.apply, services.apply))(WatchEvent(rng.choice(("MODIFIED", "MODIFIED", "DELETED")), obj))
        requested = labels()
        having = [pod_obj for pod_obj in pods.in_namespace("x") if requested.items() <= pod_obj.metadata.labels.items()]
        assert names(pods.with_labels("x", requested)) == names(having)
        selectors = [(service, service.spec.selector) for service in services.in_namespace("x")]
        selecting = [one for one, selector in selectors if selector and selector.items() <= requested.items()]
        assert names(services.selecting("x", requested)) == names(selecting)


class Planner(Controller):
    """A plan for the key `large` takes `seconds`."""

    name = "planner"

    def __init__(self, seconds: float = 0.0) -> None:
        self.clock, self.seconds, self.planned = ManualClock(), seconds, list[str]()
        client = MemoryApi().client()
        recorder = EventRecorder(client, "test", "", self.clock)
        executor = PlanExecutor(client, InformerFactory(client, self.clock), recorder, self.clock)
        self.task = asyncio.ensure_future(ControllerRunner(self, executor, self.clock).run())

    def watch(self, enqueue: Callable[[str], None]) -> None:
        self.enqueue = enqueue

    def reconcile(self, key: str, now: float) -> Plan:
        self.planned.append(key)
        self.clock.advance(self.seconds if key == "large" else 0.0)
        return EMPTY_PLAN

    async def change(self, *keys: str) -> None:
        for key in keys:
            self.enqueue(key)
            await settle(10)


async def test_idle_keys_yield_to_event_loop() -> None:
    planner = Planner()
    for number in range(MANY):
        planner.enqueue(str(number))
    assert len(await between_iterations(planner.planned.__len__, MANY)) > 4
    planner.task.cancel()


@pytest.mark.parametrize(("seconds", "rest"), [(0.1, 0.9), (30.0, 2.0)])
async def test_changes_of_an_object_with_slow_plans_are_taken_together(seconds: float, rest: float) -> None:
    planner = Planner(seconds)
    await planner.change(*["large", "small"] * 10)
    assert (planner.planned.count("large"), planner.planned.count("small")) == (2, 10)
    for step, plans in ((rest - 0.01, 2), (0.02, 3)):
        planner.clock.advance(step)
        await settle()
        assert planner.planned.count("large") == plans
    planner.task.cancel()


async def test_one_slow_plan_on_a_busy_host_delays_nothing() -> None:
    planner = Planner(1.0)
    await planner.change("large")
    planner.seconds = 0.0
    await planner.change("large", "large")
    assert len(planner.planned) == 3
    planner.task.cancel()
