"""Bounds what is read from registries, webhooks, extension servers and plugins, after decompression.

Checking the length of a finished response is too late, and so is counting what httpx yields: it inflates each received
chunk as a whole, and reads the bodies of redirects without any limit.
"""

from __future__ import annotations  # or they would load httpx

import zlib
from collections.abc import AsyncIterable, AsyncIterator, Awaitable, Callable
from typing import Any

from component_base.lazy_httpx import httpx

#: A request extension for `limited_client`: the caller streams the body with `aiter_raw`, and bounds it.
STREAMED = "skiff.streamed"
_COMPRESSED = ("gzip", "x-gzip", "deflate")
#: For zlib: detect a gzip or zlib header.
_ANY_HEADER = zlib.MAX_WBITS | 32


class SizeLimitExceededError(OSError):
    """A peer sent more than its limit. As an OSError, it is handled wherever a failed connection or plugin is."""

    def __init__(self, limit: int, subject: str = "the response") -> None:
        super().__init__(f"{subject} is larger than {limit} bytes")


async def read_limited(chunks: AsyncIterable[bytes], limit: int) -> bytes:
    """Joins chunks. Raises SizeLimitExceededError as soon as they exceed `limit` bytes."""
    data = bytearray()
    async for chunk in chunks:
        if len(data) + len(chunk) > limit:
            raise SizeLimitExceededError(limit)
        data += chunk
    return bytes(data)


async def iter_chunks(read: Callable[[], Awaitable[bytes]]) -> AsyncIterator[bytes]:
    """Yields the results of `read` until one is empty."""
    while chunk := await read():
        yield chunk


def decompress(data: bytes, limit: int) -> bytes:
    """Inflates one gzip or zlib stream. Raises SizeLimitExceededError beyond `limit` bytes, or zlib.error."""
    decompressor = zlib.decompressobj(_ANY_HEADER)
    plain = decompressor.decompress(data, limit + 1)
    if len(plain) > limit:
        raise SizeLimitExceededError(limit, "the decompressed content")
    if not decompressor.eof:
        raise zlib.error("the compressed data is incomplete")
    return plain


async def read_response(response: httpx.Response, limit: int) -> httpx.Response:
    """Reads and closes a streamed response, so that its `content` is available. The body of a redirect is dropped.

    Raises SizeLimitExceededError if it exceeds `limit` bytes before or after decompression, or httpx.RequestError.
    """
    stream = response.stream
    assert isinstance(stream, httpx.AsyncByteStream), "it is from an AsyncClient"
    try:
        body = await read_limited(stream, limit)
    finally:
        await stream.aclose()
    # Without this header httpx decodes nothing, so other and nested encodings reach the caller as invalid content.
    encoding = response.headers.pop("content-encoding", "").strip().lower()
    if response.has_redirect_location:
        body = b""  # httpx keeps every response of a chain
    elif body and encoding in _COMPRESSED:
        try:
            body = decompress(body, limit)
        except zlib.error as error:
            raise httpx.DecodingError(str(error), request=response.request) from error
    response.stream = httpx.ByteStream(body)
    await response.aread()
    return response


def limited_client(limit: int, **options: Any) -> httpx.AsyncClient:
    """Returns an httpx client that reads every response with `read_response`, including those that redirect."""

    async def read(response: httpx.Response) -> None:
        if response.has_redirect_location or not response.request.extensions.get(STREAMED):
            await read_response(response, limit)

    return httpx.AsyncClient(headers={"Accept-Encoding": "gzip"}, event_hooks={"response": [read]}, **options)
