"""The HTTPS API: permissions, log lines, and sessions that are passed on."""

import asyncio
import socket
from collections.abc import Mapping
from pathlib import Path
from typing import Any, ClassVar

import pytest

from apimachinery.user import User
from component_base.clock import SystemClock
from kubelet.server.logs import KubeletHttpError, LogLineFilter, LogOptions, parse_log_options, read_log, tail_offset
from kubelet.server.middleware import VERBS, AuthMiddleware, node_subresources_for_path
from kubelet.server.stats import ResourceUsageStats, StatsSample, resource_metrics
from kubelet.server.streams import proxy_to_runtime
from kubelet.server.summary import build_summary
from serving.byte_streams import Connection
from serving.delegated_auth import AuthorizationUnavailableError, DelegatedAuth, ResourceAttributes
from serving.health import send_response as answer

LINES = [
    b"2026-01-01T00:00:01.5Z stdout F one\n",
    b"2026-01-01T00:00:02Z stderr F two\n",
    b"2026-01-01T00:00:03Z stdout P thr\n",
    b"2026-01-01T00:00:03Z stdout F ee\n",
    b"2026-01-01T00:00:04Z stdout F four\n",
]


@pytest.mark.parametrize(
    ("path", "expected"),
    [
        ("/stats/summary", ["stats"]),
        ("/metrics", ["metrics"]),
        ("/metrics/cadvisor", ["metrics"]),
        ("/logs/x", ["log"]),
        ("/healthz", ["healthz", "proxy"]),
        ("/pods", ["pods", "proxy"]),
        ("/runningpods/", ["pods", "proxy"]),
        ("/configz", ["configz", "proxy"]),
        ("/exec/ns/p/c", ["proxy"]),
        ("/metricsx", ["proxy"]),
    ],
)
def test_which_subresource_allows_a_path(path: str, expected: list[str]) -> None:
    assert node_subresources_for_path(path) == expected


@pytest.mark.parametrize(("method", "verb"), [("GET", "get"), ("POST", "create"), ("DELETE", "delete")])
def test_verbs(method: str, verb: str) -> None:
    assert VERBS.get(method, "get") == verb


def converted(options: LogOptions) -> bytes:
    chosen = LogLineFilter(options)
    return b"".join(chosen.convert(line) for line in LINES)


def test_log_lines_are_joined_stamped_filtered_and_cut() -> None:
    assert converted(LogOptions()) == b"one\ntwo\nthree\nfour\n"
    assert converted(LogOptions(stream="Stderr")) == b"two\n"
    assert converted(LogOptions(timestamps=True)).startswith(b"2026-01-01T00:00:01.5Z one\n")
    assert b"2026-01-01T00:00:03Z three\n" in converted(LogOptions(timestamps=True))
    assert converted(LogOptions(limit=6)) == b"one\ntw"
    assert converted(LogOptions(since=1767225603.0)) == b"three\nfour\n"


def test_a_line_that_a_power_failure_has_damaged_hides_no_others() -> None:
    damaged = bytes(9) + LINES[0]
    assert LogLineFilter(LogOptions(since=1.0)).convert(damaged) == b""


@pytest.mark.parametrize(
    ("lines", "expected"), [(0, b""), (1, LINES[-1]), (2, b"".join(LINES[-2:])), (99, b"".join(LINES))]
)
def test_the_tail_is_found_from_the_end(tmp_path: Path, lines: int, expected: bytes) -> None:
    path = tmp_path / "log"
    path.write_bytes(b"".join(LINES))
    with path.open("rb") as file:
        file.seek(tail_offset(file, lines))
        assert file.read() == expected


async def test_followed_log_survives_rotation(tmp_path: Path) -> None:
    path = tmp_path / "0.log"
    path.write_bytes(LINES[0])
    alive = [True, True, True, False]
    out = b""

    def running() -> bool:
        return alive.pop(0) if len(alive) > 1 else False

    async for piece in read_log(path, LogOptions(follow=True), SystemClock(), running):
        out += piece
        if out == b"one\n":
            path.rename(tmp_path / "0.log.1")
            path.write_bytes(LINES[1])
    assert out == b"one\ntwo\n"


def test_invalid_log_options_are_rejected() -> None:
    assert parse_log_options({"tailLines": "5", "follow": "true", "sinceSeconds": "10"}, 100.0) == LogOptions(
        follow=True, tail=5, since=90.0
    )
    for requested, code in (({"tailLines": "-1"}, 422), ({"tailLines": "x"}, 400), ({"sinceTime": "yesterday"}, 400)):
        with pytest.raises(KubeletHttpError) as refused:
            parse_log_options(requested, 0.0)
        assert refused.value.code == code


class Client:
    """A client that requests an upgrade; `theirs` is its end of the connection."""

    def __init__(self) -> None:
        self.theirs, self._ours = socket.socketpair()

    async def hijack(self) -> Connection:
        return await asyncio.open_connection(sock=self._ours)


async def test_a_session_is_passed_on_without_credentials() -> None:
    heads = []

    async def runtime(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        heads.append(await reader.readuntil(b"\r\n\r\n"))
        writer.write(b"HTTP/1.1 101 \r\n\r\ndone")
        writer.close()

    client: Any = Client()
    headers = [(b"host", b"a"), (b"authorization", b"Bearer x"), (b"upgrade", b"SPDY/3.1"), (b"connection", b"Upgrade")]
    async with await asyncio.start_server(runtime, "127.0.0.1", 0) as server:
        place = f"127.0.0.1:{server.sockets[0].getsockname()[1]}"
        session = asyncio.create_task(proxy_to_runtime(client, "POST", f"http://{place}/exec/token?x=1", headers))
        reader, writer = await asyncio.open_connection(sock=client.theirs)
        assert (await reader.read()).endswith(b"\r\n\r\ndone")
        writer.close()
        await session
    lines = ["POST /exec/token?x=1 HTTP/1.1", f"Host: {place}", "upgrade: SPDY/3.1", "connection: Upgrade", "", ""]
    assert heads == ["\r\n".join(lines).encode()]


def test_usage_by_container_pod_and_node() -> None:
    use = ResourceUsageStats("id", "c", "p", "ns", "uid", 10.0, 2.5, 0.5, 100, 90, 80, 7, 1)
    sample = StatsSample(
        timestamp=20.0, containers=(use,), node=ResourceUsageStats(cpu_seconds=5.0, memory=1000, working_set=1000)
    )
    text = resource_metrics(sample)
    assert 'container_cpu_usage_seconds_total{container="c",namespace="ns",pod="p"} 2.5 20000' in text
    assert 'pod_memory_working_set_bytes{namespace="ns",pod="p"} 90.0 20000' in text
    assert "node_cpu_usage_seconds_total 5.0 20000" in text
    response = build_summary(sample, "node-1", 0.0, {}, {})
    assert response["pods"][0]["cpu"]["usageNanoCores"] == 500_000_000
    assert response["node"]["memory"]["workingSetBytes"] == 1000


class Auth:
    """Accepts the bearer token `jane`; she has the permissions in `allowed`."""

    allowed: ClassVar[set[tuple[str, str]]] = {("get", "metrics")}

    authenticate_request = DelegatedAuth.authenticate_request

    async def authenticate(
        self, headers: Mapping[str, str], certificate: bytes | None, intermediates: object
    ) -> User | None:
        return User("jane") if headers.get("authorization") == "Bearer jane" else None

    async def authorize(self, user: User, attributes: ResourceAttributes) -> tuple[bool, str]:
        return (attributes.verb, attributes.subresource) in self.allowed, ""


class Silent(Auth):
    """The apiserver does not respond."""

    async def authorize(self, user: User, attributes: ResourceAttributes) -> tuple[bool, str]:
        raise AuthorizationUnavailableError


async def inner(scope: Any, receive: Any, send: Any) -> None:
    await answer(send, 200, "inside")


@pytest.mark.parametrize(
    ("path", "token", "code", "text"),
    [
        ("/metrics", b"jane", 200, "inside"),
        ("/metrics", b"other", 401, "Unauthorized"),
        ("/pods", b"jane", 403, "Forbidden (user=jane, verb=get, resource=nodes, subresource(s)=[pods proxy])"),
    ],
)
async def test_requests_are_authenticated_and_authorized(path: str, token: bytes, code: int, text: str) -> None:
    reported: list[Any] = []

    async def send(message: Any) -> None:
        reported.append(message)

    scope = {"type": "http", "method": "GET", "path": path, "headers": [(b"authorization", b"Bearer " + token)]}
    await AuthMiddleware(inner, Auth(), "node-1")(scope, None, send)  # type: ignore[arg-type]
    assert (reported[0]["status"], reported[1]["body"].decode()) == (code, text)


async def test_apiserver_outage_is_not_forbidden() -> None:
    reported: list[Any] = []

    async def send(message: Any) -> None:
        reported.append(message)

    scope = {
        "type": "http",
        "method": "POST",
        "path": "/exec/ns/pod/c",
        "headers": [(b"authorization", b"Bearer jane")],
    }
    await AuthMiddleware(inner, Silent(), "node-1")(scope, None, send)  # type: ignore[arg-type]
    assert reported[0]["status"] == 500
    assert reported[1]["body"].startswith(b"Authorization error (user=jane, verb=create, resource=nodes")
