"""Disabling and enabling add-ons, and how nodes follow."""

from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock

import pytest

from contracts.local_path_volumes import PROVISIONER
from contracts.routes import INGRESS_CONTROLLER
from skiff.errors import CommandError
from skiff.lifecycle import addon_changes
from skiff.node.addons.class_addons import CLASS_ADDONS
from skiff.node.config import settings
from skiff.node.config.settings import ClusterSettings, Layout
from skiff.node.supervisor import addon_watch
from skiff.pki import config_maps
from tests.unit.kubeclient.memory_api import MemoryApi


async def test_only_own_ingress_classes_are_deleted() -> None:
    api, addon = MemoryApi(), CLASS_ADDONS["ingress"]
    for name, controller in (("skiff", INGRESS_CONTROLLER), ("nginx", INGRESS_CONTROLLER), ("theirs", "example.com/x")):
        body: dict[str, Any] = {"metadata": {"name": name}, "spec": {"controller": controller}}
        api.put(f"{addon.collection}/{name}", body)
    client = api.client()
    assert await addon.remove(client) == ["skiff", "nginx"]
    assert [obj["metadata"]["name"] for obj in api.objects.values()] == ["theirs"]
    assert await addon.classes(client) == []


def test_disable_flag_requests_only_the_differences() -> None:
    requested, fields = ClusterSettings(node_name="n", disabled_addons=("cni", "dns")), frozenset({"disabled_addons"})
    merged = settings.merge(ClusterSettings(node_name="n", disabled_addons=("dns", "ingress")), requested, fields)
    assert (merged.disabled_addons, merged.addon_changes) == (("cni", "dns"), {"cni": False, "ingress": True})
    with pytest.raises(CommandError, match="control-plane node"):
        settings.merge(ClusterSettings(node_name="n", role="worker"), requested, fields)


@pytest.mark.parametrize(("data", "expected"), [({"disabledAddons": "cni"}, "cni,dns"), ({}, "dns,load-balancer")])
async def test_own_list_counts_only_until_the_cluster_has_one(
    tmp_path: Path, data: dict[str, str], expected: str
) -> None:
    api, layout = MemoryApi(), Layout.of(tmp_path)
    api.put(f"{config_maps.COLLECTION}/skiff-settings", {"metadata": {"name": "skiff-settings"}, "data": data})
    node = settings.request_addons(ClusterSettings(node_name="n", disabled_addons=("load-balancer",)), {"dns": False})
    settings.save(layout.settings, node)
    await addon_changes.publish(api.client(), node, layout, print)
    assert await config_maps.read(api.client(), "skiff-settings") == {"disabledAddons": expected}
    assert not settings.require(layout).addon_changes


@pytest.mark.parametrize(("name", "restarts"), [("dns", True), ("kube-proxy", True), ("cni", True), ("storage", False)])
async def test_worker_follows_and_retries(tmp_path: Path, name: str, restarts: bool) -> None:
    node, layout = ClusterSettings(node_name="n", role="worker"), Layout.of(tmp_path)
    settings.save(layout.settings, node)
    failing_up = AsyncMock(return_value=False)
    for _ in range(2):
        assert await addon_watch.follow({"disabledAddons": name}, node, layout, failing_up) is not restarts
    assert failing_up.await_count == 2 * restarts
    assert settings.require(layout).disabled_addons == (name,)


@pytest.mark.parametrize(("provisioner", "deleted"), [(PROVISIONER, ["standard"]), ("rancher.io/local-path", [])])
async def test_only_own_storage_class_is_deleted(provisioner: str, deleted: list[str]) -> None:
    api, addon = MemoryApi(), CLASS_ADDONS["storage"]
    api.put(f"{addon.collection}/standard", {"metadata": {"name": "standard"}, "provisioner": provisioner})
    assert await addon.remove(api.client()) == deleted
