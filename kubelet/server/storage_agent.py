"""Starts the node's storage agent for one connection of the control plane, as inetd would."""

import socket
from collections.abc import Sequence
from contextlib import closing
from typing import Any

from component_base.async_subprocesses import start_subprocess
from component_base.privileges import set_oom_score_adj
from serving.byte_streams import BackendStream
from serving.health import send_response
from serving.http_proxy import proxy_request


async def serve(command: Sequence[str], scope: Any, send: Any) -> None:
    """Passes an authorized upgrade request to a new process, whose standard input is a socket.

    The process exits when that is closed. Only POST is accepted, so that the verb `get` never suffices.
    """
    upgrade = scope.get("extensions", {}).get("skiff.upgrade")
    if not command or upgrade is None or scope["method"] != "POST":
        await send_response(send, 404, "404 page not found\n")
        return
    ours, theirs = socket.socketpair()
    with closing(BackendStream(ours)) as agent:
        with theirs:
            process = await start_subprocess(command, stdin=theirs.fileno())
        set_oom_score_adj(process.pid, 0)  # a transfer must not inherit the kubelet's protection
        headers = [(b"connection", b"upgrade"), (b"upgrade", upgrade.protocol.encode())]
        await proxy_request(await upgrade.hijack(), agent, "POST", "/", "localhost", headers)
    await process.wait()
