"""Finds out whether a port leads to a server, also through the port forwarder of a rootless node."""

import asyncio
from contextlib import closing, suppress


async def accepts_connections(host: str, port: int) -> bool:
    """Returns whether a server is behind a TCP port. It takes up to 1.5 seconds, and sends nothing."""
    try:
        reader, writer = await asyncio.open_connection(host, port)
        # A port forwarder accepts every connection, and closes it if the container does not.
        with closing(writer), suppress(TimeoutError):
            async with asyncio.timeout(1.5):
                return bool(await reader.read(1))
    except OSError:
        return False
    return True
