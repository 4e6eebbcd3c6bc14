"""The steps that every request passes through."""

from __future__ import annotations

import asyncio
import logging
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock

import orjson
import pytest

from apiserver.health import ApiserverHealth, PostStartHooks, ping
from apiserver.interfaces import AccessDecision, AuthorizationAttributes, Credentials, User
from apiserver.request.exchange import HttpExchange
from apiserver.server import MASTERS, ApiServer, RequestLimits
from component_base.clock import SystemClock
from tests.support.manual_clock import ManualClock


class Everybody:
    async def authenticate(self, credentials: Credentials) -> User:
        return User("admin", (MASTERS,))


class Somebody:
    """Allows everything, but is no administrator: administrators' requests are never rejected."""

    async def authenticate(self, credentials: Credentials) -> User:
        return User("somebody")

    async def authorize(self, attributes: AuthorizationAttributes) -> tuple[AccessDecision, str]:
        return AccessDecision.ALLOW, ""


class RequestSender:
    """Sends one request and returns its response."""

    def __init__(self, path: str, method: str = "GET", query: bytes = b"") -> None:
        self.sent: list[Any] = []
        self.scope: dict[str, Any] = {"type": "http", "method": method, "path": path, "query_string": query}
        self.scope["headers"] = []

    async def receive(self) -> Any:
        raise AssertionError("a GET has no body")

    async def send(self, message: Any) -> None:
        self.sent.append(message)


async def for_ever(exchange: HttpExchange) -> None:
    await asyncio.Event().wait()


def server(seconds: float) -> ApiServer:
    core: Any = SimpleNamespace(clock=SystemClock(), traffic=SimpleNamespace(is_recording=False))
    authorizer: Any = None
    return ApiServer(core, Everybody(), authorizer, for_ever, RequestLimits(timeout=seconds))


async def test_open_watches_do_not_block_writes() -> None:
    """A server without priorities, which runs only this many writes at a time."""
    begun = asyncio.Event()

    async def answered(exchange: HttpExchange) -> None:
        if exchange.target.verb == "watch":
            begun.set()
            await asyncio.Event().wait()
        await exchange.respond(201, b"{}")

    core: Any = SimpleNamespace(clock=SystemClock(), traffic=SimpleNamespace(is_recording=False))
    limited = ApiServer(core, Somebody(), Somebody(), for_ever, RequestLimits(writes=1), lambda exchange: answered)
    watching, writing = RequestSender("/api/v1/pods", query=b"watch=1"), RequestSender("/api/v1/namespaces", "POST")
    watch = asyncio.ensure_future(limited(watching.scope, watching.receive, watching.send))
    async with asyncio.timeout(30):
        await begun.wait()
        await limited(writing.scope, writing.receive, writing.send)
    watch.cancel()
    assert writing.sent[0]["status"] == 201


async def test_slow_request_times_out() -> None:
    asking = RequestSender("/slow")
    async with asyncio.timeout(30):
        await server(0.001)(asking.scope, asking.receive, asking.send)
    assert asking.sent[0]["status"] == 504
    assert orjson.loads(asking.sent[1]["body"])["reason"] == "Timeout"


async def test_a_flood_of_slow_requests_is_none_of_the_log(
    caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("apiserver.server.SLOW_SECONDS", 0)
    caplog.set_level(logging.INFO)
    core: Any = SimpleNamespace(clock=ManualClock(), traffic=SimpleNamespace(is_recording=False))
    app, asking = ApiServer(core, Somebody(), Somebody(), AsyncMock(), RequestLimits()), RequestSender("/slow")
    for seconds in (0, 0, 0, 1, 0):
        core.clock.advance(seconds)
        await app(asking.scope, asking.receive, asking.send)
    assert len(caplog.messages) == 2


async def test_client_can_shorten_timeout() -> None:
    asking = RequestSender("/slow", query=b"timeout=1ms")
    async with asyncio.timeout(30):
        await server(60)(asking.scope, asking.receive, asking.send)
    assert asking.sent[0]["status"] == 504


async def test_invalid_timeout_is_rejected() -> None:
    asking = RequestSender("/slow", query=b"timeout=5")
    async with asyncio.timeout(30):
        await server(60)(asking.scope, asking.receive, asking.send)
    assert asking.sent[0]["status"] == 400
    output = 'invalid timeout specified in the request URL - time: missing unit in duration "5"'
    assert orjson.loads(asking.sent[1]["body"])["message"] == output


async def test_cancelled_request_gets_no_response() -> None:
    asking = RequestSender("/slow")
    task = asyncio.ensure_future(server(60)(asking.scope, asking.receive, asking.send))
    await asyncio.sleep(0)
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task
    assert asking.sent == []


async def test_paths_with_empty_segments_lead_nowhere() -> None:
    """Everybody may read the discovery paths, and these paths look similar."""
    reached: list[str] = []

    def elsewhere(exchange: HttpExchange) -> None:
        reached.append(exchange.path)

    core: Any = SimpleNamespace(clock=SystemClock(), traffic=SimpleNamespace(is_recording=False))
    app = ApiServer(core, Somebody(), Somebody(), for_ever, RequestLimits(timeout=5), elsewhere)
    for path in ("/apis/metrics.k8s.io/v1beta1//pods", "/apis/metrics.k8s.io/v1beta1/namespaces/web//pods"):
        asking = RequestSender(path)
        await app(asking.scope, asking.receive, asking.send)
        assert asking.sent[0]["status"] == 404
    assert not reached


async def test_a_start_that_is_going_on_is_no_reason_to_warn_but_a_failed_check_is(
    caplog: pytest.LogCaptureFixture,
) -> None:
    health, starting = ApiserverHealth(PostStartHooks(asyncio.Event(), ping).checks([], is_first=True)), server(60)
    starting.non_resource_handler = AsyncMock(side_effect=health.__call__)

    async def warnings() -> list[str]:
        asking = RequestSender("/readyz")
        await starting(asking.scope, asking.receive, asking.send)
        assert asking.sent[0]["status"] == 500
        return [record.message for record in caplog.records if record.levelno >= logging.WARNING]

    assert await warnings() == []
    health.checks["etcd"] = AsyncMock(return_value="the store does not answer")
    assert await warnings() == ["readyz check etcd failed: the store does not answer"]
