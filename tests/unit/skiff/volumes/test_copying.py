"""The relay between two agents reports the cause of a failure, whichever end notices it first."""

import asyncio
from unittest.mock import Mock

import pytest

from skiff.operations.agent_client import AgentError
from skiff.volumes import copying


async def fail(message: str, seconds: float) -> None:
    await asyncio.sleep(seconds)
    raise AgentError(message)


async def test_a_full_destination_is_named_although_the_source_fails_first() -> None:
    with pytest.raises(AgentError, match=r"^node b: no space; node a: code 11$"):
        await copying.relay(Mock(), Mock(), 0, print, fail("node b: no space", 0.05), fail("node a: code 11", 0))


async def test_an_end_that_notices_nothing_is_cancelled(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(copying, "OTHER_ERROR_SECONDS", 0.01)
    with pytest.raises(AgentError, match=r"^node a is gone$"):
        await copying.relay(Mock(), Mock(), 0, print, asyncio.sleep(3600), fail("node a is gone", 0))
