"""The running server that most tests of cluster_dns use."""

from collections.abc import AsyncIterator

import pytest

from tests.support.waiting import SECONDS
from tests.unit.cluster_dns.harness import Harness


@pytest.fixture
async def harness(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Harness]:
    """No timer fires unless a test shortens it, so a slow machine causes no retries."""
    for name in ("forward.TIMEOUT_SECONDS", "forward.HEAD_START_SECONDS", "upstream.TCP_RETRY_SECONDS"):
        monkeypatch.setattr(f"cluster_dns.{name}", 2 * SECONDS)
    monkeypatch.setattr("cluster_dns.upstream.RETRANSMIT_SECONDS", ())
    harness = Harness()
    async with harness.primary.listen(), harness.secondary.listen(), harness.server.listen("127.0.0.1", harness.port):
        yield harness
