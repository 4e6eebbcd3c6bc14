"""Carries one local TCP connection to a port of a pod, over a WebSocket of its own.

SPDY inside the WebSocket (KEP-4006) is preferred, because it has half-close. Older servers offer only channels.
"""

import asyncio
import contextlib

from websockets.asyncio.client import ClientConnection
from websockets.exceptions import ConnectionClosed, ConnectionClosedOK
from websockets.typing import Subprotocol

from component_base.task_groups import background_tasks
from kubeclient.websocket import STDIN, V4, decode_channel_message, encode_channel_message
from serving.byte_streams import Connection
from serving.streaming.pipes import MESSAGE_CHUNK_BYTES, write_and_drain
from serving.streaming.port_forward import HALF_CLOSE, TUNNEL_PROTOCOL
from serving.streaming.spdy_client import SpdyClientSession
from skiff.ctl.session import Session
from skiff.ctl.streams import open_websocket
from skiff.errors import CommandError

#: Channels cannot tell the pod that the client has finished sending. The pod may then be silent for this long.
IDLE_SECONDS = 30.0


async def forward_connection(session: Session, path: str, port: int, local: Connection) -> None:
    """Forwards a local connection to a pod's port until it closes. `path` is the pod's `portforward` subresource.

    Raises `CommandError`, StatusError or KubeConfigError on an abnormal end. The caller closes `local`.
    """
    async with open_websocket(session, f"{path}?ports={port}", Subprotocol(TUNNEL_PROTOCOL), V4) as socket:
        if socket.subprotocol == TUNNEL_PROTOCOL:
            await _over_spdy(socket, port, *local)
        else:
            await _over_channels(socket, *local)


class _Tunnel:
    """A `BytePipe` inside WebSocket messages."""

    def __init__(self, socket: ClientConnection) -> None:
        self._socket = socket

    async def receive(self) -> bytes:
        with contextlib.suppress(ConnectionClosed):
            while True:
                if data := await self._socket.recv(decode=False):
                    return data
        return b""

    async def send(self, data: bytes) -> None:
        try:
            await self._socket.send(data)
        except ConnectionClosed as error:
            raise CommandError("lost connection to pod") from error

    async def close(self) -> None:
        await self._socket.close()


async def _over_spdy(
    socket: ClientConnection, port: int, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
) -> None:
    session = SpdyClientSession(_Tunnel(socket))
    headers = {"port": str(port), "requestid": "0", HALF_CLOSE: "true"}
    errors = await session.open({"streamtype": "error", **headers})
    data = await session.open({"streamtype": "data", **headers})

    async def upload() -> None:
        await data.was_accepted.wait()  # Go's SPDY library drops earlier data
        while chunk := await reader.read(MESSAGE_CHUNK_BYTES):
            await data.write(chunk)
        await data.finish()

    async def check_errors() -> None:
        if message := await errors.read():
            raise CommandError(message.decode(errors="replace"))
        if not errors.is_complete and not errors.was_reset.is_set():
            raise CommandError("lost connection to pod")

    async with background_tasks() as start:
        start(session.run())
        start(upload())
        outcome = start(check_errors())
        while chunk := await data.read():
            await write_and_drain(writer, chunk)
        if not data.is_complete:
            raise CommandError("lost connection to pod")
        if not outcome.done():
            writer.write_eof()
        await outcome


async def _over_channels(socket: ClientConnection, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    async def upload() -> None:
        with contextlib.suppress(ConnectionClosed):  # the loop below reports it
            while chunk := await reader.read(MESSAGE_CHUNK_BYTES):
                await socket.send(encode_channel_message(STDIN, chunk))

    initialized_channels = set()
    async with background_tasks() as start:
        uploading = start(upload())
        while True:
            was_uploaded = uploading.done()
            try:
                async with asyncio.timeout(IDLE_SECONDS):
                    channel, data = decode_channel_message(await socket.recv())
            except ConnectionClosedOK:
                return
            except TimeoutError:
                if was_uploaded:
                    raise CommandError(
                        f"the pod was silent for {IDLE_SECONDS:g} s after the client's last byte"
                    ) from None
                continue
            if channel not in initialized_channels:  # the first message of each channel repeats the port
                initialized_channels.add(channel)
            elif channel != STDIN:
                raise CommandError(data.decode(errors="replace"))
            else:
                await write_and_drain(writer, data)
