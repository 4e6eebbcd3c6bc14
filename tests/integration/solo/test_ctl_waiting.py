"""Commands of skiffctl that wait, while the cluster changes under them."""

from collections.abc import AsyncIterator
from typing import Any

import httpx
import pytest

from kubeclient.rest import WatchEvent
from skiff.ctl.__main__ import run
from skiff.ctl.client import Client
from skiff.testing import Cluster

MAP = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "map"}}


@pytest.mark.parametrize("code", [0, 503])
def test_waiting_outlasts_a_restart_of_the_apiserver(
    code: int, cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def broken(*_: Any) -> AsyncIterator[WatchEvent]:
        yield WatchEvent("BOOKMARK", b"{}")
        cluster.patch("configmap/map", {"data": {"a": "b"}})
        cluster.refuse("list", "configmaps", code=code, times=3)
        raise httpx.ReadError("lost")

    cluster.apply(MAP)
    monkeypatch.setattr(Client, "watch", broken)
    assert run(["wait", "configmap/map", "--for=jsonpath={.data.a}=b"]) == 0
