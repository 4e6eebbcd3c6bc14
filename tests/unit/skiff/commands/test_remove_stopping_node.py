"""`skiff node remove` declares a node off, which lets its volumes fail over."""

import asyncio
from unittest.mock import AsyncMock, Mock

import pytest
from click.testing import CliRunner

from contracts.planned_stop import STARTING, STOPPED, STOPPING
from skiff.commands import node
from skiff.errors import CommandError


@pytest.mark.parametrize("reason", [STOPPING, STARTING, STOPPED])
def test_a_node_whose_pods_may_run_is_not_removed(monkeypatch: pytest.MonkeyPatch, reason: str) -> None:
    body = {"status": {"conditions": [{"type": "Ready", "status": "False", "reason": reason}]}}
    client = Mock(find=AsyncMock(return_value=body))
    revoke = AsyncMock(side_effect=CommandError("the removal has begun"))
    monkeypatch.setattr(node, "require_control_plane", lambda _: (Mock(), Mock()))
    monkeypatch.setattr(node, "call_api", lambda *arguments: asyncio.run(arguments[-1](client)))
    monkeypatch.setattr("skiff.commands.node.config_maps.read", AsyncMock(return_value={}))
    monkeypatch.setattr("skiff.pki.revocation.revoke_node", revoke)
    result = CliRunner().invoke(node.node, ["remove", "worker"])
    assert ("has begun" if reason == STOPPED else "its pods may run") in f"{result.output} {result.exception}"
