"""Streams responses as WebSocket messages, which is how browsers read logs and watches.

`WebSocketResponse` replaces ASGI's `send` and `receive`. The handshake happens when the response starts, so earlier
errors are plain HTTP. Client messages are ignored, but a disconnect is detected.
"""

from __future__ import annotations

import base64
from collections.abc import Callable, Iterable, Sequence
from typing import TYPE_CHECKING, Any

from apiserver.interfaces import Scope
from apiserver.request.request_info import TOKEN_PROTOCOL
from serving.byte_streams import ClientStream

if TYPE_CHECKING:
    from websockets.server import ServerProtocol
    from websockets.typing import Subprotocol

BINARY, BASE64 = "binary.k8s.io", "base64.binary.k8s.io"
READ_BYTES = 4096

#: Splits a piece of the response's body into messages: str becomes a text message, bytes a binary one.
Split = Callable[[bytes], Iterable[bytes | str]]


def is_websocket_request(scope: Scope) -> bool:
    upgrade = scope.get("extensions", {}).get("skiff.upgrade")
    return upgrade is not None and upgrade.protocol == "websocket"


def split_lines(chunk: bytes) -> Iterable[str]:
    """Splits JSON watch events into text messages, one per line."""
    return (line.decode() for line in chunk.splitlines())


def split_frames(chunk: bytes) -> Iterable[bytes]:
    """Splits protobuf watch events into binary messages, removing their length prefixes."""
    start = 0
    while start < len(chunk):
        end = start + 4 + int.from_bytes(chunk[start : start + 4], "big")
        yield chunk[start + 4 : end]
        start = end


class WebSocketResponse:
    """Adapts an ASGI response to a WebSocket. `protocols` are the allowed subprotocols; if empty, any is accepted."""

    def __init__(self, scope: Scope, protocols: Sequence[str] = (), split: Split | None = None) -> None:
        from websockets.server import ServerProtocol  # only browsers need it

        self._scope = scope
        self._subprotocols = protocols
        self._split = split or self._bytes
        self._protocol = ServerProtocol(select_subprotocol=_subprotocol_selector(protocols))
        self._reader: Any = None
        self._writer: Any = None

    def _bytes(self, chunk: bytes) -> Iterable[bytes | str]:
        return [base64.b64encode(chunk).decode() if self._protocol.subprotocol == BASE64 else chunk]

    async def send(self, message: Any) -> None:
        """Sends an ASGI response message over the WebSocket. Raises ConnectionError if the client has disconnected."""
        if message["type"] == "http.response.start":
            await self._handshake()
            return
        if body := message.get("body", b""):
            self._queue_messages(body)
            await self._flush()
        if not message.get("more_body"):
            self._protocol.send_close(1000)
            await self._flush()
            self._writer.close()

    async def finish(self, *, is_complete: bool) -> None:
        """Closes once a slow client has read everything; with code 1011 if the response is truncated."""
        if self._protocol.close_sent is None and not self._writer.is_closing():
            self._protocol.send_close(1000 if is_complete else 1011)
            await self._flush()
        await ClientStream((self._reader, self._writer)).finish()

    async def _handshake(self) -> None:
        from websockets.datastructures import Headers
        from websockets.http11 import Request

        self._reader, self._writer = await self._scope["extensions"]["skiff.upgrade"].hijack()
        headers = Headers((name.decode("latin-1"), value.decode("latin-1")) for name, value in self._scope["headers"])
        response = self._protocol.accept(Request(self._scope["path"], headers))
        self._protocol.send_response(response)
        if response.status_code == 101 and self._subprotocols:
            self._queue_messages(b"")  # an empty message first, as upstream: it shows that the response has begun
        await self._flush()
        if response.status_code != 101:
            self._writer.close()
            raise ConnectionAbortedError("the client's handshake was rejected")

    def _queue_messages(self, chunk: bytes) -> None:
        for message in self._split(chunk):
            if isinstance(message, str):
                self._protocol.send_text(message.encode())
            else:
                self._protocol.send_binary(message)

    async def receive(self) -> Any:
        """Implements ASGI `receive` for the WebSocket: ignores client messages and returns once the client has
        disconnected.
        """
        while True:
            try:
                data = await self._reader.read(READ_BYTES)
            except ConnectionError:
                break
            if not data:
                break
            self._protocol.receive_data(data)
            self._protocol.events_received()
            await self._flush()  # sends pongs and the closing handshake
            if self._protocol.close_expected():
                break
        return {"type": "http.disconnect"}

    async def _flush(self) -> None:
        for data in self._protocol.data_to_send():
            if data:
                self._writer.write(data)
        await self._writer.drain()


def _subprotocol_selector(
    supported: Sequence[str],
) -> Callable[[ServerProtocol, Sequence[Subprotocol]], Subprotocol | None]:
    def select(_: ServerProtocol, client_protocols: Sequence[Subprotocol]) -> Subprotocol | None:
        from websockets.exceptions import NegotiationError

        offered = [name for name in client_protocols if not name.startswith(TOKEN_PROTOCOL)]
        if not offered:
            return None
        for name in offered:
            if name in supported or not supported:
                return name
        raise NegotiationError(f"none of the offered protocols is known: {', '.join(offered)}")

    return select
