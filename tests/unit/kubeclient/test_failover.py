"""A client with several apiservers changes to the next one when it loses its own."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any

import httpx
import pytest

from kubeclient import failover as module
from kubeclient.connection_pool import CONNECT_SECONDS, ConnectionPool
from kubeclient.failover import INITIAL_CONNECT_SECONDS, FailoverRoundTripper, read_server_urls
from tests.unit.kubeclient.test_connection_pool import OK, Script, reached, saying

NOWHERE = "http://127.0.0.1:1"


def among(first: str, *others: str) -> FailoverRoundTripper:
    def reach(server: str, connect_seconds: Callable[[], float]) -> ConnectionPool:
        return ConnectionPool(server, None, connect_seconds=connect_seconds)

    return FailoverRoundTripper(first, lambda: others, reach)


async def send_request(servers: FailoverRoundTripper, method: str = "GET") -> bytes:
    reply = await servers.send(method, "/", {}, None, 5.0)
    try:
        return await reply.body()
    finally:
        await reply.close()


async def test_unsent_request_fails_over() -> None:
    async with reached(saying(OK)) as (served, url):
        servers = among(NOWHERE, "http://127.0.0.1:2", url)
        assert await send_request(servers, "POST") == b"ok"
        assert await send_request(servers, "POST") == b"ok"
        assert served.connections == 1
        await servers.close()


async def test_a_request_that_may_have_arrived_is_not_sent_twice() -> None:
    async with reached(lambda _, writer: _hang_up(writer)) as (rude, first), reached(saying(OK)) as (served, second):
        servers = among(first, second)
        with pytest.raises(httpx.RemoteProtocolError):
            await send_request(servers, "POST")
        assert (len(rude.requests), len(served.requests)) == (1, 0)
        assert await send_request(servers, "POST") == b"ok"
        await servers.close()


async def _hang_up(writer: asyncio.StreamWriter) -> None:
    writer.close()


async def test_client_sticks_to_responding_server() -> None:
    async with reached(saying(OK)) as (first, one), reached(saying(OK)) as (second, two):
        servers = among(NOWHERE, one, two)
        for _ in range(3):
            await send_request(servers)
        assert (len(first.requests), len(second.requests)) == (3, 0)
        await servers.close()


async def test_watches_on_unreachable_server_are_closed() -> None:
    head = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\n.\r\n"
    async with reached(saying(OK)) as (_, second):
        async with reached(saying(head)) as (_, first):
            servers = among(first, second)
            watch = await servers.send("GET", "/watch", {}, None, None)
            assert await watch.chunk() == b"."
        assert await send_request(servers) == b"ok"  # The first server has stopped listening.
        with pytest.raises(httpx.RemoteProtocolError):
            await asyncio.wait_for(watch.chunk(), 5)
        await servers.close()


async def test_error_is_raised_when_all_servers_fail() -> None:
    servers = among(NOWHERE, "http://127.0.0.1:2")
    with pytest.raises(httpx.ConnectError):
        await send_request(servers)


@pytest.fixture
def soon(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(module, "PROBE_AFTER_SECONDS", 0.02)
    monkeypatch.setattr(module, "READYZ_DELAY_SECONDS", 0.02)
    monkeypatch.setattr(module, "READYZ_RETRY_DELAYS", (0.02,) * 100)


def api(ready: bytes, otherwise: Script) -> Script:
    """Responds to /readyz with `ready`, and everything else by `otherwise`."""

    async def script(request: bytes, writer: asyncio.StreamWriter) -> None:
        await (saying(ready) if request.startswith(b"GET /readyz") else otherwise)(request, writer)

    return script


async def _say_nothing(_: bytes, __: asyncio.StreamWriter) -> None:
    await asyncio.sleep(60)


FAILED = b"HTTP/1.1 500 Internal Server Error\r\nContent-Length: 0\r\n\r\n"


@pytest.mark.usefixtures("soon")
async def test_a_silent_server_that_is_not_ready_is_left() -> None:
    watched = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\n.\r\n"

    async def hang_after_a_watch(request: bytes, writer: asyncio.StreamWriter) -> None:
        await (saying(watched) if b"/watch" in request else _say_nothing)(request, writer)

    async with reached(api(FAILED, hang_after_a_watch)) as (_, first), reached(api(OK, saying(OK))) as (_, second):
        servers = among(first, second)
        watch = await servers.send("GET", "/watch", {}, None, None)
        assert await watch.chunk() == b"."
        assert await send_request(servers) == b"ok"
        with pytest.raises(httpx.RemoteProtocolError):
            await asyncio.wait_for(watch.chunk(), 5)
        await servers.close()


@pytest.mark.usefixtures("soon")
async def test_lost_host_fails_over_without_probe(monkeypatch: pytest.MonkeyPatch) -> None:
    async with reached(_say_nothing) as (_, first), reached(saying(OK)) as (served, second):

        async def knock(connections: ConnectionPool) -> None:
            if first.endswith(f":{connections._port}"):
                await asyncio.Event().wait()

        monkeypatch.setattr(ConnectionPool, "probe_tcp", knock)
        servers = among(first, second)
        with pytest.raises(httpx.RemoteProtocolError):
            await send_request(servers, "POST")
        assert await send_request(servers, "POST") == b"ok"
        assert [request.split()[1] for request in served.requests] == [b"/"]
        await servers.close()


@pytest.mark.usefixtures("soon")
async def test_ambiguous_outcome_is_left_to_caller() -> None:
    async with reached(api(FAILED, _say_nothing)) as (_, first), reached(api(OK, saying(OK))) as (served, second):
        servers = among(first, second)
        with pytest.raises(httpx.RemoteProtocolError):
            await send_request(servers, "POST")
        assert not any(request.startswith(b"POST") for request in served.requests)
        assert await send_request(servers, "POST") == b"ok"
        await servers.close()


@pytest.mark.usefixtures("soon")
async def test_busy_ready_server_is_kept_without_reprobing() -> None:
    doubted = asyncio.Event()

    async def be_busy(request: bytes, writer: asyncio.StreamWriter) -> None:
        if request.startswith(b"GET /readyz"):
            doubted.set()
        elif doubted.is_set():
            await asyncio.sleep(0.2)  # long enough for another question
        else:
            await doubted.wait()
        writer.write(OK)

    async with reached(be_busy) as (busy, first), reached(saying(OK)) as (idle, second):
        servers = among(first, second)
        for _ in range(2):
            assert await send_request(servers) == b"ok"
        assert [request.split()[1] for request in busy.requests] == [b"/", b"/readyz", b"/"]
        assert not idle.connections, "nobody knocks at the others"
        await servers.close()


@pytest.mark.usefixtures("soon")
async def test_no_failover_after_etcd_election(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(module, "READY_SECONDS", 0.05)
    elected = asyncio.Event()

    async def wait_for_a_leader(_: bytes, writer: asyncio.StreamWriter) -> None:
        await elected.wait()
        writer.write(OK)

    async with reached(wait_for_a_leader) as (_, first), reached(wait_for_a_leader) as (other, second):
        servers = among(first, second)
        requested = asyncio.ensure_future(send_request(servers, "POST"))
        while not other.requests:  # noqa: ASYNC110 - the first server was silent, so this one is tried
            await asyncio.sleep(0.01)
        elected.set()
        assert await requested == b"ok"
        await asyncio.sleep(0.1)
        assert servers._active == first
        await servers.close()


@pytest.mark.usefixtures("soon")
async def test_fails_over_from_server_without_datastore() -> None:
    async with reached(api(FAILED, saying(FAILED))) as (_, first), reached(saying(OK)) as (_, second):
        servers = among(first, second)
        reply = await servers.send("POST", "/", {}, None, 5.0)
        assert reply.status == 500
        await reply.close()
        while servers._active == first:  # noqa: ASYNC110 - it changes in the background
            await asyncio.sleep(0.01)
        assert await send_request(servers, "POST") == b"ok"
        await servers.close()


@pytest.mark.usefixtures("soon")
async def test_datastore_loss_overrides_recent_readiness(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(module, "READY_CACHE_SECONDS", 1000.0)
    monkeypatch.setattr(module, "UNHEALTHY_READY_CACHE_SECONDS", 0.0)
    says = [OK, OK]

    async def lose_the_store(_: bytes, writer: asyncio.StreamWriter) -> None:
        await asyncio.sleep(0.1 if len(says) == 2 else 0)
        writer.write(says.pop() if says else FAILED)

    async with reached(lose_the_store) as (_, first), reached(saying(OK)) as (_, second):
        servers = among(first, second)
        assert await send_request(servers) == b"ok"
        while says:  # noqa: ASYNC110 - it was slow, so it is asked whether it is ready
            await asyncio.sleep(0.01)
        while servers._active == first:
            assert await send_request(servers) in (b"", b"ok")
        await servers.close()


async def test_requests_of_a_closed_client_are_not_repeated() -> None:
    async with reached(_say_nothing) as (silent, first), reached(saying(OK)) as (served, second):
        servers = among(first, second)
        requested = asyncio.ensure_future(send_request(servers))
        while not silent.requests:  # noqa: ASYNC110 - the other side of the connection notes it
            await asyncio.sleep(0.01)
        await servers.close()
        with pytest.raises(httpx.RemoteProtocolError):
            await requested
        assert not served.requests


async def test_timeout_is_short_when_alternatives_exist() -> None:
    requested: list[float] = []

    def reach(server: str, connect_seconds: Callable[[], float]) -> ConnectionPool:
        requested.append(connect_seconds())
        return ConnectionPool(server, None)

    for others, seconds in (
        ((), CONNECT_SECONDS),
        ((NOWHERE,), CONNECT_SECONDS),
        (((NOWHERE + "1",)), INITIAL_CONNECT_SECONDS),
    ):
        with pytest.raises(httpx.ConnectError):
            await send_request(FailoverRoundTripper(NOWHERE, lambda others=others: others, reach))  # type: ignore[misc]
        assert requested[-1] == seconds


def test_the_list_of_apiservers_is_read_leniently(tmp_path: Path) -> None:
    file = tmp_path / "apiservers"
    assert read_server_urls(file) == []
    file.write_text("https://10.0.0.1:6443\nhttp://10.0.0.2:80\nnonsense\n\nhttps://[fd00::1]:6443")
    assert read_server_urls(file) == ["https://10.0.0.1:6443", "https://[fd00::1]:6443"]
    file.write_bytes(b"\xff\xfe")
    assert read_server_urls(file) == []


async def test_connecting_request_follows_failover() -> None:
    async with reached(_say_nothing) as (left, first), reached(saying(OK)) as (_, second):
        servers = among(first, second)
        requested = asyncio.ensure_future(send_request(servers, "POST"))
        await asyncio.sleep(0)
        servers._active = second
        await servers._close_pool(first)
        assert await asyncio.wait_for(requested, 5) == b"ok"
        assert not left.requests
        await servers.close()


@pytest.fixture
def full(monkeypatch: pytest.MonkeyPatch) -> set[str]:
    """The servers at which new connections time out. A watch needs one, as before HTTP/2 is there."""
    found, connect = set[str](), ConnectionPool._connect

    async def attempt(connections: ConnectionPool, *how: Any) -> object:
        if f"http://127.0.0.1:{connections._port}" in found:
            raise httpx.ConnectTimeout("no answer")
        return await connect(connections, *how)

    async def shared(connections: ConnectionPool, target: str, *_: object) -> None:
        if "watch" in target and f"http://127.0.0.1:{connections._port}" in found:
            await attempt(connections)

    monkeypatch.setattr(ConnectionPool, "_get_over_http2", shared)
    monkeypatch.setattr(ConnectionPool, "_connect", attempt)
    return found


@pytest.mark.parametrize("others", [(), (NOWHERE,)], ids=["one control-plane node", "two"])
async def test_connections_to_a_crowded_server_are_kept(full: set[str], others: tuple[str, ...]) -> None:
    async with reached(saying(OK)) as (served, url):
        servers = among(url, *others)
        full |= {url, *others}
        with pytest.raises(httpx.ConnectTimeout):
            await send_request(servers)
        full.remove(url)
        assert await send_request(servers) == b"ok"
        full.add(url)
        with pytest.raises(httpx.ConnectTimeout):
            await servers.send("GET", "/pods?watch=true", {}, None, None)
        assert (await send_request(servers, "PUT"), served.connections) == (b"ok", 1)
        await servers.close()


@pytest.mark.usefixtures("soon")
async def test_request_to_overloaded_server_resumes(full: set[str], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(module, "OVERLOADED_SECONDS", 0.5)
    async with reached(saying(OK)) as (crowded, first), reached(saying(OK)) as (_, second):
        servers = among(first, second)
        full |= {first, second}
        with pytest.raises(httpx.ConnectTimeout):
            await send_request(servers)
        full.remove(first)
        await send_request(servers)
        full.clear()
        crowded.script = api(FAILED, _say_nothing)
        assert await send_request(servers) == b"ok"
        await servers.close()


async def test_a_server_that_only_serves_old_connections_is_left(
    full: set[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    async with reached(saying(OK)) as (_, first), reached(saying(OK)) as (served, second):
        servers, loop = among(first, second), asyncio.get_running_loop()
        full |= {first, second}
        with pytest.raises(httpx.ConnectTimeout):
            await send_request(servers)
        full.remove(first)
        await send_request(servers)
        full ^= {first, second}
        for seconds in range(0, 150, 10):
            await send_request(servers, "PUT")
            with suppress(httpx.ConnectTimeout):
                await servers.send("GET", "/pods?watch=true", {}, None, None)
            assert bool(served.requests) == (seconds >= module.CLOSED_SECONDS)
            monkeypatch.setattr(loop, "time", lambda now=loop.time: now() + 10)
        await servers.close()


async def test_a_crowded_server_that_falls_silent_is_left(full: set[str], monkeypatch: pytest.MonkeyPatch) -> None:
    async with reached(saying(OK)) as (_, first), reached(saying(OK)) as (served, second):
        servers, loop = among(first, second), asyncio.get_running_loop()
        full |= {first, second}
        with pytest.raises(httpx.ConnectTimeout):
            await send_request(servers)
        full.remove(first)
        await servers.send("GET", "/keeps-its-connection", {}, None, None)
        full ^= {first, second}
        with pytest.raises(httpx.ConnectTimeout):
            await send_request(servers)
        monkeypatch.setattr(loop, "time", lambda now=loop.time: now() + module.OVERLOADED_SECONDS)
        assert (await send_request(servers), served.connections) == (b"ok", 1)
        await servers.close()
