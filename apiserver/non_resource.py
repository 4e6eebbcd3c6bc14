"""Serves the non-resource URLs: discovery, OpenAPI, health, version, metrics, logs and debug endpoints.

`server.py` is the ASGI application and delegates to this handler.
"""

import asyncio
from collections.abc import Awaitable, Callable, Mapping, MutableMapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import orjson

from apimachinery import errors
from apiserver import workers
from apiserver.discovery.serve import Discovery, Groups
from apiserver.health import KINDS, ApiserverHealth
from apiserver.openapi.serve import OpenApi
from apiserver.request.exchange import HttpExchange
from apiserver.request.request_info import JSON
from apiserver.tokens.options import StaticResponse
from apiserver.workers import Worker
from apiserver.zpages import PATHS
from component_base import metrics, sli_metrics
from serving import version

NO_CACHE = "no-cache, private"
_WITH_HEAD = ("/", "/metrics", "/metrics/slis")
Application = Callable[[Any, Any, Any], Awaitable[None]]
Message = MutableMapping[str, Any]


@dataclass(eq=False)
class NonResourceHandler:
    """Routes non-resource requests. `documents` (static responses) and `handlers` are keyed by path."""

    discovery: Discovery
    openapi: OpenApi
    health: ApiserverHealth
    documents: Mapping[str, StaticResponse]
    log_folder: Path
    worker: Worker
    live: Mapping[str, Callable[[HttpExchange], Awaitable[None]]]

    def __post_init__(self) -> None:
        self._logs: Application | None = None
        self._importing = asyncio.Lock()

    async def __call__(self, exchange: HttpExchange) -> None:
        if await self.discovery(exchange) or await self.openapi(exchange) or await self.health(exchange):
            return
        path = exchange.path
        if (live := self.live.get(path)) is not None:
            await live(exchange)
        elif path == "/logs" or path.startswith("/logs/"):
            await self._log_files(exchange)
        elif (document := self.documents.get(path) or await self._page(path.rstrip("/"))) is None:
            await exchange.respond_not_found()
        elif exchange.method != "GET" and not (exchange.method == "HEAD" and path in _WITH_HEAD):
            raise errors.method_not_allowed()
        else:
            cache = (b"cache-control", document.cache_control.encode())
            await exchange.answer(200, document.body, document.content_type, [cache])

    async def _page(self, path: str) -> StaticResponse | None:
        """Builds the response for `/`, `/metrics`, `/metrics/slis` or `/version`; None for other paths."""
        match path:
            case "":
                index = {"paths": paths(self.discovery.groups(), self.health, self.documents)}
                return StaticResponse(JSON, orjson.dumps(index, option=orjson.OPT_INDENT_2), NO_CACHE)
            case "/metrics":
                return StaticResponse(metrics.CONTENT_TYPE, await workers.exposition(self.worker), NO_CACHE)
            case "/metrics/slis":
                return StaticResponse(metrics.CONTENT_TYPE, sli_metrics.exposition(), NO_CACHE)
            case "/version":
                own = version.VERSION  # extended by the emulation and minimum compatibility versions
                about = {"emulationMajor": "1", "emulationMinor": own["minor"], "minCompatibilityMajor": "1"}
                about |= {"minCompatibilityMinor": str(int(own["minor"]) - 1), **own}
                return StaticResponse(JSON, orjson.dumps(about, option=orjson.OPT_INDENT_2), NO_CACHE)
        return None

    async def _log_files(self, exchange: HttpExchange) -> None:
        """Serves `/logs`. FastAPI and pydantic are imported on first use: they would take a third of startup."""
        async with self._importing:
            if self._logs is None:
                self._logs = await asyncio.to_thread(self._build)

        async def send(message: Message) -> None:
            if message["type"] == "http.response.start":
                exchange.started, exchange.status = True, message["status"]
                message["headers"] = [*exchange.common_headers(), *message["headers"]]
            await exchange.send(message)

        await self._logs(exchange.scope, exchange.receive, send)

    def _build(self) -> Application:
        from serving.log_files import add_log_files
        from serving.plain_app import plain_app

        app = plain_app("Kubernetes")
        add_log_files(app, self.log_folder)
        return app


def paths(groups: Groups, health: ApiserverHealth, documents: Mapping[str, StaticResponse]) -> list[str]:
    """Returns the sorted list of paths that `GET /` reports."""
    found = ["/api", "/api/v1", "/apis", "/apis/"]
    for group, versions in groups:
        if group:
            found += [f"/apis/{group}", *(f"/apis/{group}/{version}" for version in versions)]
    for kind in KINDS:
        found += [f"/{kind}/{name}" for name in health.checks]
    return sorted({*found, *PATHS, "/metrics/slis", "/openapi/v2", "/openapi/v3", *documents})
