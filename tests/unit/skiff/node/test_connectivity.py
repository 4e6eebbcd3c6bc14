"""When pods that do not reply to ping fail `skiff join` and `skiff status`."""

from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest

from apimachinery import errors
from component_base.clock import SystemClock
from skiff.node.config.settings import ClusterSettings, Layout
from skiff.node.connectivity import probes, targets
from skiff.node.connectivity.checks import ConnectivityTest

GATEWAY = "10.244.1.1"


@pytest.mark.parametrize(
    ("namespaces", "host_reaches_pods", "local", "remote"),
    [
        pytest.param(["vpn"] * 9 + ["web"], False, "ok", "ok", id="filtering pods are listed first"),
        pytest.param(["vpn"] * 2, False, "warning", "warning", id="one application filters"),
        pytest.param(["a", "b"], False, "problem", "problem", id="unrelated pods are silent"),
        pytest.param(["a"], True, "problem", "warning", id="forwarding is blocked"),
    ],
)
async def test_silent_pods(
    namespaces: list[str], host_reaches_pods: bool, local: str, remote: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    by_ip = {f"10.244.1.{index}": namespace for index, namespace in enumerate(namespaces, 2)}
    pods = [{"metadata": {"namespace": name}, "nodeName": "n", "addresses": [ip]} for ip, name in by_ip.items()]
    get = AsyncMock(side_effect=lambda path, _: {"items": pods if path.endswith("podaddresses") else []})

    async def echo_from_pod(echo: Any) -> None:
        if echo.args[0] != GATEWAY and by_ip[echo.args[0]] != "web":
            raise TimeoutError

    test = ConnectivityTest(ClusterSettings(node_name="n"), Layout.of(Path("/nonexistent")), SystemClock())
    test.targets = await targets.read(Mock(get=get))
    monkeypatch.setattr(test, "_probe", echo_from_pod)
    monkeypatch.setattr(probes, "echo", Mock(side_effect=None if host_reaches_pods else TimeoutError))
    peer = Mock(tunnel_ips=[GATEWAY])
    peer.name = "n"
    assert (await test._check_local_pods()).status == local
    assert (await test._check_peer(peer, GATEWAY)).status == remote


async def test_pods_that_cannot_be_listed_are_not_taken_for_none() -> None:
    def get(path: str, _params: object) -> dict[str, Any]:
        if path.endswith("podaddresses"):
            raise errors.service_unavailable("try again")
        return {}

    with pytest.raises(errors.StatusError):
        await targets.read(Mock(get=AsyncMock(side_effect=get)))
