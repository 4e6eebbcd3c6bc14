"""Failures of requests are caught without importing httpx for them."""

from __future__ import annotations

import subprocess
import sys

import pytest

PROGRAM = """
import sys
from apimachinery.errors import StatusError, not_found
from kubeclient.request_errors import failures
import scheduler.service

try:
    raise not_found("pods", "", "web")
except failures():
    print("httpx._client" in sys.modules)

import httpx

try:
    raise httpx.ConnectError("no route")
except failures():
    print("httpx._client" in sys.modules)
"""


@pytest.mark.slow
def test_api_error_does_not_import_httpx() -> None:
    result = subprocess.run([sys.executable, "-c", PROGRAM], capture_output=True, text=True, check=True)
    assert result.stdout.split() == ["False", "True"]


CLOSED = """
import asyncio
import sys
from kubeclient.kubeconfig import KubeConfig
from kubeclient.rest import RestClient


async def answer(reader, writer):
    await reader.readuntil(b"\\r\\n\\r\\n")
    writer.write(b"HTTP/1.1 200 OK\\r\\ncontent-length: 2\\r\\n\\r\\n{}")
    writer.close()


async def main():
    server = await asyncio.start_server(answer, "127.0.0.1", 0)
    host, port = server.sockets[0].getsockname()
    client = RestClient(KubeConfig(f"http://{host}:{port}"))
    for _ in range(2):
        assert await client.get("/api") == {}
        await asyncio.sleep(0.05)
    print("httpx._client" in sys.modules)


asyncio.run(main())
"""


def test_idle_disconnect_does_not_import_httpx() -> None:
    result = subprocess.run([sys.executable, "-c", CLOSED], capture_output=True, text=True, check=True)
    assert result.stdout.split() == ["False"]


FIRST_ERROR = """
from component_base.lazy_httpx import httpx
from kubeclient.request_errors import SuppressRequestErrors
with SuppressRequestErrors():
    raise httpx.ConnectError("nobody listens")
"""


def test_the_error_that_loads_httpx_is_suppressed_too() -> None:
    subprocess.run([sys.executable, "-c", FIRST_ERROR], check=True)
