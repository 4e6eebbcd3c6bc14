"""The guards of `/ui/diagnostics`: whose credentials it uses, which requests it relays, and its limits."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import AsyncIterator
from typing import Any

import orjson
import pytest

from apimachinery.errors import StatusError
from apiserver.dashboard.diagnostics import pool, relay
from apiserver.dashboard.diagnostics.asgi_client import AsgiClient
from apiserver.dashboard.diagnostics.protocol import AllocationQuery, ApiRequest
from apiserver.dashboard.middleware import DashboardMiddleware
from tests.unit.apiserver.test_dashboard import TOKEN, log_in, send_request

JSON = {"content-type": "application/json"}
QUERY = b'{"query": "allocation", "name": "n"}'
POD = "/api/v1/namespaces/a/pods/b"


class FakeApi:
    """Responds to every request with one object, which serves as a review, a Node and an empty list."""

    def __init__(self, user: str = "ann") -> None:
        self.scopes: list[Any] = []
        status = {"userInfo": {"username": user}, "capacity": {"cpu": "2"}}
        self._body = orjson.dumps({"metadata": {"name": "n"}, "status": status})

    async def __call__(self, scope: Any, receive: Any, send: Any) -> None:
        self.scopes.append(scope)
        await send({"type": "http.response.start", "status": 200, "headers": []})
        await send({"type": "http.response.body", "body": self._body})


@pytest.fixture
async def workers(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[list[Any]]:
    """The workers that the test has started."""
    started: list[Any] = []

    class Recorded(pool._Worker):
        def __init__(self) -> None:
            super().__init__()
            started.append(self)

    monkeypatch.setattr(pool, "_Worker", Recorded)
    yield started
    for worker in started:
        worker.kill()


@pytest.mark.slow
async def test_each_query_uses_only_its_own_credentials(workers: list[Any], monkeypatch: pytest.MonkeyPatch) -> None:
    front = DashboardMiddleware(api := FakeApi())
    own = JSON | {"authorization": "Bearer proxy"}
    extensions = {"skiff.tls": {}, "skiff.upgrade": 1, "skiff.notes": {}, "skiff.response": 1}
    for headers, token, kept in ((own | await log_in(front), TOKEN, []), (own, "proxy", ["skiff.tls"])):
        api.scopes.clear()
        status, _, body = await send_request(front, "POST", "/ui/diagnostics", headers, QUERY, **extensions)
        assert (status, orjson.loads(body)["resources"][0]["capacity"]) == (200, 2)
        assert [scope["path"] for scope in api.scopes[1:]] == ["/api/v1/nodes/n", "/api/v1/pods"]
        for scope in api.scopes:
            credentials = [value for name, value in scope["headers"] if name in (b"authorization", b"cookie")]
            assert (credentials, list(scope["extensions"])) == ([f"Bearer {token}".encode()], kept)
        monkeypatch.setattr(pool, "IDLE_SECONDS", 0)
    (worker,) = workers
    assert await asyncio.to_thread(worker.process.wait, 30) == -9, "an idle worker is stopped"


@pytest.mark.parametrize(
    ("user", "headers", "body", "expected"),
    [
        ("system:anonymous", JSON, QUERY, 401),
        ("ann", JSON | {"skiff-dashboard-key": "stale"}, QUERY, 401),
        ("ann", {"content-type": "text/plain"}, QUERY, 400),
        ("ann", JSON | {"sec-fetch-site": "same-site"}, QUERY, 403),
        ("ann", JSON, b'{"query": "exec"}', 400),
        ("ann", JSON, b'{"query": "drain", "name": "n/proxy"}', 400),
        ("ann", JSON, QUERY + b" " * 20_000, 400),
    ],
    ids=["anonymous", "no session", "form", "other origin", "unknown query", "path as name", "too long"],
)
async def test_rejected_query_starts_no_worker(
    workers: list[Any], user: str, headers: dict[str, str], body: bytes, expected: int
) -> None:
    status, _, _ = await send_request(DashboardMiddleware(FakeApi(user)), "POST", "/ui/diagnostics", headers, body)
    assert (status, workers) == (expected, [])


@pytest.mark.parametrize(
    ("method", "path", "passive", "probing"),
    [
        ("GET", POD, True, True),
        ("GET", f"{POD}/log", True, True),
        ("GET", f"{POD}:80/proxy/", False, True),
        ("GET", f"{POD}/exec", False, False),
        ("GET", f"{POD}/portforward", False, False),
        ("GET", f"{POD}/log?follow=true", False, False),
        ("GET", "/api/v1/watch/pods", False, False),
        ("GET", "/api/v1/nodes/n/proxy/pods", False, False),
        ("DELETE", POD, False, False),
    ],
)
def test_only_reads_are_relayed(method: str, path: str, passive: bool, probing: bool) -> None:
    request = ApiRequest(0, method, path, {}, "*/*", None)
    assert (relay.is_allowed(request, False), relay.is_allowed(request, True)) == (passive, probing)


@pytest.mark.parametrize(
    ("limit", "statuses"), [("MAX_REQUESTS", [200, 0]), ("MAX_TOTAL_BYTES", [200, 0]), ("MAX_RESPONSE_BYTES", [0, 0])]
)
async def test_reads_are_limited(monkeypatch: pytest.MonkeyPatch, limit: str, statuses: list[int]) -> None:
    monkeypatch.setattr(relay, limit, 1)
    limited = relay.Relay(AsgiClient(FakeApi(), {"headers": []}), probe=False)
    assert [(await limited.send(ApiRequest(0, "GET", POD, {}, "*/*", None))).status for _ in statuses] == statuses


async def test_stuck_workers_are_killed_and_leave_room_for_others(
    workers: list[Any], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(pool, "WORKER_COMMAND", ("sleep", "60"))
    monkeypatch.setattr(pool, "QUERY_TIMEOUT_SECONDS", 0.2)
    shared, client, query = pool.WorkerPool(), AsgiClient(FakeApi(), {"headers": []}), AllocationQuery("n")

    async def status_for(user: str) -> int:
        with pytest.raises(StatusError) as caught:
            await shared.run(user, client, query)
        return caught.value.code

    flood = asyncio.gather(*(status_for("ann") for _ in range(pool.MAX_QUERIES_PER_USER + 1)))
    await asyncio.sleep(0)
    assert len(workers) == pool.MAX_WORKERS_PER_USER < pool.MAX_WORKERS
    assert await flood == [504] * pool.MAX_QUERIES_PER_USER + [429]
    assert {worker.process.wait(30) for worker in workers} == {-9}
    monkeypatch.setattr(pool, "WORKER_COMMAND", (sys.executable, "-Sc", ""))
    monkeypatch.setattr(pool, "QUERY_TIMEOUT_SECONDS", 30)
    assert await status_for("ann") == 503
