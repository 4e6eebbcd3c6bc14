"""Single HTTP/1.1 messages are valid, and responses that are not HTTP are errors."""

import asyncio

import h11
import pytest

from component_base.http1_messages import GetRequest, encode_response


async def status_of(response: bytes) -> int:
    reader = asyncio.StreamReader()
    reader.feed_data(response)
    reader.feed_eof()
    return await GetRequest("web", "/").read_status(reader)


async def test_the_final_status_is_read() -> None:
    assert await status_of(b"HTTP/1.1 103 Early Hints\r\n\r\n" + encode_response(403, "text/plain", b"no")) == 403


@pytest.mark.parametrize("response", [b"", b"SSH-2.0-server\r\n", b"HTTP/1.1 200 OK\r\n"])
async def test_anything_else_is_an_error(response: bytes) -> None:
    with pytest.raises(h11.RemoteProtocolError):
        await status_of(response)


def test_a_host_has_one_line() -> None:
    assert GetRequest("web", "/a").encoded == b"GET /a HTTP/1.1\r\nHost: web\r\nConnection: close\r\n\r\n"
    with pytest.raises(h11.LocalProtocolError):
        GetRequest("two\nlines", "/")
