"""The asynchronous generators of client and server, apart from them because mypyc cannot compile them."""

from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import aclosing
from typing import Any

#: Returns the next message, or None after the last.
Take = Callable[[], Awaitable[Any]]


async def responses_of(begin: Callable[[], Awaitable[tuple[Take, Callable[[], None]]]]) -> AsyncGenerator[Any, None]:
    """Yields the responses of a streaming call.

    `begin` runs on the first iteration; it returns a function that reads a response and one that ends the call.
    """
    take, end = await begin()
    try:
        while (message := await take()) is not None:
            yield message
    finally:
        end()


async def each_of(take: Take) -> AsyncGenerator[Any, None]:
    while (message := await take()) is not None:
        yield message


async def parts_of(body: bytes | AsyncGenerator[bytes], method: str) -> AsyncGenerator[bytes]:
    """Yields the body chunks of a non-gRPC response."""
    if isinstance(body, bytes):
        if method != "HEAD":
            yield body
        return
    async with aclosing(body) as parts:
        async for part in parts:
            yield part
