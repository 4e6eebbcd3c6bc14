"""A load generator that uses less CPU than the server it measures: prepared requests over open TLS connections.

httpx spends about a millisecond of CPU on a request; if it shares the machine's cores with the server, the benchmark
would measure httpx instead. Only responses with a Content-Length or in chunks are understood.
"""

import asyncio
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from functools import partial
from typing import Any
from urllib.parse import urlsplit

import orjson

from apimachinery.decode import JSON, PROTOBUF
from component_base.tasks import for_each_concurrently
from kubeclient.kubeconfig import KubeConfig
from kubeclient.rest import WatchEvent, decode_event


@dataclass
class LeanConnection:
    reader: asyncio.StreamReader
    writer: asyncio.StreamWriter
    host: str
    #: Reopens the connection, which a server with several workers closes to balance its load.
    reconnect: Callable[[], Awaitable[tuple[asyncio.StreamReader, asyncio.StreamWriter]]]

    def prepared(self, method: str, path: str, body: Any = None, content_type: str = JSON, accept: str = "") -> bytes:
        """Bytes are protobuf, and their sender prefers that in responses, as client-go does."""
        content = body or b""
        kind = f"Content-Type: {PROTOBUF}\r\nAccept: {PROTOBUF}, {JSON}\r\n" if body else ""
        if not isinstance(body, bytes | None):
            content = orjson.dumps(body)
            kind = f"Content-Type: {content_type}\r\n"
        if accept:
            kind += f"Accept: {accept}\r\n"
        head = f"{method} {path} HTTP/1.1\r\nHost: {self.host}\r\n{kind}Content-Length: {len(content)}\r\n\r\n"
        return head.encode() + content

    async def exchange(self, request: bytes) -> bytes:
        """The body of the response. Raises RuntimeError for anything but success."""
        if self.writer.is_closing():  # only now: a server closes connections that begin with silence
            self.reader, self.writer = await self.reconnect()
        self.writer.write(request)
        head = (await self.reader.readuntil(b"\r\n\r\n")).lower()
        _, has_length, rest = head.partition(b"\r\ncontent-length:")
        if has_length:
            body = await self.reader.readexactly(int(rest.partition(b"\r\n")[0]))
        else:
            chunks = []
            while size := int(await self.reader.readline(), 16):
                chunks.append((await self.reader.readexactly(size + 2))[:-2])
            await self.reader.readexactly(2)
            body = b"".join(chunks)
        if b"\r\nconnection: close" in head:
            self.writer.close()
        if (status := int(head[9:12])) >= 400:
            raise RuntimeError(f"{status}: {body[:200]!r}")
        return body

    async def length(self, request: bytes) -> int:
        """Reads a successful response and drops it: to keep 100 MB takes longer than to send them."""
        self.writer.write(request)
        head, total = (await self.reader.readuntil(b"\r\n\r\n")).lower(), 0
        if head[9:12] != b"200":
            raise RuntimeError(head[:40])
        whole = head.partition(b"\r\ncontent-length:")[2].partition(b"\r\n")[0]
        while size := int(whole) - total if whole else int(await self.reader.readline(), 16):
            for start in range(0, size, 1 << 17):
                total += len(await self.reader.readexactly(min(size - start, 1 << 17)))
            await self.reader.readexactly(0 if whole else 2)
        await self.reader.readexactly(0 if whole else 2)
        return total

    async def count_events(self, request: bytes, count: int) -> None:
        """Reads a watch until it has delivered `count` events, without decoding them."""
        self.writer.write(request)
        head = await self.reader.readuntil(b"\r\n\r\n")
        assert head.startswith(b"HTTP/1.1 200"), head[:40]
        while count > 0:
            size = int(await self.reader.readline(), 16)
            assert size, "the watch ended early"
            count -= (await self.reader.readexactly(size + 2)).count(b"\n", 0, size)

    async def drain(self, path: str) -> None:
        """Watches as client-go does, and drops the events."""
        request = self.prepared("GET", f"{path}&watch=true&timeoutSeconds=3600")
        await self.length(request.replace(b"\r\n", f"\r\nAccept: {PROTOBUF}, {JSON}\r\n".encode(), 1))
        raise RuntimeError(f"the server has ended a watch of {path}: the load would be too light from here on")

    async def watch(self, path: str) -> AsyncIterator[WatchEvent]:
        """Events until the server ends the watch."""
        self.writer.write(self.prepared("GET", f"{path}&watch=true&timeoutSeconds=3600"))
        head, rest = await self.reader.readuntil(b"\r\n\r\n"), b""
        assert head.startswith(b"HTTP/1.1 200"), head[:40]
        while size := int(await self.reader.readline(), 16):
            *lines, rest = (rest + (await self.reader.readexactly(size + 2))[:-2]).split(b"\n")
            for event in map(decode_event, lines):
                yield WatchEvent(event.type, bytes(event.object))


Request = Callable[[LeanConnection, int], bytes]


async def rate(config: KubeConfig, connections: int, count: int, request: Request) -> float:
    """Requests per second, for `count` requests in all. Each connection has one unanswered request at a time."""
    async with opened(config, connections) as senders:
        ready = [request(senders[0], number) for number in range(count)]
        start_time = time.monotonic()
        await send(senders, count, lambda _, number: ready[number])
        return count / (time.monotonic() - start_time)


@asynccontextmanager
async def opened(config: KubeConfig, count: int) -> AsyncIterator[list[LeanConnection]]:
    server = urlsplit(config.server)
    context = config.ssl_context()
    reconnect = partial(asyncio.open_connection, server.hostname, server.port, ssl=context, limit=1 << 24)
    connections = [LeanConnection(*await reconnect(), server.netloc, reconnect) for _ in range(count)]
    yield connections
    for connection in connections:
        connection.writer.close()


async def send(connections: Sequence[LeanConnection], count: int, request: Request) -> None:
    free = list(connections)

    async def exchange(number: int) -> None:
        item = free.pop()
        await item.exchange(request(item, number))
        free.append(item)

    await for_each_concurrently(range(count), exchange, len(free))
