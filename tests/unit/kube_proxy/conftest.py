"""A node's proxy for requests from outside."""

from __future__ import annotations

import shutil
import tempfile
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from tests.unit.kube_proxy.outside import Outside
from tests.unit.kube_proxy.tenants import Tenants


@pytest.fixture
async def outside() -> AsyncIterator[Outside]:
    folder = Path(tempfile.mkdtemp(prefix="http-"))
    made = Outside(folder)
    try:
        yield made
    finally:
        await made.client.aclose()
        await made.process.stop()
        for server in made.servers.values():
            server.server.shutdown()
        shutil.rmtree(folder)


@pytest.fixture
def tenants(outside: Outside) -> Tenants:
    return Tenants(outside)
