"""An ASGI application that is built at its first request, so that components start without importing FastAPI."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any

App = Callable[[Any, Any, Any], Awaitable[None]]


class LazyApp:
    """An ASGI application that creates the real application at the first request, by calling `build` in a thread.

    `build` is called again only if it failed. All requests, even cancelled ones, share one call, so unauthenticated
    clients cannot multiply its cost.
    """

    def __init__(self, build: Callable[[], App]) -> None:
        self._build = build
        self._app: asyncio.Future[App] | None = None

    async def __call__(self, scope: Any, receive: Any, send: Any) -> None:
        if self._app is None or (self._app.done() and self._app.exception() is not None):
            self._app = asyncio.get_running_loop().run_in_executor(None, self._build)
        must_wait = not self._app.done()
        app = await asyncio.shield(self._app)
        if must_wait and (guard := scope.get("extensions", {}).get("skiff.guard")) is not None:
            # The waiting requests would otherwise build their responses in one event-loop iteration, in which the
            # memory of evicted connections is not freed.
            await guard.wait_for_cpu()
        await app(scope, receive, send)
