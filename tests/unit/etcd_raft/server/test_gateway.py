"""The JSON gateway, with requests as curl and etcd3gw send them."""

from __future__ import annotations

import json
from base64 import b64encode
from collections.abc import AsyncIterator
from dataclasses import dataclass
from typing import Any

import httpx
import pytest

from component_base.http2.plain import not_found
from component_base.http2.server import GrpcServer
from component_base.rng import seeded
from etcd_raft.front.cors import CorsPolicy
from etcd_raft.front.server import create_services
from etcd_raft.front.server.gateway import GrpcJsonGateway
from etcd_raft.store.machine import StoreMachine
from skiff_pb.etcd import rpc_pb2
from tests.support.manual_clock import ManualClock
from tests.unit.etcd_raft.server.single_node import SingleNode


def b64(text: str) -> str:
    return b64encode(text.encode()).decode()


@dataclass
class Store:
    client: httpx.AsyncClient
    host: GrpcServer

    async def post(self, path: str, content: Any, **headers: str) -> tuple[int, Any]:
        text = content if isinstance(content, str) else json.dumps(content)
        response = await self.client.post(path, content=text, headers=headers)
        return response.status_code, response.json()


@pytest.fixture
async def store() -> AsyncIterator[Store]:
    machine, clock = StoreMachine(), ManualClock()
    hosted = create_services(SingleNode(machine), machine, clock, seeded(1))
    host = GrpcServer(hosted, max_message_bytes=100_000)
    gateway = GrpcJsonGateway(hosted, host, lambda: machine.accounts.is_enabled, not_found)
    host.http_handler = CorsPolicy(("https://good",), ("127.0.0.1",)).wrap(gateway.handle)
    port = host.add_listener("127.0.0.1:0")
    await host.start()
    async with httpx.AsyncClient(base_url=f"http://127.0.0.1:{port}", trust_env=False) as client:
        yield Store(client, host)
    await host.stop(0)


async def test_keys_and_values_travel_in_base64(store: Store) -> None:
    status, response = await store.post("/v3/kv/put", {"key": b64("foo"), "value": b64("bar")})
    assert (status, response["header"]["revision"]) == (200, "2")
    _, response = await store.post("/v3/kv/range", {"key": b64("foo")})
    assert response["count"] == "1"
    assert response["kvs"] == [
        {"key": b64("foo"), "value": b64("bar"), "create_revision": "2", "mod_revision": "2", "version": "1"}
    ]
    _, response = await store.post("/v3beta/kv/range", {"key": b64("foo"), "countOnly": True, "unheard_of": 1})
    assert "kvs" not in response


async def test_every_rpc_has_a_path_but_the_one_that_etcd_gives_none(store: Store) -> None:
    methods = [m for service in rpc_pb2.DESCRIPTOR.services_by_name.values() for m in service.methods]
    options: list[Any] = [method.GetOptions() for method in methods]
    without = [m.name for m, reported in zip(methods, options, strict=True) if not reported.Extensions[rpc_pb2.post]]
    assert without == ["RangeStream"]
    for reported in options:
        for path in reported.Extensions[rpc_pb2.post]:
            assert (await store.client.get(path)).status_code == 501, path


@pytest.mark.parametrize(
    ("path", "body", "status", "code", "words"),
    [
        ("/v3/kv/range", "", 400, 3, "etcdserver: key is not provided"),
        ("/v3/kv/range", '{"key":', 400, 3, "not JSON"),
        ("/v3/kv/range", "[]", 400, 3, "a message is an object"),
        ("/v3/kv/put", '{"key": "plain text"}', 400, 3, "invalid value for bytes field key"),
        ("/v3/kv/put", '{"key": "caf\\u00e9"}', 400, 3, "invalid value for bytes field key"),
        ("/v3/kv/txn", '{"success": [{"request_put": {"key": "!"}}]}', 400, 3, "invalid value for bytes field key"),
        ("/v3/kv/range", '{"key": "Zm9v", "limit": "x"}', 400, 3, "limit"),
        ("/v3/lease/revoke", '{"ID": 77}', 404, 5, "etcdserver: requested lease not found"),
        ("/v3/kv/nonsense", "{}", 404, 5, "Not Found"),
        ("/v3/kv/put", json.dumps({"key": "Zm9v", "value": "A" * 150_000}), 429, 8, "larger than max"),
    ],
)
async def test_errors_carry_code_and_message(
    store: Store, path: str, body: str, status: int, code: int, words: str
) -> None:
    found, response = await store.post(path, body)
    assert (found, response["code"]) == (status, code)
    assert response["error"] == response["message"]
    assert words in response["message"]


async def test_watch_streams_lines_until_disconnect(store: Store) -> None:
    expected = json.dumps({"create_request": {"key": b64("foo")}})
    async with store.client.stream("POST", "/v3/watch", content=expected) as response:
        lines = response.aiter_lines()
        assert json.loads(await anext(lines))["result"]["created"]
        await store.post("/v3/kv/put", {"key": b64("foo")})
        events = json.loads(await anext(lines))["result"]["events"]
        assert events[0]["kv"]["key"] == b64("foo")
    watch = store.host.methods["/etcdserverpb.Watch/Watch"]
    while sum(watch.handled.values()) == 0:
        await store.post("/v3/kv/range", {"key": b64("foo")})


async def test_a_stream_of_requests_is_a_body_of_several_objects(store: Store) -> None:
    await store.post("/v3/lease/grant", {"TTL": 50, "ID": 7})
    response = await store.client.post("/v3/lease/keepalive", content='{"ID": 7} {"ID": "8"}')
    results = [json.loads(line)["result"] for line in response.text.splitlines()]
    assert [(each["ID"], each.get("TTL")) for each in results] == [("7", "50"), ("8", None)]
    assert (await store.client.post("/v3/lease/keepalive", content="")).text == ""


@pytest.mark.slow
async def test_a_token_stands_in_the_authorization_header(store: Store) -> None:
    await store.post("/v3/auth/user/add", {"name": "root", "password": "r"})
    await store.post("/v3/auth/role/add", {"name": "root"})
    await store.post("/v3/auth/user/grant", {"user": "root", "role": "root"})
    await store.post("/v3/auth/enable", {})
    token = (await store.post("/v3/auth/authenticate", {"name": "root", "password": "r"}))[1]["token"]
    assert (await store.post("/v3/kv/range", {"key": b64("k")}))[0] == 400
    assert (await store.post("/v3/kv/range", {"key": b64("k")}, Authorization=token))[0] == 200
    rejected = await store.client.post("/v3/kv/range", json={"key": b64("k")}, headers={"Authorization": "x"})
    assert (rejected.status_code, rejected.headers["WWW-Authenticate"]) == (401, "etcdserver: invalid auth token")


async def test_cors_headers(store: Store) -> None:
    response = await store.client.options("/v3/kv/range", headers={"Origin": "https://good"})
    assert (response.status_code, response.headers["Access-Control-Allow-Origin"]) == (200, "https://good")
    response = await store.client.options("/v3/kv/range", headers={"Origin": "https://bad"})
    assert "Access-Control-Allow-Origin" not in response.headers
    assert (await store.client.post("/v3/kv/range", headers={"Host": "rebound.example"})).status_code == 421
