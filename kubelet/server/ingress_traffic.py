"""Passes the apiserver's queries for the Ingress's access log and statistics on to this node's kube-proxy."""

import asyncio
from contextlib import closing
from typing import Any

from serving.health import send_response

TIMEOUT_SECONDS = 5.0


async def serve(socket: str, scope: Any, send: Any) -> None:
    """Responds to an authorized request; see `contracts.ingress_traffic`."""
    if not socket:
        await send_response(send, 404, "404 page not found\n")
        return
    try:
        async with asyncio.timeout(TIMEOUT_SECONDS):
            reader, writer = await asyncio.open_unix_connection(socket)
            with closing(writer):
                writer.write(scope["query_string"] + b"\n")
                report = await reader.read()
    except OSError as error:  # also a TimeoutError
        await send_response(send, 503, f"kube-proxy does not respond: {error!r}\n")
        return
    if report:
        await send_response(send, 200, report, "application/json")
    else:
        await send_response(send, 400, "kube-proxy has rejected the query\n")
