"""Exec, attach and port-forward: connects the client to the runtime's streaming server."""

import asyncio
from collections.abc import Iterable
from contextlib import closing
from urllib.parse import urlsplit

from serving.byte_streams import dial
from serving.http1_protocol import HttpUpgradeRequest
from serving.http_proxy import proxy_request

CONNECT_SECONDS = 10.0
#: Headers that are not forwarded: the runtime's URL is its own credential, and client credentials must not leak.
_DROPPED_HEADERS = {b"host", b"authorization", b"content-length"}


async def proxy_to_runtime(
    client: HttpUpgradeRequest, method: str, url: str, headers: Iterable[tuple[bytes, bytes]]
) -> None:
    """Proxies an upgraded connection to the runtime's streaming URL until the session ends.

    Raises OSError, before any response is sent, if the runtime is unreachable.
    """
    parts = urlsplit(url)
    async with asyncio.timeout(CONNECT_SECONDS):
        runtime = await dial(parts.hostname or "localhost", parts.port or 80)
    with closing(runtime):
        target = parts.path + (f"?{parts.query}" if parts.query else "")
        forwarded = [(name, value) for name, value in headers if name not in _DROPPED_HEADERS]
        await proxy_request(await client.hijack(), runtime, method, target, parts.netloc, forwarded)
