"""The WebSockets of exec, attach and port-forward."""

import asyncio
import socket

import pytest

from kubeclient.exec_credentials import ExecAuthClient
from kubeclient.kubeconfig import KubeConfig
from kubeclient.websocket import V5, StreamError, connect_websocket


async def test_the_handshake_has_the_timeout_of_other_requests():
    with socket.create_server(("127.0.0.1", 0)) as silent:
        config = KubeConfig(server=f"http://127.0.0.1:{silent.getsockname()[1]}")
        async with ExecAuthClient(config, "test") as client, asyncio.timeout(9):  # the library's default is 10 s
            client.read_timeout = 0.05
            with pytest.raises(StreamError, match="timed out"):
                async with connect_websocket(client, "/exec", V5):
                    pass
