"""Readiness of the services on this host."""

from __future__ import annotations

import asyncio

import pytest

from skiff.node.config.component_processes import Probe
from skiff.node.host.probe import ReadinessProber


async def test_local_probe_bypasses_proxy(monkeypatch: pytest.MonkeyPatch) -> None:
    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        requested = await reader.readline()
        writer.write(
            b"HTTP/1.1 %d x\r\nContent-Length: 0\r\n\r\n" % (200 if requested.startswith(b"GET /readyz") else 502)
        )
        writer.close()

    listening = await asyncio.start_server(answer, "127.0.0.1", 0)
    url = f"http://127.0.0.1:{listening.sockets[0].getsockname()[1]}"
    monkeypatch.setenv("HTTP_PROXY", url)  # a proxy is asked for the whole URL
    assert await ReadinessProber().is_ready(Probe(url=f"{url}/readyz"))
    listening.close()
