"""What `skiff addons` deletes so that another program can take over."""

from typing import Any

from kubeclient.contracts.routes import INGRESS_CONTROLLER
from skiff.commands.addons import ADDONS
from tests.unit.kubeclient.memory_api import MemoryApi


async def test_only_own_ingress_classes_are_deleted() -> None:
    api, addon = MemoryApi(), ADDONS["ingress"]
    for name, controller in (("skiff", INGRESS_CONTROLLER), ("nginx", INGRESS_CONTROLLER), ("theirs", "example.com/x")):
        body: dict[str, Any] = {"metadata": {"name": name}, "spec": {"controller": controller}}
        api.put(f"{addon.collection}/{name}", body)
    client = api.client()
    assert await addon.remove(client) == ["skiff", "nginx"]
    assert [obj["metadata"]["name"] for obj in api.objects.values()] == ["theirs"]
    assert await addon.classes(client) == []
