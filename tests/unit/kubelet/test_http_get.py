"""httpGet probes and hooks with the usual habits of servers in containers: redirects, repeated headers, invalid
answers.
"""

from __future__ import annotations

import asyncio
import socket
import ssl
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from component_base.pki import CertificateAuthority, CertificateUsage
from kubelet.pod import ExecAction, HTTPGetAction, LifecycleHandler, Probe
from kubelet.prober.probes import ProbeOutcome, ProbeTarget, check_http
from kubelet.prober.workers import ProbeManager
from kubelet.sync.stop import LifecycleHookError, PodStopper
from tests.support.manual_clock import ManualClock
from tests.unit.kubelet.fake_api import RecordedEvents
from tests.unit.kubelet.fake_runtime import FakeRuntime
from tests.unit.kubelet.pods import make_pod, running, seen


def make_response(code: int, body: str = "", **fields: str) -> bytes:
    lines = [f"HTTP/1.1 {code} x", f"Content-Length: {len(body)}", *(f"{k}: {v}" for k, v in fields.items()), "", body]
    return "\r\n".join(lines).encode()


class Server:
    """Responds by path, always keeps the connection open, and records the request heads."""

    def __init__(self) -> None:
        self.answers: dict[str, bytes] = {}
        self.heads: list[str] = []
        self.port = 0

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            self.heads.append((await reader.readuntil(b"\r\n\r\n")).decode())
        except asyncio.IncompleteReadError:
            writer.close()
            return
        writer.write(self.answers.get(self.heads[-1].split(" ")[1], make_response(404)))
        await reader.read()
        writer.close()

    def probe(self, **fields: Any) -> HTTPGetAction:
        return HTTPGetAction(port=self.port, **fields)


@pytest.fixture
async def server() -> AsyncIterator[Server]:
    created = Server()
    listening = await asyncio.start_server(created.serve, "127.0.0.1", 0)
    created.port = listening.sockets[0].getsockname()[1]
    yield created
    listening.close()


TARGET = ProbeTarget("id", make_pod("a").spec.containers[0], "127.0.0.1")


async def outcome(server: Server, path: str) -> tuple[bool | None, bool, str]:
    result = await check_http(server.probe(path=path), TARGET, 30)
    return result.ok, result.warning, result.output


async def test_redirects_on_the_same_host_are_followed(server: Server) -> None:
    server.answers |= {
        "/old": make_response(302, Location="new"),
        "/new": make_response(200, "here"),
        "/lost": make_response(301, Location=f"http://127.0.0.1:{server.port}/nowhere"),
        "/round": make_response(307, Location="/round"),
    }
    assert await outcome(server, "/old") == (True, False, "here")
    assert await outcome(server, "/lost") == (False, False, "HTTP probe failed with statuscode: 404")
    server.heads.clear()
    assert await outcome(server, "/round") == (False, False, 'Get "/round": stopped after 10 redirects')
    assert len(server.heads) == 10


async def test_a_redirect_to_another_host_counts_as_success_with_a_warning(server: Server) -> None:
    server.answers["/"] = make_response(302, "gone", Location="http://login.example/")
    assert await outcome(server, "/") == (True, True, "Probe terminated redirects, Response body: gone")


async def test_probe_warning_is_reported() -> None:
    events, clock = RecordedEvents(), ManualClock(100.0)
    pod = make_pod("a", extra={"a": {"readinessProbe": {"httpGet": {"port": 80}}}})

    async def check(probe: Probe, target: ProbeTarget) -> ProbeOutcome:
        return ProbeOutcome(True, "elsewhere", warning=True)

    prober = ProbeManager(check, events, clock, lambda uid: None)
    prober.sync(pod, seen(pod, running(pod, "a")))
    for _ in range(5):
        await asyncio.sleep(0)
    prober.stop_pod(pod.uid)
    assert events.seen == [("Warning", "ProbeWarning", "Readiness probe warning: elsewhere")]


async def test_each_value_of_a_header_is_sent(server: Server) -> None:
    server.answers["/"] = make_response(200)
    names = [("x-one", "1"), ("X-One", "2"), ("Host", "shop.example"), ("accept", ""), ("User-Agent", "mine")]
    headers = [{"name": name, "value": value} for name, value in names]
    pod = make_pod("a", extra={"a": {"livenessProbe": {"httpGet": {"port": server.port, "httpHeaders": headers}}}})
    probe = pod.spec.containers[0].livenessProbe
    assert probe is not None
    assert probe.httpGet is not None
    assert (await check_http(probe.httpGet, TARGET, 30)).ok
    lines = server.heads[0].strip().split("\r\n")[1:]
    assert sorted(lines) == ["Connection: close", "Host: shop.example", "User-Agent: mine", "X-One: 1", "X-One: 2"]


@pytest.mark.parametrize(
    ("said", "expected"),
    [
        (b"HTTP/1.1 200 OK\n\n", (True, "")),
        (b"HTTP/1.0 200\r\n\r\nall of it", (True, "all of it")),
        (b"HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 503 x\r\nContent-Length: 0\r\n\r\n", (False, "statuscode: 503")),
        (b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n1;x=y\r\nd\r\n0\r\n\r\n", (True, "abcd")),
        (b"hello\r\n\r\n", (False, "illegal status line: bytearray(b'hello')")),
        (b"", (False, ": EOF")),
    ],
)
async def test_response_variants(said: bytes, expected: tuple[bool, str]) -> None:
    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        writer.write(said)
        writer.close()

    listening = await asyncio.start_server(serve, "127.0.0.1", 0)
    action = HTTPGetAction(port=listening.sockets[0].getsockname()[1])
    result = await check_http(action, TARGET, 30)
    listening.close()
    assert (result.ok, result.output.endswith(expected[1])) == (expected[0], True), result


async def hook(server: Server, events: RecordedEvents, **fields: Any) -> None:
    pod, clock = make_pod("a"), ManualClock(0.0)
    handler = LifecycleHandler(httpGet=server.probe(**fields))
    stopper = PodStopper(FakeRuntime(clock), events, clock)
    await stopper.run_hook(pod, pod.spec.containers[0], handler, "a-0", "127.0.0.1")


async def test_hook_reports_command_failure() -> None:
    pod, clock = make_pod("a"), ManualClock(0.0)
    stopper = PodStopper(FakeRuntime(clock, exec_code=3), RecordedEvents(), clock)
    handler = LifecycleHandler(exec=ExecAction(command=["say", "no"]))
    with pytest.raises(LifecycleHookError) as raised:
        await stopper.run_hook(pod, pod.spec.containers[0], handler, "a-0", "127.0.0.1")
    assert str(raised.value) == (
        f'Exec lifecycle hook ([say no]) for Container "a" in Pod "{pod.full_name}" failed - '
        "error: command 'say no' exited with 3: , message: \"\""
    )


async def test_http_hook_accepts_any_status(server: Server) -> None:
    events = RecordedEvents()
    await hook(server, events, path="/nowhere")
    assert "User-Agent: kube-lifecycle/" in server.heads[0]
    assert not events.seen
    with pytest.raises(LifecycleHookError, match="connection refused"):
        await hook(server, events, host="127.0.0.2")


async def test_a_hook_for_https_reaches_a_server_without_it() -> None:
    """The server responds in plain HTTP that it does not understand the request."""

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.read(1)
        writer.write(b"HTTP/1.1 400 Bad Request\r\nContent-Length: 0\r\n\r\n")
        await writer.drain()
        writer.write_eof()
        await reader.read()
        writer.close()

    listening = await asyncio.start_server(serve, "127.0.0.1", 0)
    created, events = Server(), RecordedEvents()
    created.port = listening.sockets[0].getsockname()[1]
    await hook(created, events, scheme="HTTPS")
    listening.close()
    assert events.reasons == ["LifecycleHTTPFallback"]


async def test_a_server_that_wants_a_certificate_fails_the_probe(tmp_path: Path) -> None:
    """With TLS 1.3 it says so after the handshake. An error would end the probe's task for good."""
    CertificateAuthority.create("ca").issue("pod", usages=CertificateUsage.SERVER).write(
        tmp_path / "crt", tmp_path / "key"
    )
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(tmp_path / "crt", tmp_path / "key")
    context.verify_mode = ssl.CERT_REQUIRED
    with socket.create_server(("127.0.0.1", 0)) as listening:
        probe = HTTPGetAction(port=listening.getsockname()[1], scheme="HTTPS")
        probing = asyncio.create_task(check_http(probe, TARGET, 30))
        plain, _ = await asyncio.to_thread(listening.accept)
        with context.wrap_socket(plain, server_side=True, do_handshake_on_connect=False) as server:
            with pytest.raises(ssl.SSLError):
                await asyncio.to_thread(server.do_handshake)
            result = await probing
    assert result.ok is False
    assert "certificate required" in result.output
