"""Exec, attach and port-forward through their URLs, over SPDY and WebSocket."""

from __future__ import annotations

import asyncio
import base64
import itertools
import json
import struct
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from urllib.parse import urlsplit

import pytest
import pytest_asyncio
from websockets.asyncio.client import ClientConnection, connect
from websockets.client import ClientProtocol
from websockets.exceptions import ConnectionClosed, InvalidStatus
from websockets.frames import Frame
from websockets.protocol import State
from websockets.uri import parse_uri

from component_base.rpc import RpcError
from serving.streaming.pipes import ConnectionPipe
from serving.streaming.spdy_client import SpdyClientSession
from serving.streaming.spdy_session import SpdyStream
from skiff_pb.cri import runtime_pb2 as cri
from tests.integration.cri_shim.node import Node
from tests.support.waiting import until

pytestmark = [pytest.mark.root, pytest.mark.asyncio(loop_scope="session")]

V4, V5 = "v4.channel.k8s.io", "v5.channel.k8s.io"
TUNNEL = "SPDY/3.1+portforward.k8s.io"
Target = tuple[Node, str, str, cri.PodSandboxConfig]


@asynccontextmanager
async def spdy(url: str, version: str = V4) -> AsyncIterator[SpdyClientSession]:
    target = urlsplit(url)
    reader, writer = await asyncio.open_connection(target.hostname, target.port)
    writer.write(
        f"POST {target.path}?{target.query} HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: SPDY/3.1\r\n"
        f"X-Stream-Protocol-Version: {version}\r\n\r\n".encode()
    )
    head = await reader.readuntil(b"\r\n\r\n")
    assert head.startswith(b"HTTP/1.1 101"), head
    session = SpdyClientSession(ConnectionPipe(reader, writer))
    async with asyncio.TaskGroup() as group:
        reading = group.create_task(session.run())
        yield session
        reading.cancel()
    writer.close()


async def everything(stream: SpdyStream) -> bytes:
    data = b""
    while chunk := await stream.read():
        data += chunk
    return data


@pytest_asyncio.fixture(loop_scope="session")
async def target(node: Node) -> AsyncIterator[Target]:
    pod = node.pod_config()
    sandbox = await node.sandbox(pod)
    config = node.container_config(["sh", "-c", "httpd -p 127.0.0.1:8080 -h /www; while read l; do echo got $l; done"])
    config.stdin = True
    container = await node.run(sandbox, pod, config)
    page = "http://127.0.0.1:8080/"
    await until(lambda: node.exec(container, "wget", "-qO-", page), accept=lambda answer: answer.exit_code == 0)
    yield node, sandbox, container, pod
    await node.remove(sandbox)


async def exec_url(node: Node, container: str, command: Sequence[str], *, tty: bool = False) -> str:
    request = cri.ExecRequest(container_id=container, cmd=command, stdin=True, stdout=True, stderr=not tty, tty=tty)
    return str((await node.runtime("Exec", request)).url)


async def attach_url(node: Node, container: str) -> str:
    request = cri.AttachRequest(container_id=container, stdin=True, stdout=True, stderr=True)
    return str((await node.runtime("Attach", request)).url)


async def test_exec_over_spdy(target: Target) -> None:
    node, _, container, _ = target
    url = await exec_url(node, container, ["sh", "-c", "cat; echo err >&2; exit 6"])
    async with spdy(url) as session:
        streams = {kind: await session.open({"streamtype": kind}) for kind in ("error", "stdin", "stdout", "stderr")}
        await streams["stdin"].write(b"x" * 300_000)
        await streams["stdin"].finish()
        assert await everything(streams["stdout"]) == b"x" * 300_000
        assert await everything(streams["stderr"]) == b"err\n"
        status = json.loads(await everything(streams["error"]))
    assert status["status"] == "Failure"
    assert status["reason"] == "NonZeroExitCode"
    assert status["details"]["causes"] == [{"reason": "ExitCode", "message": "6"}]


async def test_exec_gets_eof_after_shim_kill(shim: Node) -> None:
    """Otherwise that of `kubectl cp` would wait for ever."""
    pod = shim.pod_config()
    sandbox = await shim.sandbox(pod)
    container = await shim.run(sandbox, pod, shim.container_config(["sleep", "1000"]))
    async with spdy(await exec_url(shim, container, ["cat"])) as session:
        streams = {kind: await session.open({"streamtype": kind}) for kind in ("error", "stdin", "stdout", "stderr")}
        await streams["stdin"].write(b"x")
        assert await streams["stdout"].read() == b"x"
        await asyncio.to_thread(shim.kill_shim)
    shim.start_shim()
    await shim.ready()
    await until(lambda: shim.exec(container, "pidof", "cat"), accept=lambda found: found.exit_code == 1)
    await shim.remove(sandbox)


async def test_exec_start_failure_is_reported(target: Target) -> None:
    node, _, container, _ = target
    async with spdy(await exec_url(node, container, ["/no/such"])) as session:
        streams = {kind: await session.open({"streamtype": kind}) for kind in ("error", "stdin", "stdout", "stderr")}
        status = json.loads(await everything(streams["error"]))
    start = "Internal error occurred: error executing command in container: failed to exec in container: "
    assert status["message"].startswith(start)
    assert "no such file or directory" in status["message"]
    assert (status["reason"], status["code"]) == ("InternalError", 500)


async def channel_messages(connection: ClientConnection) -> dict[int, bytes]:
    received: dict[int, bytes] = {}
    try:
        async for message in connection:
            assert isinstance(message, bytes)
            received[message[0]] = received.get(message[0], b"") + message[1:]
    except ConnectionClosed:
        pass
    return received


async def test_exec_over_websocket(target: Target) -> None:
    node, _, container, _ = target
    url = (await exec_url(node, container, ["sh", "-c", "read l; echo $l; echo err >&2"])).replace("http", "ws", 1)
    async with connect(url, subprotocols=[V4], proxy=None) as connection:  # type: ignore[list-item]
        await connection.send(b"\x00typed\n")
        received = await channel_messages(connection)
    assert (received[1], received[2]) == (b"typed\n", b"err\n")
    assert json.loads(received[3])["status"] == "Success"


#: stdin, stdout, stderr, tty: all combinations that CRI allows.
COMBINATIONS = [
    streams
    for streams in itertools.product((True, False), repeat=4)
    if any(streams[:3]) and not (streams[2] and streams[3])
]


async def read_channels(url: str, transport: str, kinds: Sequence[str]) -> dict[str, bytes]:
    """The response on each channel. If stdin is among `kinds`, the client first types `x` and a line break."""
    if transport == "spdy":
        async with spdy(url) as session:
            streams = {kind: await session.open({"streamtype": kind}) for kind in ("error", *kinds)}
            if "stdin" in streams:
                await streams["stdin"].write(b"x\n")
            return {
                kind: await everything(stream) for kind, stream in streams.items() if kind not in ("stdin", "resize")
            }
    async with connect(url.replace("http", "ws", 1), subprotocols=[V4], proxy=None) as connection:  # type: ignore[list-item]
        if "stdin" in kinds:
            await connection.send(b"\x00x\n")
        received = await channel_messages(connection)
    return {
        name: received[channel] for channel, name in ((1, "stdout"), (2, "stderr"), (3, "error")) if channel in received
    }


@pytest.mark.parametrize("transport", ["spdy", "websocket"])
async def test_all_stream_combinations_return_output_and_status(shim: Node, transport: str) -> None:
    pod = shim.pod_config()
    sandbox = await shim.sandbox(pod)
    container = await shim.run(sandbox, pod, shim.container_config(["sleep", "1000"]))

    async def run(number: int, stdin: bool, stdout: bool, stderr: bool, tty: bool) -> None:
        reads = "read l; " if stdin else ""
        script = f"{reads}echo out; echo err >&2; echo ran >>/tmp/{number}"
        request = cri.ExecRequest(
            container_id=container, cmd=["sh", "-c", script], stdin=stdin, stdout=stdout, stderr=stderr, tty=tty
        )
        url = str((await shim.runtime("Exec", request)).url)
        expected = {"stdin": stdin, "stdout": stdout, "stderr": stderr, "resize": tty}
        received = await read_channels(url, transport, [name for name, requested in expected.items() if requested])
        case = (transport, stdin, stdout, stderr, tty)
        assert json.loads(received["error"])["status"] == "Success", case
        if tty:
            shown = "x\r\nout\r\nerr\r\n" if stdin else "out\r\nerr\r\n"
            assert received.get("stdout", b"").decode() == (shown if stdout else ""), case
        else:
            assert received.get("stdout", b"") == (b"out\n" if stdout else b""), case
            assert received.get("stderr", b"") == (b"err\n" if stderr else b""), case

    await asyncio.gather(*(run(number, *streams) for number, streams in enumerate(COMBINATIONS)))
    counted = await shim.exec(container, "sh", "-c", "cat /tmp/*")
    assert counted.stdout == b"ran\n" * len(COMBINATIONS)
    await shim.remove(sandbox)


SAID = {"stdout": b"out\n", "stderr": b"err\n"}


async def first_output(url: str, transport: str, kinds: Sequence[str]) -> dict[str, bytes]:
    """The first message on each requested channel, and on any other."""
    if transport == "spdy":
        async with spdy(url) as session:
            streams = {kind: await session.open({"streamtype": kind}) for kind in ("error", *kinds)}
            return {kind: await streams[kind].read() for kind in kinds}
    received: dict[str, bytes] = {}
    async with connect(url.replace("http", "ws", 1), subprotocols=[V4], proxy=None) as connection:  # type: ignore[list-item]
        while not received.keys() >= set(kinds):
            message = await connection.recv()
            assert isinstance(message, bytes)
            if message[1:]:
                received.setdefault(("stdin", "stdout", "stderr", "error")[message[0]], message[1:])
    return received


async def test_attach_returns_requested_streams(shim: Node) -> None:
    pod = shim.pod_config()
    sandbox = await shim.sandbox(pod)
    script = "while :; do echo out; echo err >&2; sleep 0.1; done"
    container = await shim.run(sandbox, pod, shim.container_config(["sh", "-c", script]))

    async def attach(transport: str, *kinds: str) -> None:
        request = cri.AttachRequest(container_id=container, stdout="stdout" in kinds, stderr="stderr" in kinds)
        received = await first_output(str((await shim.runtime("Attach", request)).url), transport, kinds)
        assert {kind: data[:4] for kind, data in received.items()} == {kind: SAID[kind] for kind in kinds}

    choices = [("stdout",), ("stderr",), ("stdout", "stderr")]
    await asyncio.gather(*(attach(transport, *kinds) for transport in ("spdy", "websocket") for kinds in choices))
    await shim.remove(sandbox)


async def test_websocket_v5_closes_stdin(shim: Node) -> None:
    pod = shim.pod_config()
    sandbox = await shim.sandbox(pod)
    container = await shim.run(sandbox, pod, shim.container_config(["sleep", "1000"]))
    url = (await exec_url(shim, container, ["cat"])).replace("http", "ws", 1)
    async with connect(url, subprotocols=[V5, V4], proxy=None) as connection:  # type: ignore[list-item]
        assert connection.subprotocol == V5
        await connection.send(b"\x00all of it")
        await connection.send(b"\xff\x00")
        received = await channel_messages(connection)
    assert received[1] == b"all of it"
    await shim.remove(sandbox)


async def test_a_terminal_is_resized_and_hung_up(target: Target) -> None:
    node, _, container, _ = target
    url = await exec_url(node, container, ["sh"], tty=True)
    async with spdy(url) as session:
        streams = {kind: await session.open({"streamtype": kind}) for kind in ("error", "stdin", "stdout", "resize")}
        await streams["resize"].write(b'{"Width":99,"Height":44}')
        # The new size takes another way than the input. The quotes keep the expected text out of the terminal's echo.
        await streams["stdin"].write(b"until stty size | grep '44 9''9'; do sleep 0.1; done; echo my$((40+2))mark\n")
        seen = b""
        while b"my42mark" not in seen:
            seen += await streams["stdout"].read()
        assert b"44 99" in seen
    if not node.containerd_cri:
        await until(lambda: node.exec(container, "ps"), accept=lambda answer: answer.stdout.count(b"sh\n") <= 1)


async def test_attach_reads_and_writes_the_first_process(target: Target) -> None:
    node, _, container, pod = target
    async with spdy(await attach_url(node, container)) as session:
        streams = {kind: await session.open({"streamtype": kind}) for kind in ("error", "stdin", "stdout", "stderr")}
        assert b"got hello\n" in await said_back(streams, b"hello\n")
    await until(lambda: node.log(pod), accept=lambda text: "got hello" in text)
    # The container's own input stays open for the next client.
    async with spdy(await attach_url(node, container)) as session:
        streams = {kind: await session.open({"streamtype": kind}) for kind in ("error", "stdin", "stdout", "stderr")}
        assert b"got again\n" in await said_back(streams, b"again\n")
        # Its client need not end the connection: the output ends with the input.
        await streams["stdin"].finish()
        await everything(streams["stdout"])


async def test_attach_skips_output_already_read_from_log(shim: Node) -> None:
    """`kubectl run -i` reads the log before it attaches; the kubelet tells the shim how far."""
    pod = shim.pod_config()
    sandbox = await shim.sandbox(pod)
    script = "echo one; until [ -e /go ]; do sleep 0.1; done; echo two; read line; echo $line"
    config = shim.container_config(["sh", "-c", script])
    config.stdin = config.stdin_once = True
    container = await shim.run(sandbox, pod, config)
    read = await until(lambda: shim.log(pod), accept=lambda text: "one" in text)
    await shim.exec(container, "touch", "/go")
    await until(lambda: shim.log(pod), accept=lambda text: "two" in text)
    async with spdy(f"{await attach_url(shim, container)}?heard={len(read)}") as session:
        streams = {kind: await session.open({"streamtype": kind}) for kind in ("error", "stdin", "stdout", "stderr")}
        await streams["stdin"].write(b"three\n")
        assert await everything(streams["stdout"]) == b"two\nthree\n"
    await shim.exited(container)
    async with spdy(f"{await attach_url(shim, container)}?heard={len(read)}") as session:
        streams = {kind: await session.open({"streamtype": kind}) for kind in ("error", "stdin", "stdout", "stderr")}
        assert await everything(streams["stdout"]) == b"two\nthree\n", "a short command has ended before the attach"
    await shim.remove(sandbox)


async def test_silent_websocket_client_gets_early_output(shim: Node) -> None:
    pod = shim.pod_config()
    sandbox = await shim.sandbox(pod)
    config = shim.container_config(["sh", "-c", "echo early; sleep 1000"])
    config.stdin = config.stdin_once = True
    container = await shim.run(sandbox, pod, config)
    await until(lambda: shim.log(pod), accept=lambda text: "early" in text)
    url = (await attach_url(shim, container)).replace("http", "ws", 1)
    async with connect(url, subprotocols=[V5], proxy=None) as connection:  # type: ignore[list-item]
        assert await connection.recv() == b"\x01early\n"
    await shim.remove(sandbox)


async def said_back(streams: dict[str, SpdyStream], line: bytes) -> bytes:
    """Repeats the line: the runtime drops output from before it listens, and nothing tells when it does."""
    reading = asyncio.ensure_future(streams["stdout"].read())
    while not reading.done():
        await streams["stdin"].write(line)
        await asyncio.wait([reading], timeout=1.0)
    return await reading


async def forward(session: SpdyClientSession, request: int, port: int) -> tuple[SpdyStream, SpdyStream]:
    headers = {"port": str(port), "requestid": str(request)}
    error = await session.open({"streamtype": "error", **headers})
    await error.finish()
    return error, await session.open({"streamtype": "data", **headers})


async def forward_url(node: Node, sandbox: str) -> str:
    request = cri.PortForwardRequest(pod_sandbox_id=sandbox, port=[8080])
    return str((await node.runtime("PortForward", request)).url)


async def test_ports_are_forwarded_into_the_pod(target: Target) -> None:
    node, sandbox, _, _ = target
    async with spdy(await forward_url(node, sandbox), "portforward.k8s.io") as session:
        for request in range(3):
            _, data = await forward(session, request, 8080)
            await data.write(b"GET / HTTP/1.0\r\n\r\n")
            assert (await everything(data)).endswith(b"toolbox\n")
        error, data = await forward(session, 9, 9)
        assert b"refused" in await everything(error)


async def test_ports_are_forwarded_through_a_websocket_tunnel(shim: Node) -> None:
    pod = shim.pod_config()
    sandbox = await shim.sandbox(pod)
    container = await shim.run(sandbox, pod, shim.container_config(["web", "8080"]))
    page = "http://127.0.0.1:8080/"
    await until(lambda: shim.exec(container, "wget", "-qO-", page), accept=lambda answer: answer.exit_code == 0)
    async with tunnelled(await forward_url(shim, sandbox)) as session:
        _, data = await forward(session, 1, 8080)
        await data.write(b"GET / HTTP/1.0\r\n\r\n")
        assert (await everything(data)).endswith(b"toolbox\n")
    await shim.remove(sandbox)


class MessagePipe:
    """A client with a subprotocol that has a slash in its name, which the client library refuses to request."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader, self._writer = reader, writer
        self._protocol = ClientProtocol(parse_uri("ws://x/"), state=State.OPEN)

    async def receive(self) -> bytes:
        while data := await self._reader.read(65536):
            self._protocol.receive_data(data)
            payloads = [event.data for event in self._protocol.events_received() if isinstance(event, Frame)]
            if payloads:
                return b"".join(payloads)
        return b""

    async def send(self, data: bytes) -> None:
        self._protocol.send_binary(data)
        self._writer.write(b"".join(self._protocol.data_to_send()))
        await self._writer.drain()

    async def close(self) -> None:
        self._writer.close()


@asynccontextmanager
async def tunnelled(url: str) -> AsyncIterator[SpdyClientSession]:
    async with tunnel(url) as pipe, asyncio.TaskGroup() as group:
        session = SpdyClientSession(pipe)
        reading = group.create_task(session.run())
        yield session
        reading.cancel()


@asynccontextmanager
async def tunnel(url: str) -> AsyncIterator[MessagePipe]:
    target = urlsplit(url)
    reader, writer = await asyncio.open_connection(target.hostname, target.port)
    writer.write(
        f"GET {target.path} HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n"
        f"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n"
        f"Sec-WebSocket-Protocol: {TUNNEL}\r\n\r\n".encode()
    )
    head = await reader.readuntil(b"\r\n\r\n")
    assert TUNNEL.encode() in head
    yield MessagePipe(reader, writer)
    writer.close()


async def test_ports_are_forwarded_over_websocket_channels(target: Target) -> None:
    node, sandbox, _, _ = target
    url = (await forward_url(node, sandbox)).replace("http", "ws", 1)
    async with connect(url, subprotocols=[V4], proxy=None) as connection:  # type: ignore[list-item]
        opened = {await connection.recv(), await connection.recv()}
        assert opened == {bytes([channel]) + struct.pack("<H", 8080) for channel in (0, 1)}
        await connection.send(b"\x00GET / HTTP/1.0\r\n\r\n")
        seen = b""
        while not seen.endswith(b"toolbox\n"):
            message = await connection.recv()
            assert isinstance(message, bytes)
            seen += message[1:]


async def test_base64_channels_for_clients_without_binary_messages(target: Target) -> None:
    node, _, container, _ = target
    url = (await exec_url(node, container, ["sh", "-c", "read l; echo $l"])).replace("http", "ws", 1)
    async with connect(url, subprotocols=["base64.channel.k8s.io"], proxy=None) as connection:  # type: ignore[list-item]
        await connection.send("0" + base64.b64encode(b"typed\n").decode())
        messages = []
        try:
            async for message in connection:
                messages.append(message)
        except ConnectionClosed:
            pass
    shown = b"".join(base64.b64decode(message[1:]) for message in messages if str(message).startswith("1"))
    assert shown == b"typed\n"


async def test_a_url_serves_once(target: Target) -> None:
    node, _, container, _ = target
    url = (await exec_url(node, container, ["true"])).replace("http", "ws", 1)
    async with connect(url, subprotocols=[V4], proxy=None) as connection:  # type: ignore[list-item]
        await channel_messages(connection)
    with pytest.raises(InvalidStatus, match="404"):
        await connect(url, subprotocols=[V4], proxy=None)  # type: ignore[list-item]


async def test_invalid_stream_options_are_rejected(target: Target) -> None:
    node, _, container, _ = target
    with pytest.raises(RpcError, match="tty and stderr cannot both be true"):
        await node.runtime("Exec", cri.ExecRequest(container_id=container, cmd=["sh"], tty=True, stderr=True))
    with pytest.raises(RpcError, match="one of stdin, stdout, and stderr must be set"):
        await node.runtime("Attach", cri.AttachRequest(container_id=container))
