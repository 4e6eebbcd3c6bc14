"""exec and attach over a WebSocket: connects input, output and terminal size, and returns the exit code.

Each message of the protocol, `v5.channel.k8s.io`, begins with the number of its channel.
"""

import asyncio
import contextlib
import json
import os
import select
import shutil
import signal
import sys
import termios
import threading
import tty
from collections.abc import AsyncIterator, Iterator, Sequence
from dataclasses import dataclass
from typing import IO, Any
from urllib.parse import urlencode, urlsplit

from websockets.asyncio.client import ClientConnection, connect
from websockets.exceptions import ConnectionClosed, InvalidStatus, WebSocketException
from websockets.typing import Subprotocol

from apimachinery import Obj
from component_base.task_groups import background_tasks
from kubeclient.rest import error_from_response
from skiff.ctl.failures import CommandError
from skiff.ctl.session import Session

STDIN, STDOUT, STDERR, ERROR, RESIZE, CLOSE = 0, 1, 2, 3, 4, 255
V5, V4 = Subprotocol("v5.channel.k8s.io"), Subprotocol("v4.channel.k8s.io")
#: Ends only standard input. v4 does not know it: there, closing the connection ends the input.
END_OF_INPUT = bytes((CLOSE, STDIN))
_PROTOCOL_HEADER = "Sec-WebSocket-Protocol"
_CHUNK = 32 * 1024
_MAX_MESSAGE = 16 * 1024 * 1024


@dataclass(frozen=True, slots=True)
class StreamOptions:
    """The options of an exec or attach session: which standard streams to connect, and whether the client uses a
    TTY.
    """

    stdin: bool = False
    stderr: bool = True
    tty: bool = False

    def query(self, container: str, command: Sequence[str] = ()) -> str:
        pairs = [*(("command", arg) for arg in command), ("container", container), ("stdout", "true")]
        return urlencode(pairs + [(name, "true") for name in ("stdin", "stderr", "tty") if getattr(self, name)])


async def run_remote_stream(
    session: Session, path: str, options: StreamOptions, output: IO[bytes] | None = None, data: IO[bytes] | None = None
) -> tuple[int, str]:
    """Runs an exec or attach session and returns the exit code and a message. `output` and `data` replace stdout and
    stdin.
    """
    loop = asyncio.get_running_loop()
    async with open_websocket(session, path, V5, V4) as socket:
        with _raw_terminal(options.tty and data is None):
            async with background_tasks() as start:
                if options.tty:
                    loop.add_signal_handler(signal.SIGWINCH, lambda: start(_resize(socket)))
                    await _resize(socket)
                if options.stdin:
                    start(_send(socket, data))
                try:
                    result = await _receive(socket, output or sys.stdout.buffer)
                finally:
                    loop.remove_signal_handler(signal.SIGWINCH)
    return result


class _Connection(ClientConnection):
    """Accepts subprotocols with a slash in their name, which Kubernetes uses and RFC 6455 does not allow."""

    def __init__(self, protocol: Any, **options: Any) -> None:
        protocol.process_subprotocol = lambda headers: headers.get(_PROTOCOL_HEADER)
        super().__init__(protocol, **options)


@contextlib.asynccontextmanager
async def open_websocket(session: Session, path: str, *protocols: Subprotocol) -> AsyncIterator[ClientConnection]:
    client = session.client
    config = await client.refresh_credentials()
    url = "ws" + config.server.removeprefix("http") + path
    stage = "unable to upgrade connection"
    try:
        async with connect(
            url,
            ssl=config.ssl_context() if url.startswith("wss") else None,
            server_hostname=(config.tls_server_name or urlsplit(url).hostname) if url.startswith("wss") else None,
            create_connection=_Connection,
            additional_headers={**client.auth_headers(), _PROTOCOL_HEADER: ", ".join(protocols)},
            max_size=_MAX_MESSAGE,
            proxy=config.proxy,
            compression=None,
            ping_timeout=None,  # pings and pongs queue behind data that a slow reader has not consumed
        ) as socket:
            stage = "the stream failed"
            try:
                yield socket
            except BaseException:  # a closing handshake would wait behind data that nobody reads any more
                socket.transport.abort()
                raise
    except InvalidStatus as rejection:
        if rejection.response.status_code == 401:
            await client.refresh_credentials(config)  # refresh the credentials for the next connection
        raise error_from_response(rejection.response.status_code, bytes(rejection.response.body or b"")) from None
    except (WebSocketException, OSError) as error:
        raise CommandError(f"{stage}: {error}") from None


async def _receive(socket: ClientConnection, output: IO[bytes]) -> tuple[int, str]:
    sinks = {STDOUT: output, STDERR: sys.stderr.buffer}
    result = None
    try:
        async for message in socket:
            channel, data = decode_channel_message(message)
            if channel == ERROR and data:
                result = exit_code(json.loads(data))
            elif (sink := sinks.get(channel)) is not None and data:
                sink.write(data)
                sink.flush()
    except ConnectionClosed as closed:
        return result or (1, f"the connection ended: {closed}")
    return result or (1, "the connection ended before the exit code arrived; the output may be incomplete")


async def _resize(socket: ClientConnection) -> None:
    columns, rows = shutil.get_terminal_size()
    with contextlib.suppress(ConnectionClosed):
        await socket.send(encode_channel_message(RESIZE, json.dumps({"Width": columns, "Height": rows}).encode()))


async def _send(socket: ClientConnection, data: IO[bytes] | None) -> None:
    with contextlib.suppress(ConnectionClosed):
        if data is not None:
            while chunk := await asyncio.to_thread(data.read, _CHUNK):
                await socket.send(encode_channel_message(STDIN, chunk))
        else:
            async for keys in _read_stdin():
                await socket.send(encode_channel_message(STDIN, keys))
        if socket.subprotocol == V5:
            await socket.send(END_OF_INPUT)


def encode_channel_message(channel: int, data: bytes) -> bytes:
    return bytes((channel,)) + data


def decode_channel_message(message: bytes | str) -> tuple[int, bytes]:
    """Splits a WebSocket message into channel number and payload. Raises ValueError if it is empty."""
    data = message.encode() if isinstance(message, str) else message
    if not data:
        raise ValueError("the server sent a message without a channel")
    return data[0], data[1:]


def exit_code(status: Obj) -> tuple[int, str]:
    """Returns the remote process's exit code from the Status that ends an exec session, together with an error message
    if the process never ran.
    """
    if status.get("status") == "Success":
        return 0, ""
    if status.get("reason") == "NonZeroExitCode":
        for cause in (status.get("details") or {}).get("causes") or ():
            if cause.get("reason") == "ExitCode":
                code = str(cause.get("message") or "")
                if code.isdigit():
                    return int(code), f"command terminated with exit code {code}"
    return 1, str(status.get("message") or "the command failed with no message from the server")


@contextlib.contextmanager
def _raw_terminal(enabled: bool) -> Iterator[None]:
    """Puts the terminal in raw mode, so that single keys, including ^C, are forwarded.

    Does nothing if stdin is not a TTY.
    """
    if not enabled or not sys.stdin.isatty():
        yield
        return
    descriptor = sys.stdin.fileno()
    before = termios.tcgetattr(descriptor)
    tty.setraw(descriptor, termios.TCSADRAIN)  # keeps keys that were typed before
    try:
        yield
    finally:
        termios.tcsetattr(descriptor, termios.TCSADRAIN, before)


async def _read_stdin() -> AsyncIterator[bytes]:
    """Standard input as it arrives, until its end. A thread reads it, since it may be a file, a pipe or a terminal."""
    loop = asyncio.get_running_loop()
    queue: asyncio.Queue[bytes | OSError] = asyncio.Queue(8)
    descriptor = sys.stdin.fileno()

    def read() -> None:
        while True:
            data: bytes | OSError
            try:
                data = os.read(descriptor, _CHUNK)
            except BlockingIOError:  # another process has made the shared descriptor non-blocking
                select.select([descriptor], [], [])
                continue
            except OSError as error:
                data = error
            with contextlib.suppress(RuntimeError):  # the event loop has ended, so the input is no longer needed
                asyncio.run_coroutine_threadsafe(queue.put(data), loop).result()
            if not data or isinstance(data, OSError):
                return

    threading.Thread(target=read, daemon=True).start()
    while data := await queue.get():
        if isinstance(data, OSError):
            raise CommandError(f"cannot read standard input: {data.strerror}")
        yield data
