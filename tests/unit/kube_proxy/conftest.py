"""A node's proxy for requests from outside."""

from __future__ import annotations

import shutil
import tempfile
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from tests.unit.kube_proxy.ingress_harness import ProxyHarness
from tests.unit.kube_proxy.tenants import Tenants


@pytest.fixture
async def harness() -> AsyncIterator[ProxyHarness]:
    directory = Path(tempfile.mkdtemp(prefix="http-"))
    created = ProxyHarness(directory)
    try:
        yield created
    finally:
        await created.client.aclose()
        await created.process.stop()
        for server in created.servers.values():
            server.server.shutdown()
        shutil.rmtree(directory)


@pytest.fixture
def tenants(harness: ProxyHarness) -> Tenants:
    return Tenants(harness)
