"""What `skiff up` writes to the API for a preset token, and for changed labels and taints."""

from pathlib import Path
from unittest.mock import AsyncMock

import pytest
from msgspec.structs import replace

from kubeclient.kubeconfig import KubeConfig
from kubeclient.rest import RestClient
from skiff.lifecycle import node_metadata, preset_token
from skiff.node.config.node_state import NodeState
from skiff.node.config.settings import ClusterSettings, Layout
from skiff.node.config.taints import parse_taint
from skiff.pki import bootstrap_tokens
from skiff.pki.preset_tokens import ServerToken
from skiff.testing import Cluster

NODE = ClusterSettings(node_name="one", node_labels={"new": "1"}, node_taints=("new=1:NoSchedule",))
NOW = 4_000_000_000


async def test_a_preset_token_is_created_only_once(cluster: Cluster, tmp_path: Path) -> None:
    async def up(token: ServerToken, now: float) -> dict[str, float | None]:
        request = preset_token.TokenRequest(token.text, 60, False)
        async with RestClient(KubeConfig.load(cluster.kubeconfig)) as client:
            await preset_token.reconcile_tokens(client, request, NODE, Layout.of(tmp_path), now, print)
        stored = filter(None, map(bootstrap_tokens.read, cluster.list("secrets", namespace="kube-system")))
        return {f"{entry.identifier}.{entry.secret}": entry.expires for entry in stored}

    old, new = ServerToken.generate(), ServerToken.generate()
    assert await up(old, NOW) == await up(old, NOW + 30) == {old.worker.bootstrap_token: NOW + 60}
    assert await up(new, NOW) == await up(old, NOW) == {new.worker.bootstrap_token: NOW + 60}
    cluster.delete(f"secret/bootstrap-token-{new.worker.bootstrap_token[:6]}", "kube-system")
    assert await up(new, NOW) == {}
    cluster.delete(f"configmap/{preset_token.RECORD}", "kube-system")  # as in a backup from before the token
    assert await up(new, NOW) == {}


async def test_an_omitted_flag_keeps_the_token_for_control_plane_nodes(
    cluster: Cluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def is_valid_after(control_plane: bool | None) -> bool:
        request = preset_token.TokenRequest(token.text, 60, control_plane)
        async with RestClient(KubeConfig.load(cluster.kubeconfig)) as client:
            await preset_token.reconcile_tokens(client, request, NODE, Layout.of(tmp_path), NOW, print)
            return bool(await client.find(f"{bootstrap_tokens.SECRETS}/bootstrap-token-{token.bootstrap_token[:6]}"))

    monkeypatch.setattr("skiff.node.membership.control_plane_join.upload_shared_keys", AsyncMock())
    token = ServerToken.generate()
    assert [await is_valid_after(flag) for flag in (None, True, None, False)] == [False, True, True, False]
    cluster.delete(f"secret/bootstrap-token-{token.worker.bootstrap_token[:6]}", "kube-system")


async def test_only_our_own_labels_and_taints_are_replaced(cluster: Cluster) -> None:
    applied = NodeState(labels={"old": "1"}, taints=("old:NoSchedule",))
    metadata = {"name": "one", "labels": {"old": "1", "users": "1"}}
    taints = [parse_taint("old:NoSchedule"), parse_taint("users:NoSchedule")]
    async with RestClient(KubeConfig.load(cluster.kubeconfig)) as client:
        await client.create("/api/v1/nodes", {"metadata": metadata, "spec": {"taints": taints}})
        remaining = await node_metadata.update_node(client, replace(NODE, role="worker"), applied)
        assert remaining == ["old:NoSchedule-", "new=1:NoSchedule"]
        assert await node_metadata.update_node(client, NODE, applied) == []
        stored = await client.get("/api/v1/nodes/one")
    for keys in (stored["metadata"]["labels"], [taint["key"] for taint in stored["spec"]["taints"]]):
        assert {"old", "new", "users"}.intersection(keys) == {"new", "users"}
