"""Requests for pods wait for each other, watches for nobody."""

from __future__ import annotations

import asyncio

from apimachinery import Obj
from kubelet.api import ConcurrencyLimitedApi
from tests.unit.kubelet.event_loop import settled
from tests.unit.kubelet.fake_api import FakeApi


class Slow(FakeApi):
    """Responds when it is told to."""

    def __init__(self) -> None:
        super().__init__()
        self.under_way = self.most = 0
        self.may_answer = asyncio.Event()

    async def create(self, path: str, body: Obj) -> Obj:
        self.under_way += 1
        self.most = max(self.most, self.under_way)
        await self.may_answer.wait()
        self.under_way -= 1
        return body


async def test_inflight_requests_are_limited() -> None:
    slow = Slow()
    api = ConcurrencyLimitedApi(slow, 3)
    requested = [asyncio.ensure_future(api.create("/x", {"number": number})) for number in range(10)]
    await settled()
    requested.pop(0).cancel()
    slow.may_answer.set()
    assert [response["number"] for response in await asyncio.gather(*requested)] == list(range(1, 10))
    assert slow.most == 3
