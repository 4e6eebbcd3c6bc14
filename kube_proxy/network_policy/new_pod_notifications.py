"""Receives new pods from this node's kubelet, which starts their containers only after the response.

So the rules are in force before a pod sends its first packet. Request and response are one line of JSON each: the pod's
PodAddress, and whether the cluster has policies. Only root may use the socket, since a request decides which policies
apply to an address.
"""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from pathlib import Path

import msgspec

from component_base.linux import bind_private_socket
from kube_proxy.network_policy.views import PodAddress

#: A pod's labels may take most of an object.
MAX_LINE_BYTES = 4 << 20


async def serve(path: Path, announce: Callable[[PodAddress], Awaitable[bool]]) -> None:
    """Accepts the kubelet's new-pod notifications on a Unix socket until cancelled. Raises OSError if binding fails."""

    async def handle(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.suppress(OSError, ValueError):  # ValueError: the line is too long
            try:
                pod = msgspec.json.decode(await reader.readline(), type=PodAddress)
                response: dict[str, object] = {"policies": await announce(pod)}
            except msgspec.DecodeError as error:
                response = {"error": str(error)}
            writer.write(msgspec.json.encode(response) + b"\n")
            await writer.drain()
        writer.close()

    async with await asyncio.start_unix_server(handle, sock=bind_private_socket(path), limit=MAX_LINE_BYTES) as server:
        await server.serve_forever()
