"""The asynchronous generators of client and server."""

from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import aclosing
from typing import Any

#: Returns the next message, or None after the last.
ReadMessage = Callable[[], Awaitable[Any]]


async def iter_responses(
    begin: Callable[[], Awaitable[tuple[ReadMessage, Callable[[], None]]]],
) -> AsyncGenerator[Any, None]:
    """Yields the responses of a streaming call.

    `begin` runs on the first iteration; it returns a function that reads a response and one that ends the call.
    """
    read_message, end = await begin()
    try:
        while (message := await read_message()) is not None:
            yield message
    finally:
        end()


async def iter_messages(read_message: ReadMessage) -> AsyncGenerator[Any, None]:
    while (message := await read_message()) is not None:
        yield message


async def iter_body_chunks(body: bytes | AsyncGenerator[bytes], method: str) -> AsyncGenerator[bytes]:
    """Yields the body chunks of a non-gRPC response."""
    if isinstance(body, bytes):
        if method != "HEAD":
            yield body
        return
    async with aclosing(body) as parts:
        async for part in parts:
            yield part
