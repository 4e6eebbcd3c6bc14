"""Gives a `Reader` exec and port-forward, over WebSockets to the apiserver."""

import asyncio
import contextlib
import json
from collections.abc import Sequence
from functools import partial
from urllib.parse import urlencode

from diagnostics.client import ExecResult, Reader, UnavailableError, resource_path
from kubeclient import websocket
from kubeclient.exec_credentials import ExecAuthClient

MAX_OUTPUT_BYTES = 4 * 1024 * 1024
#: Port-forward reports only failure, so a connection counts as accepted after this long without an error.
ACCEPT_SECONDS = 2.0


def streaming_reader(client: ExecAuthClient, timeout: float = 60.0) -> Reader:
    return Reader(client, partial(run_command, client), timeout, partial(connect_localhost, client))


async def run_command(
    client: ExecAuthClient, namespace: str, pod: str, container: str, command: Sequence[str]
) -> ExecResult:
    """Implements `client.Exec`. If the command cannot be started, the output is the runtime's error."""
    query = urlencode({"command": command, "container": container, "stdout": "true", "stderr": "true"}, doseq=True)
    output = bytearray()
    path = f"{resource_path('Pod', namespace, pod)}/exec?{query}"
    async with websocket.connect_websocket(client, path, websocket.V5, websocket.V4) as socket:
        async for message in socket:
            channel, data = websocket.decode_channel_message(message)
            if channel == websocket.ERROR and data:
                status = json.loads(data)
                code, error = websocket.exit_code(status)
                has_run = status.get("reason") == "NonZeroExitCode"
                return ExecResult(code, output.decode(errors="replace") + ("" if has_run else error))
            output += data
            if len(output) > MAX_OUTPUT_BYTES:
                raise UnavailableError(f"the output exceeds {MAX_OUTPUT_BYTES} bytes")
    raise UnavailableError("the connection ended before the exit code arrived")


async def connect_localhost(client: ExecAuthClient, namespace: str, pod: str, port: int) -> bool:
    """Implements `client.Connect`. Sends no data."""
    path = f"{resource_path('Pod', namespace, pod)}/portforward?ports={port}"
    error = ""
    async with websocket.connect_websocket(client, path, websocket.V4) as socket:
        for _ in range(2):  # the data channel 0 and the error channel 1 each begin with the port number
            await socket.recv()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(ACCEPT_SECONDS):
                async for message in socket:
                    channel, data = websocket.decode_channel_message(message)
                    error = data.decode(errors="replace") if channel == 1 else ""
                    break
    if error and "refused" not in error.lower():
        raise UnavailableError(error)
    return not error
