"""Keeps other local users away from ports that only this process's apiserver needs.

A client certificate would not do: under envtest, the test chooses the apiserver's flags.
"""

from typing import Any

from serving import health
from serving.http1_protocol import mark_authenticated
from serving.http_server import App
from simcluster.memory_transport import open_sockets


def own_process_only(app: App) -> App:
    """Wraps an ASGI application, so that requests from other processes get status 401."""

    async def serve(scope: Any, receive: Any, send: Any) -> None:
        if _is_own_connection(scope["client"], scope["server"]):
            mark_authenticated(scope)
            await app(scope, receive, send)
        else:
            await health.send_response(send, 401, "Unauthorized")

    return serve


def _is_own_connection(client: tuple[str, int], server: tuple[str, int]) -> bool:
    """Returns whether the client's end of a TCP connection is a file descriptor of this process."""
    return any((local, peer) == (client, server) for _, local, peer in open_sockets())
