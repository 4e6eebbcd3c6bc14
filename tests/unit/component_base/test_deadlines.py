"""Time limits that share a timer."""

from __future__ import annotations

import asyncio

from component_base.deadlines import TimeoutTracker


async def test_only_pending_deadlines_expire_oldest_first() -> None:
    late: list[str] = []
    all_reported = asyncio.Event()

    def tell(one: str) -> None:
        late.append(one)
        if one == "last":
            all_reported.set()

    deadlines = TimeoutTracker(0.001, tell)
    for label in ("first", "done", "second", "last"):
        deadlines.begin(label)
    deadlines.end("done")
    deadlines.end("done")
    async with asyncio.timeout(30):
        await all_reported.wait()
    assert late == ["first", "second", "last"]
    all_reported.clear()
    deadlines.begin("last")
    async with asyncio.timeout(30):
        await all_reported.wait()
