"""A node that only sends heartbeats does not keep a transfer, and its volumes' locks, for ever."""

import asyncio
from unittest.mock import AsyncMock

import pytest

from skiff.operations import agent_client, protocol
from skiff.volumes.agent.volumes import NodeVolumes


async def test_a_call_ends_despite_heartbeats(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(protocol.METHODS, NodeVolumes.inspect, protocol.Method("NodeVolumes.inspect", 0.01))
    stream = AsyncMock(read=lambda: asyncio.sleep(0.001, protocol.encode(protocol.Progress())))
    with pytest.raises(agent_client.AgentError, match="node b does not respond"):
        await agent_client.Agent("b", stream, print).call(NodeVolumes.inspect, "pvc-1")
