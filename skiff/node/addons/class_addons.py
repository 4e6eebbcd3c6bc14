"""The add-ons that are enabled while their StorageClass, IngressClass or GatewayClass exists."""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass

from apimachinery import Obj
from contracts.local_path_volumes import STORAGE_CLASS
from contracts.routes import GATEWAY_CONTROLLER, INGRESS_CONTROLLER
from contracts.volumes import CLASSES as STORAGE_CLASSES
from kubeclient.rest import RestClient
from skiff.node.addons import bootstrap_objects, gateway_api
from skiff.node.addons.bootstrap_manifests import INGRESS_CLASSES


@dataclass(frozen=True, slots=True)
class ClassAddon:
    """An add-on that is enabled while `collection` has a class for which `is_builtin` is true."""

    collection: str
    is_builtin: Callable[[Obj], bool]
    add: Callable[[RestClient], Awaitable[int]]
    #: Removes what the classes needed.
    cleanup: Callable[[RestClient], Awaitable[None]] | None = None

    async def classes(self, client: RestClient) -> list[str]:
        listing = await client.find(self.collection) or {"items": []}  # the CRD may be missing
        return [item["metadata"]["name"] for item in listing["items"] if self.is_builtin(item)]

    async def remove(self, client: RestClient) -> list[str]:
        names = await self.classes(client)
        for name in names:
            await client.delete(f"{self.collection}/{name}")
        if self.cleanup is not None:
            await self.cleanup(client)
        return names


CLASS_ADDONS = {
    "gateway": ClassAddon(
        gateway_api.CLASSES,
        lambda item: item["spec"]["controllerName"] == GATEWAY_CONTROLLER,
        gateway_api.install,
        gateway_api.remove,
    ),
    # Users may add more classes for it, such as `nginx`. While any exists, it binds ports 80 and 443 on the nodes.
    "ingress": ClassAddon(
        INGRESS_CLASSES,
        lambda item: (item.get("spec") or {}).get("controller") == INGRESS_CONTROLLER,
        bootstrap_objects.add_ingress_class,
    ),
    "storage": ClassAddon(
        STORAGE_CLASSES,
        lambda item: item["metadata"]["name"] == "standard" and item["provisioner"] == STORAGE_CLASS["provisioner"],
        bootstrap_objects.add_storage_class,
    ),
}
