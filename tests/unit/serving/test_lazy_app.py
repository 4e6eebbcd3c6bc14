"""An application that is built at its first request."""

import asyncio
import threading
from typing import Any

import pytest

from serving.lazy_app import App, LazyApp


async def record(scope: Any, receive: Any, send: Any) -> None:
    scope["served"] = True


async def test_cancelled_requests_share_one_build_and_a_failure_is_retried() -> None:
    may_finish = threading.Event()
    builds: list[None] = []

    def build() -> App:
        builds.append(None)
        if len(builds) == 1:
            raise OSError("too many open files")
        may_finish.wait(60)
        return record

    app = LazyApp(build)
    with pytest.raises(OSError, match="open files"):
        await app({}, None, None)
    for _ in range(3):
        request = asyncio.create_task(app({}, None, None))
        await asyncio.sleep(0)
        request.cancel()
        await asyncio.wait([request])
    may_finish.set()
    scope: dict[str, bool] = {}
    await app(scope, None, None)
    assert scope == {"served": True}
    assert len(builds) == 2
