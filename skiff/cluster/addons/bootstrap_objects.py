"""Writes a cluster's bootstrap objects, and waits for what its first user needs."""

import json
from typing import Any

import httpx
import msgspec

from apimachinery.conditions import condition
from apimachinery.errors import StatusError, tolerate
from apimachinery.patch import merge_patch
from apimachinery.patch.last_applied import ANNOTATION as LAST_APPLIED
from component_base.clock import Clock
from controller_manager import entry
from kubeclient.contracts.volumes import CLASSES, StorageClass, default_class
from kubeclient.rest import MERGE, RestClient
from skiff.cluster.addons import gateway_api, manifests
from skiff.cluster.config.settings import ClusterSettings

PAUSE_SECONDS = 0.2


async def merge(client: RestClient, path: str, change: dict[str, Any]) -> None:
    """Sends a JSON merge patch (RFC 7386), unless it is a no-op: after startup, webhooks may deny writes until their
    pods run.

    Retries once if the connection closes without a response, since the client may have failed over from a busy
    apiserver. `patch` must therefore be idempotent. Raises StatusError, TransportError.
    """

    async def send() -> None:
        present = await client.get(path)
        if merge_patch.apply(present, change) != present:
            await client.patch(path, change, MERGE)

    try:
        await send()
    except httpx.TransportError:
        await send()


async def apply(client: RestClient, settings: ClusterSettings, ca_pem: str, kubelet_ca_pem: str, server: str) -> int:
    """Creates missing objects and updates ours. Returns how many were created."""
    created = 0
    objects = manifests.objects(settings, ca_pem, kubelet_ca_pem, server)
    objects += entry.additions((await client.get(entry.ROLES))["items"], manifests.LABELS)
    present: dict[str, set[str]] = {}
    for collection, body in objects:
        if collection not in present:
            present[collection] = {one["metadata"]["name"] for one in (await client.get(collection))["items"]}
        if (name := body["metadata"]["name"]) in present[collection]:
            await merge(client, f"{collection}/{name}", body)
        else:
            created += await _create(client, collection, body)
    unwanted = [] if settings.classic_tokens else manifests.part("classic")
    for collection, body in unwanted + (manifests.scraped(settings) if settings.metrics == "host" else []):
        path = f"{collection}/{body['metadata']['name']}"
        with tolerate("NotFound"):
            found = (await client.get(path))["metadata"].get("labels") or {}
            # Users may create Services with these names too.
            if found.get(manifests.MANAGED_BY) == manifests.LABELS[manifests.MANAGED_BY]:
                await client.delete(path)
    created += await _add_classes(client)
    return created + await _offer_metrics(client, settings)


async def _add_classes(client: RestClient) -> int:
    """Creates the default classes, only once per cluster so that users' changes are kept.

    Returns the number of objects created.
    """
    settings = f"/api/v1/namespaces/kube-system/configmaps/{manifests.CLUSTER_SETTINGS}"
    known, created = (await client.get(settings)).get("data", {}), 0
    for mark, name, add in (
        (manifests.CLASS_ADDED, "standard", add_storage_class),
        (manifests.INGRESS_CLASS_ADDED, manifests.INGRESS_CLASS, add_ingress_class),
    ):
        if mark not in known:
            created += await add(client)
            await merge(client, settings, {"data": {mark: name}})
    if (before := known.get(manifests.GATEWAY_API_ADDED, "")) != (release := gateway_api.release()):
        created += await gateway_api.add(client, before)
        await merge(client, settings, {"data": {manifests.GATEWAY_API_ADDED: release}})
    return created


async def add_storage_class(client: RestClient) -> int:
    """Creates the `standard` StorageClass. Returns 1, or 0 if it already exists."""
    present = msgspec.convert((await client.get(CLASSES))["items"], list[StorageClass])
    return await _create(client, CLASSES, manifests.storage_class(default=default_class(present) is None))


async def add_ingress_class(client: RestClient) -> int:
    """Creates the `skiff` IngressClass. Returns 1, or 0 if it already exists."""
    present = (await client.get(manifests.INGRESS_CLASSES))["items"]
    return await _create(client, manifests.INGRESS_CLASSES, manifests.ingress_class(present))


async def _create(client: RestClient, collection: str, body: dict[str, Any]) -> int:
    with tolerate("AlreadyExists"):
        await client.create(collection, body)
        return 1
    return 0


async def _offer_metrics(client: RestClient, settings: ClusterSettings) -> int:
    """Registers the APIServices of the built-in metrics API. Returns the number created.

    Does nothing if another server is registered, such as metrics-server, which serves only v1beta1. Our APIService
    mirrors metrics-server's, so that applying its manifest replaces ours.
    """
    created = 0
    for version in ("v1beta1", "v1"):
        port = settings.ports.controller_manager
        ((collection, body),) = manifests.part("metrics-api", version=version, port=port)
        # `kubectl apply` removes fields that this annotation has and the new manifest lacks, such as our port.
        body["metadata"]["annotations"] = {LAST_APPLIED: json.dumps(body)}
        path = f"{collection}/{body['metadata']['name']}"
        if (present := await client.find(path)) is None:
            await client.create(collection, body)
            created += 1
        elif (present["spec"].get("service") or {}).get("name") == manifests.METRICS_SERVICE:
            await merge(client, path, body)
        else:
            break
    return created


async def mark_control_plane(client: RestClient, name: str) -> None:
    """Sets the label that `kubectl get nodes` shows as ROLES; nodes cannot set it themselves."""
    labels = {"node-role.kubernetes.io/control-plane": ""}
    await merge(client, f"/api/v1/nodes/{name}", {"metadata": {"labels": labels}})


async def wait_for_node(client: RestClient, name: str, clock: Clock, seconds: float) -> str:
    """Waits for the node to become Ready. Returns "" on success, or the last status message after `timeout` seconds."""
    end = clock.monotonic() + seconds
    said = "it has not registered"
    while clock.monotonic() < end:
        try:
            ready = condition(await client.get(f"/api/v1/nodes/{name}"), "Ready")
            if ready.get("status") == "True":
                return ""
            said = str(ready.get("message") or "it has no Ready condition")
        except StatusError as error:
            said = str(error)
        except httpx.TransportError as error:
            said = f"the apiserver does not respond: {error}"
        await clock.sleep(PAUSE_SECONDS)
    return said


async def wait_for_token(client: RestClient, clock: Clock, seconds: float) -> bool:
    """Waits for a ServiceAccount token Secret in kube-system, which the README's curl example uses.

    Returns False on timeout.
    """
    end = clock.monotonic() + seconds
    query = {"fieldSelector": "type=kubernetes.io/service-account-token"}
    while not (await client.get("/api/v1/namespaces/kube-system/secrets", query)).get("items"):
        if clock.monotonic() >= end:
            return False
        await clock.sleep(PAUSE_SECONDS)
    return True
