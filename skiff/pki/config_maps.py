"""Reads and updates the ConfigMaps in kube-system that record credentials."""

from collections.abc import Callable

from apimachinery.errors import tolerate
from kubeclient.rest import RestClient
from skiff.errors import CommandError
from skiff.node.addons.bootstrap_manifests import config_map

COLLECTION = "/api/v1/namespaces/kube-system/configmaps"
#: The current step of a key rotation, and the progress that control-plane nodes report.
ROTATION, ROTATION_STATUS = "skiff-key-rotation", "skiff-key-rotation-status"
#: The kubeconfigs of `skiff kubeconfig --user`, by ID.
KUBECONFIGS = "skiff-kubeconfigs"
_ATTEMPTS = 20


async def read(client: RestClient, name: str) -> dict[str, str]:
    """Returns the `data` of the ConfigMap `name` in kube-system, or an empty dict if it does not exist."""
    return dict((await client.find(f"{COLLECTION}/{name}") or {}).get("data") or {})


async def update(client: RestClient, name: str, change: Callable[[dict[str, str]], dict[str, str]]) -> dict[str, str]:
    """Replaces the `data` of the ConfigMap `name` in kube-system by `change(data)`, retrying on conflicts, and returns
    the new data.

    Writes nothing if it is unchanged. Raises StatusError, a transport error or CommandError.
    """
    for _ in range(_ATTEMPTS):
        current = await client.find(f"{COLLECTION}/{name}")
        before = (current or {}).get("data") or {}
        after = change(dict(before))
        if after == before:
            return after
        with tolerate(409):
            if current is None:
                await client.create(COLLECTION, config_map(name, after))
            else:
                await client.replace(f"{COLLECTION}/{name}", {**current, "data": after})
            return after
    raise CommandError(f"ConfigMap kube-system/{name} keeps changing; run this command again")
