"""When the other control-plane nodes can do without this one's etcd and apiserver."""

from pathlib import Path
from unittest.mock import AsyncMock

import pytest

from skiff.node.config.settings import ClusterSettings, Layout
from skiff.node.membership import etcd_members, restart_safety
from skiff.node.membership.restart_safety import Peer, evaluate


def peers(states: str) -> list[Peer]:
    """Each letter is a node: up, down, or with only its etcd."""
    return [Peer(f"n{number}", state in "ue", state == "u") for number, state in enumerate(states)]


@pytest.mark.parametrize("states", ["", "u", "uu", "ue", "uuu", "uuud"])
def test_etcd_restarts_if_the_quorum_stays_or_could_never_stay(states: str) -> None:
    assert evaluate(peers(states), ["etcd"]) == ""


@pytest.mark.parametrize("states", ["ud", "dd", "uud", "uudd"])
def test_etcd_does_not_restart_at_the_cost_of_a_quorum_that_could_be_kept(states: str) -> None:
    assert f"n{len(states) - 1}; start it there first" in evaluate(peers(states), ["kubelet", "etcd"])
    assert evaluate(peers(states), ["kubelet"]) == ""


@pytest.mark.parametrize(("states", "is_safe"), [("", True), ("du", True), ("ee", False), ("ed", False)])
def test_the_last_of_several_apiservers_does_not_restart(states: str, is_safe: bool) -> None:
    assert (evaluate(peers(states), ["apiserver"]) == "") == is_safe


async def test_the_others_list_the_members_if_the_own_one_is_down(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    other = "https://10.0.0.2:2379"

    def client(_layout: Layout, endpoints: tuple[str, ...]) -> AsyncMock:
        etcd = AsyncMock()
        etcd.__aenter__.return_value.members.side_effect = [[]] if other in endpoints else ConnectionRefusedError
        etcd.__aexit__.return_value = False
        return etcd

    monkeypatch.setattr(etcd_members, "client", client)
    node = ClusterSettings(node_name="a", node_ip="10.0.0.1", store_members=(other,))
    assert await restart_safety.obstacle(node, ["etcd"], Layout.of(tmp_path)) == ""
