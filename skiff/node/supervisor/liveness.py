"""Liveness probes of the components, of HAProxy and of the supervisor itself.

Any response counts, even an error: a component that reports a failed dependency is alive, and a restart would not help.
"""

import asyncio
import errno
import logging
import os
import signal
import struct
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import cache, partial
from pathlib import Path
from urllib.parse import urlsplit

from component_base.clock import Clock
from component_base.hosts import is_local_ip
from component_base.http1_messages import GetRequest
from component_base.processes import child_pids, start_ticks
from kube_proxy.entry import ADMIN_SOCKET, http_proxy_pid
from skiff.node.config.component_processes import Probe
from skiff.node.config.settings import Layout
from skiff.node.supervisor import hang_detection, launch, status
from skiff.node.supervisor.hang_detection import HangDetector

PERIOD_SECONDS = 20.0
#: Also the period after a failed probe.
TIMEOUT_SECONDS = 10.0
#: The client preface and an empty SETTINGS frame (RFC 9113, 3.4).
HTTP2_PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\4\0\0\0\0\0"
#: The length, type, flags and stream of an HTTP/2 frame below 64 KiB.
FRAME_HEADER = struct.Struct("!xHBBI")
DATA, HEADERS, END_STREAM, END_HEADERS = 0, 1, 1, 4
GRPC_HEADERS = {
    b":method": b"POST",
    b":scheme": b"http",
    b":path": b"/grpc.health.v1.Health/Check",
    b":authority": b"localhost",
    b"content-type": b"application/grpc",
    b"te": b"trailers",
}
#: Nobody listens, or the backlog is full. Other errors come from a live server, or from the prober's own limits.
NOT_ACCEPTING = (errno.ECONNREFUSED, errno.ENOENT, errno.EAGAIN, errno.ENOTCONN)

log = logging.getLogger(__name__)


@cache
def _grpc_request() -> bytes:
    """Encodes a health check. A gRPC client would add protobuf to the supervisor's memory."""
    # Literal header fields without indexing (RFC 7541, 6.2.2).
    block = b"".join(b"\0%c%b%c%b" % (len(name), name, len(value), value) for name, value in GRPC_HEADERS.items())
    headers = FRAME_HEADER.pack(len(block), HEADERS, END_HEADERS, 1) + block
    empty_message = bytes(5)
    return HTTP2_PREFACE + headers + FRAME_HEADER.pack(len(empty_message), DATA, END_STREAM, 1) + empty_message


async def _read_grpc_response(reader: asyncio.StreamReader) -> None:
    """Waits for any response, even UNIMPLEMENTED. grpcio's own threads send other frames while Python hangs."""
    kind = None
    with suppress(asyncio.IncompleteReadError):
        while kind != HEADERS:
            length, kind, _, _ = FRAME_HEADER.unpack(await reader.readexactly(FRAME_HEADER.size))
            await reader.readexactly(length)


async def _exchange(
    connecting: Awaitable[tuple[asyncio.StreamReader, asyncio.StreamWriter]],
    request: bytes,
    read: Callable[[asyncio.StreamReader], Awaitable[object]] = lambda reader: reader.read(4096),
) -> bool:
    """Returns whether a server reacts to `request`, or without one, closes its end after we have closed ours."""
    try:
        async with asyncio.timeout(TIMEOUT_SECONDS):
            reader, writer = await connecting
            try:
                if request:
                    writer.write(request)
                else:
                    writer.write_eof()
                await read(reader)
            finally:
                writer.close()
    except OSError as error:
        return not isinstance(error, TimeoutError) and error.errno not in NOT_ACCEPTING
    return True


async def component_responds(pid: int, probe: Probe) -> bool:
    """Returns False if a component is stopped, or its event loop does not serve the endpoint of its readiness probe."""
    if hang_detection.is_stopped(pid):  # another apiserver worker could respond in its place
        return False
    if probe.socket is not None:
        return await _exchange(asyncio.open_unix_connection(probe.socket), _grpc_request(), _read_grpc_response)
    url = urlsplit(probe.url)
    if not url.hostname or not is_local_ip(url.hostname):  # a lost node IP says nothing about the process
        return True
    if url.scheme == "https":  # TLS handshakes would be most of the probes' CPU time
        return await _exchange(asyncio.open_connection(url.hostname, url.port), b"")
    request = GetRequest(url.netloc, "/livez")
    return await _exchange(asyncio.open_connection(url.hostname, url.port), request.encoded)


async def _socket_responds(pid: int, path: Path, request: bytes) -> bool:
    return not hang_detection.is_stopped(pid) and await _exchange(asyncio.open_unix_connection(path), request)


async def haproxy_responds(pid: int, layout: Layout) -> bool:
    return await _socket_responds(pid, layout.http_proxy / ADMIN_SOCKET, b"show cli level\n")


async def supervisor_responds(layout: Layout) -> bool:
    """Returns whether the running supervisor serves its socket. Of one without a socket, only the state is checked."""
    pid = launch.supervisor_pid(layout)
    current = status.read(layout.status)
    if current is None or not current.serves_liveness:
        return not hang_detection.is_stopped(pid)
    return await _socket_responds(pid, layout.supervisor_socket, b"\n")


async def serve(layout: Layout) -> asyncio.Server | None:
    """Opens the supervisor's socket, which closes each connection at once. Returns None if it cannot be created."""
    try:
        server = await asyncio.start_unix_server(lambda _, writer: writer.close(), layout.supervisor_socket)
        layout.supervisor_socket.chmod(0o600)
    except OSError as error:  # the cluster must also start with a full disk
        log.warning("cannot create %s: %s", layout.supervisor_socket, error)
        return None
    return server


async def kill_when_hung(
    pid: int,
    responds: Callable[[], Awaitable[bool]],
    was_ready: Callable[[], bool],
    detector: HangDetector,
    clock: Clock,
    with_children: bool = False,
) -> str:
    """Probes a process until it hangs, kills it, and returns a description of that. Returns "" if it exits."""
    identity = start_ticks(pid)
    has_responded = False
    detector.reset()
    delay = PERIOD_SECONDS
    while True:
        await clock.sleep(delay)
        started = clock.monotonic()
        is_alive = await responds()
        if not identity or start_ticks(pid) != identity:
            return ""
        if is_alive:
            has_responded = True
            detector.record_success()
            delay = PERIOD_SECONDS - clock.monotonic() % PERIOD_SECONDS  # all probes share one wakeup
            continue
        pids = [pid, *child_pids(pid)] if with_children else [pid]
        current = hang_detection.sample(pids)
        if detector.record_failure(current, has_responded or was_ready()):
            for member in pids:
                with suppress(ProcessLookupError):
                    os.kill(member, signal.SIGKILL)
            return f"failed its liveness probe ({current.describe()}) and was killed"
        delay = TIMEOUT_SECONDS - (clock.monotonic() - started)


async def watch_haproxy(layout: Layout, clock: Clock) -> None:
    """Kills HAProxy whenever it hangs; kube-proxy then starts a new one. Runs until it is cancelled."""
    detector = HangDetector()
    while True:
        await clock.sleep(PERIOD_SECONDS - clock.monotonic() % PERIOD_SECONDS)
        if pid := http_proxy_pid(layout.http_proxy):
            responds = partial(haproxy_responds, pid, layout)
            if reason := await kill_when_hung(pid, responds, lambda: True, detector, clock, with_children=True):
                log.warning("haproxy %s", reason)
