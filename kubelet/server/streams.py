"""Exec, attach and port-forward: connects the client to the runtime's streaming server."""

import asyncio
from collections.abc import Iterable
from urllib.parse import urlsplit

from serving.protocol import Upgrade
from serving.splice import request_head, splice

CONNECT_SECONDS = 10.0
#: Headers that are not passed on: the runtime's URL is enough to use it, and a client's credentials are not for it.
_DROPPED = {b"host", b"authorization", b"content-length"}


async def join(client: Upgrade, method: str, url: str, headers: Iterable[tuple[bytes, bytes]]) -> None:
    """Returns when the session has ended. Raises OSError, with nothing answered yet, if the runtime is not there."""
    parts = urlsplit(url)
    async with asyncio.timeout(CONNECT_SECONDS):
        runtime = await asyncio.open_connection(parts.hostname, parts.port)
    try:
        target = parts.path + (f"?{parts.query}" if parts.query else "")
        kept = [(name, value) for name, value in headers if name not in _DROPPED]
        runtime[1].write(request_head(method, target, parts.netloc, kept))
        await splice(await client.hijack(), runtime)
    finally:
        runtime[1].close()
