"""Waits for what other tasks, threads and processes do. Only a fault reaches the limit, however busy the machine is."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from typing import TypeVar

T = TypeVar("T")

SECONDS = 60.0


async def until(condition: Callable[[], object]) -> None:
    async with asyncio.timeout(SECONDS):
        while not condition():  # noqa: ASYNC110 - what is waited for gives no sign
            await asyncio.sleep(0.002)


def eventually(condition: Callable[[], T | None], seconds: float = SECONDS) -> T:
    """Returns the first result that counts as true."""
    end = time.monotonic() + seconds
    while not (found := condition()):
        assert time.monotonic() < end, f"still {found!r} after {seconds} s"
        time.sleep(0.02)
    return found
