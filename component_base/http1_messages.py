"""Encodes and parses single HTTP/1.1 messages with h11, for code that must manage the connection itself."""

import asyncio
from http.client import responses

import h11


class GetRequest:
    """One GET request on a connection of its own. Raises h11.LocalProtocolError for an invalid host or target."""

    def __init__(self, host: str, target: str) -> None:
        self._http = h11.Connection(h11.CLIENT)
        headers = [(b"Host", host.encode()), (b"Connection", b"close")]
        #: The bytes to send.
        self.encoded = self._http.send(h11.Request(method="GET", target=target, headers=headers))

    async def read_status(self, reader: asyncio.StreamReader) -> int:
        """Returns the status code of the final response. Raises OSError or h11.RemoteProtocolError."""
        while not isinstance(event := self._http.next_event(), h11.Response):
            if not isinstance(event, h11.InformationalResponse):
                self._http.receive_data(await reader.read(4096))
        return event.status_code


def encode_response(status: int, content_type: str, body: bytes) -> bytes:
    """Returns a complete response, after which the caller closes the connection."""
    headers = [("Content-Type", content_type), ("Content-Length", str(len(body))), ("Connection", "close")]
    head = h11.Response(status_code=status, reason=responses.get(status, ""), headers=headers)
    return h11.Connection(h11.SERVER).send(head) + body
