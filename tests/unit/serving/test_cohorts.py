"""Requests that come at the same time take their steps together, and nobody waits long for that."""

from __future__ import annotations

import asyncio
from functools import partial

from serving.cohorts import CohortScheduler

MANY = 10


class Requests:
    """Requests with two steps. `seen` has what happened, in order."""

    def __init__(self) -> None:
        self.cohorts = CohortScheduler()
        self.seen: list[str] = []
        self.tasks: list[asyncio.Task[None]] = []

    def come(self, names: str, unanswered: int = MANY, is_stuck: bool = False, path: str = "/") -> None:
        for name in names:
            scope = {"method": "GET", "path": path.format(name)}
            self.cohorts.add(partial(self._begin, name, is_stuck), unanswered, scope)

    def _begin(self, name: str, is_stuck: bool, cohort: int) -> None:
        self.tasks.append(asyncio.get_running_loop().create_task(self._run(name, is_stuck, cohort)))

    async def _run(self, name: str, is_stuck: bool, cohort: int) -> None:
        self.seen.append(f"{name}1")
        if is_stuck:
            await asyncio.Event().wait()
        if cohort:
            await asyncio.sleep(0)
        self.seen.append(f"{name}2")
        if cohort:
            self.cohorts.on_response_started(cohort)

    async def turns(self, count: int) -> str:
        for _ in range(count):
            await asyncio.sleep(0)
        return " ".join(self.seen)


async def test_cohort_advances_together_and_latecomers_wait() -> None:
    requests = Requests()
    requests.come("abc")
    assert await requests.turns(2) == "a1 b1 c1"
    requests.come("de")
    assert await requests.turns(5) == "a1 b1 c1 a2 b2 c2 d1 e1 d2 e2"


async def test_similar_requests_keep_arrival_order() -> None:
    requests = Requests()
    for pod, secret, lease in ("zyx", "cba"):
        requests.come(pod, path="/api/v1/namespaces/{0}/pods/{0}")
        requests.come(secret, path="/api/v1/namespaces/{0}/secrets/{0}")
        requests.come(lease, path="/apis/coordination.k8s.io/v1/namespaces/{0}/leases/{0}")
    assert await requests.turns(2) == "z1 c1 y1 b1 x1 a1"


async def test_few_requests_are_not_batched() -> None:
    requests = Requests()
    requests.come("ab", unanswered=2)
    assert await requests.turns(1) == "a1 a2 b1 b2"


async def test_a_request_that_waits_for_something_does_not_hold_the_next_cohort() -> None:
    requests = Requests()
    requests.come("a", is_stuck=True)
    await requests.turns(1)
    requests.come("b")
    assert await requests.turns(12) == "a1 b1 b2"
    requests.tasks[0].cancel()


async def test_requests_after_burst_are_batched() -> None:
    requests = Requests()
    requests.come("a", unanswered=32)
    await requests.turns(5)
    requests.come("bc", unanswered=1)
    assert await requests.turns(5) == "a1 a2 b1 c1 b2 c2"
    requests.come("def", unanswered=1)
    await requests.turns(20)
    requests.come("yz", unanswered=1)
    assert (await requests.turns(1)).endswith("y1 y2 z1 z2"), "the crowd is over"


async def test_burst_is_split_in_two_cohorts() -> None:
    requests = Requests()
    requests.come("a" * 10 + "b" * 10, unanswered=20)
    await requests.turns(10)
    assert requests.seen == [step for step in ("a1", "a2", "b1", "b2") for _ in range(10)]
