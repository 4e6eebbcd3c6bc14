"""Receives new pods from this node's kubelet, which starts their containers only after the response.

So the rules are in force before a pod sends its first packet. Request and response are one line of JSON each: the pod's
PodAddress, and whether the cluster has policies. Only root may use the socket, since a request decides which policies
apply to an address.
"""

import asyncio
import contextlib
import socket
from collections.abc import Awaitable, Callable
from pathlib import Path

import msgspec

from kube_proxy.policies.views import PodAddress

#: A pod's labels may take most of an object.
LINE_BYTES = 4 << 20


async def serve(path: Path, announce: Callable[[PodAddress], Awaitable[bool]]) -> None:
    """Accepts the kubelet's new-pod notifications on a Unix socket until cancelled. Raises OSError if binding fails."""

    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.suppress(OSError, ValueError):  # ValueError: the line is too long
            try:
                pod = msgspec.json.decode(await reader.readline(), type=PodAddress)
                reply: dict[str, object] = {"policies": await announce(pod)}
            except msgspec.DecodeError as error:
                reply = {"error": str(error)}
            writer.write(msgspec.json.encode(reply) + b"\n")
            await writer.drain()
        writer.close()

    async with await asyncio.start_unix_server(answer, sock=bind_private_socket(path), limit=LINE_BYTES) as server:
        await server.serve_forever()


def bind_private_socket(path: Path) -> socket.socket:
    """Returns a bound Unix socket with mode 0600. Nobody can connect until a server listens."""
    path.unlink(missing_ok=True)
    found = socket.socket(socket.AF_UNIX)
    found.bind(str(path))
    path.chmod(0o600)
    return found
